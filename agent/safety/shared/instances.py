"""What several safety checks ask about instances: which have ended, and which EC2 does not list.

EC2 is eventually consistent, so an instance's absence from a listing does not show that it has ended. Three things do:

- EC2 gives its state as shutting down or terminated.
- Its Auto Scaling group has recorded a successful termination (`fleet.ended_by_group`).
- EC2, asked by ID, has not known it for five minutes (`long_unknown`), and it is not new.

`observed.fleet` is a `Fleet` after a complete listing. It is `Unlisted` while a zone is impaired, and then has only the
instances that EC2 has described by ID.
"""

from collections.abc import Iterable
from datetime import timedelta

from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.aws.partial_listing import Unlisted
from agent.model.ids import InstanceId
from agent.model.known import known_or
from agent.model.memory import Memory
from agent.model.memory.expected_instances import Standing
from agent.model.observation import Observation
from agent.safety.truth import UNKNOWN, Truth, truth


def is_replacing_root(observed: Observation, memory: Memory) -> Truth:
    """Return whether the group is replacing this instance's root volume. Unknown if EC2 has never answered."""
    fleet = known_or(observed.fleet, memory.ec2.fleet or memory.ec2.described)
    if fleet is None:
        return UNKNOWN
    return truth((fleet.lifecycle_of(observed.me.instance) or "").startswith("ReplacingRootVolume"))


def has_ended(name: InstanceId, observed: Observation, memory: Memory, *, silent: bool, aged: bool) -> bool:
    """Return whether EC2 shows that the instance is shutting down, or is terminated while its member is `silent`.

    `name` is "" for a member whose instance is unknown, which never counts as ended.

    An instance that EC2 has long not known counts as terminated only if it is `aged`: the caller has found it to be
    over an hour old. EC2 may not know a new one yet.
    """
    # While a zone is impaired, EC2 describes only some instances. Only a state that it gives counts then.
    if isinstance(observed.fleet, Unlisted) and name:
        reported = [instance.state for instance in observed.fleet.described.instances if instance.id == name]
        return reported == [InstanceState.SHUTTING_DOWN] or (silent and reported == [InstanceState.TERMINATED])
    if not isinstance(observed.fleet, Fleet) or not name:
        return False

    states = {instance.id: instance.state for instance in observed.fleet.instances}
    if states.get(name) is InstanceState.SHUTTING_DOWN:
        return True

    # A member that answers is not gone, because it may have moved on with its kept volume. A listing without this
    # agent's own instance is of another account or region, in which every member would look gone.
    if not silent or observed.me.instance not in states:
        return False
    if name in states:
        return states[name] in (InstanceState.SHUTTING_DOWN, InstanceState.TERMINATED)

    forgotten = name in long_unknown(observed, memory) and aged
    return name in observed.fleet.ended_by_group or forgotten


def long_unknown(observed: Observation, memory: Memory) -> set[InstanceId]:
    """Return the instances that EC2, asked by ID, has not known for five minutes, with an answer in each minute."""
    fleet = observed.fleet
    return _unknown_for_five_minutes(fleet.unheard_of, observed, memory) if isinstance(fleet, Fleet) else set()


def missing_from_listing(fleet: Fleet, observed: Observation, memory: Memory) -> set[InstanceId]:
    """Return the instances that the listing omits, although they may exist and have data.

    Each counts until EC2 has not known it for five minutes.
    """
    # `expected` has the instances that were seen around this outage. One is RULED_OUT if it is terminated, was never
    # used, or is outside the fleet. `fleet.undescribed` has the instances that only their group lists. Those in a warm
    # pool ("Warmed:") are left out.
    expected = memory.recovery.expected
    seen_earlier = {name for name, sighting in expected.items() if sighting.standing is not Standing.RULED_OUT}
    listed_only_by_group = {name for name, state in fleet.undescribed if not state.startswith("Warmed:")}
    lacking = (seen_earlier | listed_only_by_group) - {instance.id for instance in fleet.instances}
    return lacking - _unknown_for_five_minutes(lacking, observed, memory)


def _unknown_for_five_minutes(names: Iterable[InstanceId], observed: Observation, memory: Memory) -> set[InstanceId]:
    """Return those of the instances that EC2 has not known for five minutes. A shorter time may be a lag of EC2."""
    # EC2 must have answered in each of those minutes. Two answers that are minutes apart could both be wrong.
    ages_in_minutes = [(observed.now - at) / timedelta(minutes=1) for at in memory.ec2.listed_at]
    answered = all(any(minute <= age <= minute + 1 for age in ages_in_minutes) for minute in range(5))
    candidates = names if answered else ()

    # `ended_since` says since when each instance has been terminated or unknown to EC2, in every answer.
    unknown_since = memory.ec2.ended_since
    return {name for name in candidates if observed.now - unknown_since.get(name, observed.now) >= timedelta(minutes=5)}
