"""Decides when an agent does the work of another agent that is stopped or cut off from AWS.

The leader's agent removes dead members, and a learner's agent promotes its learner. If that has not happened after
`STAND_IN_AFTER`, other agents do it on the same evidence. No lock is needed: both changes name a member ID, and etcd
applies membership changes one at a time.

To stand in, a follower's agent needs facts that it does not read in every round. So this module also says when it
polls the other members' status, and when it asks EC2.
"""

from datetime import datetime, timedelta

from agent.model.aws.standing import FAR_BEHIND
from agent.model.etcd.cluster import Answers
from agent.model.known import NOT_ASKED, Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation

STAND_IN_AFTER = timedelta(seconds=20)
"""How long the responsible agent has for its work before another agent does it."""

CHECK_SECONDS = 15
"""The seconds between two polls of the other members' status by a follower's agent, while all members are healthy."""


def _is_overdue(since: datetime | None, observed: Observation) -> bool:
    return since is not None and observed.now - since >= STAND_IN_AFTER


def may_stand_in(since: datetime | None, observed: Observation) -> bool:
    """Return whether this agent may do the work that another agent has left undone since that time."""
    # The responsible agent may have paused for a new hold, which this agent has not seen. So a failed read of the hold
    # forbids the action. If the hold was merely not due in this round, the loop reads it and decides again.
    hold_read_failed = isinstance(observed.hold, Unknown) and observed.hold != NOT_ASKED
    return _is_overdue(since, observed) and not hold_read_failed


def polls_other_members(observed: Observation, memory: Memory) -> bool:
    """Return whether a follower's agent polls the other members in this round."""
    last_round_at = memory.polling.as_of or observed.now

    # It polls in every round while a member is silent or applies nothing (a standstill), or while a learner made no
    # progress in the last round.
    member_is_unwell = bool(memory.cluster.silent_since or memory.health.standstills)
    last_advances = (progress.since for progress in memory.cluster.learners.values())
    learner_stalls = any(advanced_at < last_round_at for advanced_at in last_advances)

    # Otherwise in the first round of each period of `CHECK_SECONDS`.
    period_has_begun = observed.now.timestamp() // CHECK_SECONDS != last_round_at.timestamp() // CHECK_SECONDS
    return member_is_unwell or learner_stalls or period_has_begun


def has_unhealthy_member(answers: Answers) -> bool:
    """Return whether one round's answers show a member that is silent or does not work, or a learner far behind.

    If so, the loop keeps the answers of a follower's occasional poll, which it discards while all is well.
    """
    return any(
        isinstance(status, Unknown)
        or not status.works
        or (status.is_learner and status.committed_index - status.applied_index >= FAR_BEHIND)
        for status in answers.of.values()
    )


def has_unresponsive_member(observed: Observation, memory: Memory) -> bool:
    """Return whether a member has been silent or stalled for `STAND_IN_AFTER`. A follower's agent then asks EC2."""
    since = (*memory.cluster.silent_since.values(), *memory.health.stalled_since(observed.now).values())
    return _is_overdue(min(since, default=None), observed)
