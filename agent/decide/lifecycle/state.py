"""Derives this instance's target lifecycle state from IMDS and from its Auto Scaling group's listing.

IMDS is free and polled constantly. But its `target-lifecycle-state` during a root volume replacement is undocumented,
and may be `Terminated`. So the listing decides, and is read as soon as IMDS reports a termination:

    state in the listing        IMDS           result
    terminating, or warm pool   anything       as IMDS says
    replacing the root volume   anything       the terminating hook is next
    launching                   `Terminated`   launching: the answer of IMDS predates the root volume replacement
    running                     `Terminated`   unknown: the listing is read again
    not listed, or no answer    anything       as IMDS says, but a root volume replacement in the last listing still
                                               counts, and a `Terminated` from before a launch stays outdated

IMDS may not report a root volume replacement at all. So a settled member also reads its group periodically, at most as
often as it checks for a newer generation.
"""

from __future__ import annotations

from dataclasses import replace

from agent.model.aws.fleet import Fleet
from agent.model.aws.lifecycle import LAUNCHING_OR_IN_SERVICE, LifecyclePhase, phase_of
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
    is_new = observed.lifecycle_target == TERMINATED and memory.lifecycle.group_terminates_since is None
    if is_new and not groups_are_due(
        memory, observed.now, policy
    ):  # even a new listing has states that are minutes old
        return observed.fleet == NOT_ASKED or isinstance(observed.fleet, Fleet)
    if observed.fleet != NOT_ASKED:
        return False
    if is_new:
        listed_at = memory.ec2.last_described_at(observed.me.instance)
        return listed_at is None or observed.now - listed_at >= policy.trouble_interval

    read_at = memory.ec2.groups_read_at
    every = max(policy.groups_interval, policy.head_interval)
    if not is_settled(observed) or read_at is None or observed.now - read_at < every:
        return False

    tried_at = memory.polling.asked_at.get("fleet")  # that read may have failed, and every member would retry at once
    return tried_at is None or observed.now - tried_at >= policy.fleet_interval


def end_is_outdated(observed: Observation, memory: Memory) -> bool:
    """Return whether IMDS has reported only `Terminated` since the group listed this instance as launching."""
    if isinstance(observed.lifecycle_target, Unknown):
        return memory.lifecycle.termination_outdated
    course = phase_of(_state(observed, memory))
    if observed.lifecycle_target != TERMINATED or course not in LAUNCHING_OR_IN_SERVICE:
        return False
    return memory.lifecycle.termination_outdated or (
        course is LifecyclePhase.LAUNCHING and observed.fleet != NOT_ASKED and _is_current(observed, memory)
    )


def with_lifecycle_from_group(observed: Observation, memory: Memory) -> Observation:
    """Return the observation with `lifecycle_target` corrected by the group's listing."""
    if observed.lifecycle_target == NOT_ASKED:
        return observed

    course = phase_of(_state(observed, memory))
    if course is LifecyclePhase.REPLACING:
        return replace(observed, lifecycle_target=TERMINATED)

    contradicted = course in LAUNCHING_OR_IN_SERVICE and (
        memory.lifecycle.termination_outdated or _is_current(observed, memory)
    )
    if observed.lifecycle_target != TERMINATED or not contradicted:
        return observed
    if course is LifecyclePhase.LAUNCHING:
        return replace(observed, lifecycle_target="InService")

    why = f"IMDS says {TERMINATED}, and the group lists this instance as {_state(observed, memory)}"
    return replace(observed, lifecycle_target=Unknown(UnknownReason.FAILED, why))


def _is_current(observed: Observation, memory: Memory) -> bool:
    """Return whether the group has reported this instance's state since IMDS began to report a termination."""
    if observed.fleet != NOT_ASKED:
        listing = described(observed.fleet)
        return listing is not None and listing.lifecycle_of(observed.me.instance) is not None
    return memory.lifecycle.group_terminates_since is None or memory.ec2.lifecycle_was_read(
        observed.me.instance, memory.lifecycle.group_terminates_since
    )


def _state(observed: Observation, memory: Memory) -> str | None:
    """Return this instance's lifecycle state as Auto Scaling last reported it."""
    states = (
        each.lifecycle_of(observed.me.instance)
        for each in (described(observed.fleet), memory.ec2.known_fleet)
        if each is not None
    )
    # An instance for which IMDS reports another state may have left its group.
    may_end = observed.lifecycle_target == TERMINATED or isinstance(observed.lifecycle_target, Unknown)
    return next(filter(None, states), memory.lifecycle.state if may_end else None)


def only_reboots(observed: Observation, memory: Memory, disk: Disk) -> bool:
    """Return whether the root volume is being replaced and etcd's data is not known to be on it: the member stays."""
    return phase_of(_state(observed, memory)) is LifecyclePhase.REPLACING and disk.on_root is not True
