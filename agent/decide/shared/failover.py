"""Decides when an agent does the work of another agent that is stopped or cut off from AWS.

The leader's agent removes dead members, and a learner's agent promotes its learner. If that has not happened after
`STAND_IN_AFTER`, other agents do it on the same evidence. No lock is needed: both changes name a member ID, and etcd
applies membership changes one at a time.
"""

from __future__ import annotations

from datetime import datetime, timedelta

from agent.model.aws.standing import FAR_BEHIND
from agent.model.etcd.cluster import Answers
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation

STAND_IN_AFTER = timedelta(seconds=20)

CHECK_SECONDS = 15
"""How often a follower's agent polls the other members' status. While one is unhealthy, it polls in every round."""


def _is_overdue(since: datetime | None, observed: Observation) -> bool:
    return since is not None and observed.now - since >= STAND_IN_AFTER


def may_stand_in(since: datetime | None, observed: Observation) -> bool:
    """Return whether the responsible agent is overdue and this agent may act in its place.

    That agent may know of a hold, so a cached "not held" is not enough: the read right before the action must succeed.
    """
    return _is_overdue(since, observed) and (observed.hold == NOT_ASKED or not isinstance(observed.hold, Unknown))


def polls_other_members(observed: Observation, memory: Memory) -> bool:
    """Return whether a follower's agent polls the other members in this round."""
    last = memory.polling.as_of or observed.now
    stalls = any(each.since < last for each in memory.cluster.learners.values())
    return (
        bool(memory.cluster.silent_since or memory.health.standstills)
        or stalls
        or observed.now.timestamp() // CHECK_SECONDS != last.timestamp() // CHECK_SECONDS
    )


def has_unhealthy_member(answers: Answers) -> bool:
    """Return whether a member does not answer or work, or a learner is far behind."""
    return any(
        isinstance(status, Unknown)
        or not status.works
        or (status.is_learner and status.committed_index - status.applied_index >= FAR_BEHIND)
        for status in answers.of.values()
    )


def has_unresponsive_member(observed: Observation, memory: Memory) -> bool:
    """Return whether a member has been silent or stalled for so long that a follower's agent asks EC2 about it."""
    since = (*memory.cluster.silent_since.values(), *memory.health.stalled_since(observed.now).values())
    return _is_overdue(min(since, default=None), observed)
