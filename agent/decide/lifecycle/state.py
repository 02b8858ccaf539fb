"""Derives this instance's target lifecycle state from IMDS and from its Auto Scaling group's listing.

The target state says where Auto Scaling is taking this instance. If it is `Terminated`, the member leaves the cluster.
IMDS reports it for free, and is polled constantly. But what IMDS says during a root volume replacement is undocumented:
it may be `Terminated`, and may stay so after the reboot, although the instance lives on. So the listing decides, and is
read as soon as IMDS reports a termination:

    state in the listing        IMDS           the target state for the rules
    terminating, or warm pool   no state       as the listing says
    terminating, or warm pool   anything else  as IMDS says
    replacing the root volume   anything       `Terminated`, because the terminating hook is next (see `only_reboots`)
    launching                   `Terminated`   `InService`: the answer of IMDS is left over from the replacement
    in service                  `Terminated`   unknown: the listing is read again
    not listed, or no answer    anything       as IMDS says, but a root volume replacement in the last listing still
                                               counts, and a left-over `Terminated` is still ignored

IMDS may not report a root volume replacement at all. So a working voter also reads its group periodically, at most as
often as it checks for a newer generation.

After a stop and a start, IMDS may have no state for an instance that is still in its group. The listing is then the
only source, and `agent.decide.polling` has it read often enough to answer a terminating hook.

The loop applies this before the rules decide. `must_read_own_group` asks for the listing, `end_is_outdated` recognises
a left-over `Terminated`, and `with_lifecycle_from_group` then corrects the observation by the table.
"""

from dataclasses import replace

from agent.model.aws.fleet import Fleet
from agent.model.aws.lifecycle import IN_WARM_POOL, LAUNCHING_OR_IN_SERVICE, LifecyclePhase, phase_of
from agent.model.aws.partial_listing import described
from agent.model.host.disk import Disk
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import Memory, groups_are_due
from agent.model.observation import Observation, is_settled
from agent.model.policy import Policy

TERMINATED = "Terminated"
"""IMDS's target state of an instance whose terminating hook is next."""


