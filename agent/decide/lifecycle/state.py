"""What Auto Scaling does with this instance: by IMDS, and by the state that its group lists it in.

IMDS costs nothing and is asked all the time. No document says what its `target-lifecycle-state` is while a root volume
is replaced, and it may be `Terminated`. So the group's listing decides, and is read as soon as IMDS speaks of an end:

    the group lists it as             IMDS says       this instance
    leaving or pooled                 anything        goes where IMDS says
    replacing its root volume         anything        is on its way through the terminating hook
    arriving                          `Terminated`    arrives: an answer from before the root volume was replaced
    staying                           `Terminated`    is not known to leave: the listing is read again
    not at all, or it did not answer  anything        goes where IMDS says; what the listing last said of a root volume
                                                      holds, and a `Terminated` from before an arrival stays outdated

A settled member looks at its group as seldom as for a newer generation, whatever IMDS says: it may say nothing of a
root volume at all.
"""

from __future__ import annotations

from dataclasses import replace

from agent.model.disk import Disk
from agent.model.fleet import Fleet
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.lifecycle import HERE_TO_STAY, Course, course_of
from agent.model.memory import Memory, groups_are_due, is_settled
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.unlisted import described

ENDS = "Terminated"
"""IMDS's target state of an instance whose terminating hook is next."""


def must_ask_its_group(o: Observation, memory: Memory, policy: Policy) -> bool:
    """Whether this round reads the groups for this instance's own state; not where the round has read them anyway."""
    news = o.lifecycle_target == ENDS and memory.leaving_since is None
    if news and not groups_are_due(memory, o.now, policy):  # a listing, however new, has the states of minutes ago
        return o.fleet == NOT_ASKED or isinstance(o.fleet, Fleet)
    if o.fleet != NOT_ASKED:
        return False
    if news:
        told_at = memory.told_of(o.me.instance)
        return told_at is None or o.now - told_at >= policy.trouble_interval
    read_at, every = memory.groups_read_at, max(policy.groups_interval, policy.head_interval)
    if not is_settled(o) or read_at is None or o.now - read_at < every:
        return False
    tried_at = memory.asked_at.get("fleet")  # it may have failed, and every member of the fleet would ask again
    return tried_at is None or o.now - tried_at >= policy.fleet_interval


def end_is_outdated(o: Observation, memory: Memory) -> bool:
    """Whether IMDS has said nothing but `Terminated` since the group listed this instance as arriving."""
    if isinstance(o.lifecycle_target, Unknown):
        return memory.end_is_outdated
    course = course_of(_state(o, memory))
    if o.lifecycle_target != ENDS or course not in HERE_TO_STAY:
        return False
    return memory.end_is_outdated or (course is Course.ARRIVING and o.fleet != NOT_ASKED and _is_of_now(o, memory))


def as_its_group_says(o: Observation, memory: Memory) -> Observation:
    """The same observation, with the target state that this instance really has."""
    if o.lifecycle_target == NOT_ASKED:
        return o
    course = course_of(_state(o, memory))
    if course is Course.REPLACING:
        return replace(o, lifecycle_target=ENDS)
    contradicted = course in HERE_TO_STAY and (memory.end_is_outdated or _is_of_now(o, memory))
    if o.lifecycle_target != ENDS or not contradicted:
        return o
    if course is Course.ARRIVING:
        return replace(o, lifecycle_target="InService")
    why = f"IMDS says {ENDS}, and the group lists this instance as {_state(o, memory)}"
    return replace(o, lifecycle_target=Unknown(UnknownReason.FAILED, why))


def _is_of_now(o: Observation, memory: Memory) -> bool:
    """Whether the group has told this instance's state since IMDS began to speak of an end."""
    if o.fleet != NOT_ASKED:
        told = described(o.fleet)
        return told is not None and told.lifecycle_of(o.me.instance) is not None
    return memory.leaving_since is None or memory.lifecycle_was_read(o.me.instance, memory.leaving_since)


def _state(o: Observation, memory: Memory) -> str | None:
    """This instance's lifecycle state, as Auto Scaling last told of it."""
    states = (each.lifecycle_of(o.me.instance) for each in (described(o.fleet), memory.all_told) if each is not None)
    may_end = o.lifecycle_target == ENDS or isinstance(o.lifecycle_target, Unknown)  # else it may have left its group
    return next(filter(None, states), memory.own_lifecycle if may_end else None)


def only_reboots(o: Observation, memory: Memory, disk: Disk) -> bool:
    """The root volume is replaced, and etcd's data is not known to lie on it: the member stays."""
    return course_of(_state(o, memory)) is Course.REPLACING and disk.on_root is not True
