"""What several safety checks ask about instances: which have ended, and which EC2 does not list."""

from __future__ import annotations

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
    fleet = known_or(observed.fleet, memory.ec2.fleet or memory.ec2.described)
    if fleet is None:
        return UNKNOWN
    return truth((fleet.lifecycle_of(observed.me.instance) or "").startswith("ReplacingRootVolume"))


def has_ended(name: InstanceId, observed: Observation, memory: Memory, *, silent: bool, aged: bool) -> bool:
    """Return whether EC2 shows that the instance is shutting down, or is terminated while its member is `silent`.

    An instance that EC2 has long not known counts as terminated only if the entry that names it is `aged`.
    """
    if isinstance(observed.fleet, Unlisted) and name:
        reported = [instance.state for instance in observed.fleet.described.instances if instance.id == name]
        return reported == [InstanceState.SHUTTING_DOWN] or (silent and reported == [InstanceState.TERMINATED])
    if not isinstance(observed.fleet, Fleet) or not name:
        return False

    states = {instance.id: instance.state for instance in observed.fleet.instances}
    if states.get(name) is InstanceState.SHUTTING_DOWN:
        return True
    if not silent or observed.me.instance not in states:
        return False  # the member answers, or EC2 describes another account
    if name in states:
        return states[name] in (InstanceState.SHUTTING_DOWN, InstanceState.TERMINATED)

    forgotten = name in long_unknown(observed, memory) and aged
    return name in observed.fleet.ended_by_group or forgotten


def long_unknown(observed: Observation, memory: Memory) -> set[InstanceId]:
    """Return the instances that EC2 has not known for five minutes, with an answer in each of those minutes."""
    return (
        _unknown_for_five_minutes(observed.fleet.unheard_of, observed, memory)
        if isinstance(observed.fleet, Fleet)
        else set()
    )


def missing_from_listing(fleet: Fleet, observed: Observation, memory: Memory) -> set[InstanceId]:
    """Return the expected instances that the listing lacks, until EC2 has not known them for five minutes."""
    earlier = {name for name, each in memory.recovery.expected.items() if each.standing is not Standing.RULED_OUT}
    grouped = {name for name, state in fleet.undescribed if not state.startswith("Warmed:")}
    lacking = (earlier | grouped) - {instance.id for instance in fleet.instances}
    return lacking - _unknown_for_five_minutes(lacking, observed, memory)


def _unknown_for_five_minutes(names: Iterable[InstanceId], observed: Observation, memory: Memory) -> set[InstanceId]:
    ages = [(observed.now - at) / timedelta(minutes=1) for at in memory.ec2.listed_at]
    answered = all(any(minute <= age <= minute + 1 for age in ages) for minute in range(5))
    unknown = names if answered else ()
    return {
        name
        for name in unknown
        if observed.now - memory.ec2.ended_since.get(name, observed.now) >= timedelta(minutes=5)
    }