def must_read_own_group(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether this round needs an extra read of the groups for this instance's lifecycle state."""
    # `lifecycle_target` is the answer of IMDS. The memory sets `group_terminates_since` when it accepts a termination.
    is_unconfirmed = observed.lifecycle_target == TERMINATED and memory.lifecycle.group_terminates_since is None

    # 1. IMDS reports a termination that the memory has not accepted yet. Only the groups can confirm it, and the
    #    regular read of the fleet leaves them out unless they are due. So read them now, unless EC2 has just failed.
    if is_unconfirmed and not groups_are_due(memory, observed.now, policy):
        return observed.fleet == NOT_ASKED or isinstance(observed.fleet, Fleet)

    # 2. If this round has read the fleet, it has read the groups too if they were due.
    if observed.fleet != NOT_ASKED:
        return False

    # 3. The termination stays unconfirmed while the group contradicts IMDS. Ask again, but not in every round.
    if is_unconfirmed:
        listed_at = memory.ec2.last_described_at(observed.me.instance)
        return listed_at is None or observed.now - listed_at >= policy.trouble_interval

    # 4. The periodic read, for a root volume replacement that IMDS does not report.
    read_at = memory.ec2.groups_read_at
    every = max(policy.groups_interval, policy.head_interval)
    if not is_settled(observed) or read_at is None or observed.now - read_at < every:
        return False

    # A failed read leaves `read_at` unchanged. Without this pause, every member would then retry in every round.
    tried_at = memory.polling.asked_at.get("fleet")
    return tried_at is None or observed.now - tried_at >= policy.fleet_interval


def end_is_outdated(observed: Observation, memory: Memory) -> bool:
    """Return whether `Terminated` in IMDS is left over from a root volume replacement.

    After the reboot, the group lists the instance as launching while IMDS may still say `Terminated`. From then on
    that answer is outdated, for as long as IMDS repeats it and the group lists the instance as launching or in service.
    The loop stores the result as `termination_outdated`, so that field is the previous result.
    """
    if isinstance(observed.lifecycle_target, Unknown):
        return memory.lifecycle.termination_outdated

    phase = phase_of(_state(observed, memory))
    if observed.lifecycle_target != TERMINATED or phase not in LAUNCHING_OR_IN_SERVICE:
        return False
    if memory.lifecycle.termination_outdated:
        return True

    # The answer first becomes outdated in a round that has itself read that the instance is launching. "In service" is
    # not enough for that: it is also what a lagging listing says when a real termination has just begun.
    return phase is LifecyclePhase.LAUNCHING and observed.fleet != NOT_ASKED and _listing_is_current(observed, memory)


def with_lifecycle_from_group(observed: Observation, memory: Memory) -> Observation:
    """Return the observation with `lifecycle_target` corrected by the group's listing, as in the module's table."""
    if observed.lifecycle_target == NOT_ASKED:
        return observed

    state = _state(observed, memory)
    phase = phase_of(state)
    if phase is LifecyclePhase.REPLACING:
        return replace(observed, lifecycle_target=TERMINATED)

    # IMDS has no state, as after a stop and a start. Without the listing's, the member would stay a voter until its
    # hook times out. A group never takes a termination back, so a later listing that says otherwise only lags.
    if observed.lifecycle_target is None:
        if phase is LifecyclePhase.TERMINATING or memory.lifecycle.termination_confirmed:
            return replace(observed, lifecycle_target=TERMINATED)
        return replace(observed, lifecycle_target=state) if phase in IN_WARM_POOL else observed

    # The group contradicts a termination if it lists the instance as launching or in service. A listing that is not
    # current may just predate the termination, so it counts only if `Terminated` is already known to be left over.
    contradicted = phase in LAUNCHING_OR_IN_SERVICE and (
        memory.lifecycle.termination_outdated or _listing_is_current(observed, memory)
    )
    if observed.lifecycle_target != TERMINATED or not contradicted:
        return observed

    # The table's rows for launching and in service. An unknown target has the listing read again until the two agree.
    if phase is LifecyclePhase.LAUNCHING:
        return replace(observed, lifecycle_target="InService")

    why = f"IMDS says {TERMINATED}, and the group lists this instance as {state}"
    return replace(observed, lifecycle_target=Unknown(UnknownReason.FAILED, why))


def _listing_is_current(observed: Observation, memory: Memory) -> bool:
    """Return whether the last listing of this instance is recent enough to contradict IMDS."""
    # If this round has tried to read the fleet, only that answer counts. It may be partial, but must have the state.
    if observed.fleet != NOT_ASKED:
        listing = described(observed.fleet)
        return listing is not None and listing.lifecycle_of(observed.me.instance) is not None

    # Between two reads the last listing counts. But if the memory has accepted a termination, a listing from before
    # that time says nothing against it.
    terminates_since = memory.lifecycle.group_terminates_since
    return terminates_since is None or memory.ec2.lifecycle_was_read(observed.me.instance, terminates_since)


def _state(observed: Observation, memory: Memory) -> str | None:
    """Return this instance's lifecycle state as Auto Scaling last reported it, or None if it is not known."""
    for listing in (described(observed.fleet), memory.ec2.known_fleet):
        if listing is not None and (state := listing.lifecycle_of(observed.me.instance)):
            return state

    # Neither this round's listing nor the remembered one has this instance. If IMDS says `Terminated` or is silent, the
    # last state ever seen counts, so that the omission does not make a root volume replacement look like a termination.
    # With any other answer of IMDS, the instance may have left its group, and the old state is not used.
    may_end = observed.lifecycle_target == TERMINATED or isinstance(observed.lifecycle_target, Unknown)
    return memory.lifecycle.state if may_end else None


def only_reboots(observed: Observation, memory: Memory, disk: Disk) -> bool:
    """Return whether the root volume is being replaced and etcd's data is not known to be on it: the member stays.

    If it is unknown where the data is, the member does not leave. `root_replacement` then waits until that is known.
    """
    return phase_of(_state(observed, memory)) is LifecyclePhase.REPLACING and disk.on_root is not True
