"""Removes dead members: one at a time, only on proof, and only if the quorum survives the removal.

An instance that is unreachable, stopped or missing from a listing is no proof, nor is a throttled request. The leader's
agent acts at once, the other agents after a delay (see `agent.decide.shared.failover`).
"""

from __future__ import annotations

from datetime import timedelta

from agent.decide.shared.failover import may_stand_in
from agent.decide.shared.fitness import REMOVE_DEAD, why_needed
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import InstanceState
from agent.model.aws.partial_listing import described
from agent.model.decision.actions import Decision, RemoveMember
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import InstanceId
from agent.model.known import Unknown
from agent.model.memory.cluster import Progress
from agent.model.observation import is_settled

SLOWEST_TRANSFER_BYTES_PER_SECOND = 10_000_000
"""A learner does not answer while it receives the database. At this rate it does not yet count as stalled."""


def remove_terminated_member(s: Situation) -> Decision | None:
    """Remove a member whose instance is proven to be terminated."""
    membership = s.observed.membership
    if isinstance(membership, Unknown):
        return None
    for member in sorted(membership.members, key=lambda each: (not each.is_learner, each.id)):
        proof = s.proof_of_termination(member) if is_responsible_for(s, member, membership) else None
        if proof is not None and not why_needed(s, member, REMOVE_DEAD):
            return do(RemoveMember(member.id, is_dead=True), f"{member}: {proof}")
    return None


def remove_stalled_learner(s: Situation) -> Decision | None:
    """Remove a learner that never started or has stopped catching up, because it blocks all other joins."""
    membership = s.observed.membership
    if isinstance(membership, Unknown):
        return None
    for learner in (member for member in membership.learners if not member.is_unmanaged):
        progress = s.memory.cluster.learners.get(learner.id)
        judges = s.observed.local_is_leader or (progress is not None and _may_judge(s, learner, membership, progress))
        if judges and progress is not None and s.observed.now - progress.since >= learner_timeout(s):
            since = s.observed.timestamp(progress.since)
            return do(RemoveMember(learner.id), f"learner {learner} has made no progress since {since}")
    return None


def _may_judge(s: Situation, learner: Member, membership: Membership, progress: Progress) -> bool:
    """Return whether an agent other than the leader's may treat this learner as stalled.

    That a started learner does not answer is not enough: this agent may be the one that is partitioned. But until the
    first of the fleet's members votes in an adopted cluster, no voter has an agent, so every agent judges.
    """
    overdue = may_stand_in(progress.since + learner_timeout(s), s.observed)
    if not membership.managed_voters:
        return overdue and _is_another_member(s, learner, membership)
    if not learner.started:
        return s.running and _stands_in(s, learner, membership)
    listing = described(s.observed.fleet)
    instance = None if listing is None else listing.find(InstanceId(learner.name))
    stopped = instance is not None and instance.state is InstanceState.STOPPED
    return is_settled(s.observed) and overdue and (stopped or s.observed.answers.answered(learner.id))


def is_responsible_for(s: Situation, member: Member, membership: Membership) -> bool:
    """Return whether this agent may act on the member's termination: it is the leader's, or stands in for that."""
    return s.observed.local_is_leader or _stands_in(s, member, membership)


def _stands_in(s: Situation, member: Member, membership: Membership) -> bool:
    """Return whether the leader's agent has left this unresponsive member in the member list for too long."""
    silent_since = s.memory.cluster.silent_since.get(member.id)
    return _is_another_member(s, member, membership) and may_stand_in(silent_since, s.observed)


def _is_another_member(s: Situation, member: Member, membership: Membership) -> bool:
    """Return whether this is a member of this agent's cluster, and not its own."""
    same = s.memory.bucket.formed is not None and s.memory.bucket.formed.cluster_id == membership.cluster_id
    return same and member != s.own_entry(membership)


def learner_timeout(s: Situation) -> timedelta:
    """Return `join_timeout` plus the time to transfer the database over a slow network."""
    statuses = s.observed.answers.of.values() if isinstance(s.observed.local, Unknown) else [s.observed.local]
    size = max((status.db_size_bytes for status in statuses if isinstance(status, MemberStatus)), default=0)
    return s.policy.join_timeout + timedelta(seconds=size / SLOWEST_TRANSFER_BYTES_PER_SECOND)
