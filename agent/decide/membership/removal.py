"""Removes other instances' members from the member list, one in a round. There are two rules:

- A member whose instance has ended is removed only on proof, and only if the quorum survives the removal. An instance
  that is unreachable, stopped or missing from a listing is no proof, nor is a throttled request.
- A stalled learner is removed after a timeout, without such proof. It has no vote, so the quorum cannot need it. But
  etcd allows one learner at a time, so it keeps every other instance from joining.

The leader's agent acts at once. In case that agent is down, the other agents *stand in* for it after a delay
(`may_stand_in`).
"""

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
"""The slowest rate at which a learner is expected to receive the database. It does not answer meanwhile, so that time
is added to its timeout."""


def remove_terminated_member(s: Situation) -> Decision | None:
    """Remove a member whose instance is proven to be terminated."""
    membership = s.observed.membership
    if isinstance(membership, Unknown):
        return None

    # A dead learner goes first, because it blocks all joins.
    learners_first = sorted(membership.members, key=lambda member: (not member.is_learner, member.id))
    for member in learners_first:
        proof = s.proof_of_termination(member) if is_responsible_for(s, member, membership) else None
        # `why_needed` is "" if the other voters that answer are a quorum without this member. `is_dead` spares the
        # probe of those voters: the member casts no vote any more, so its removal takes none away.
        if proof is not None and not why_needed(s, member, REMOVE_DEAD):
            return do(RemoveMember(member.id, is_dead=True), f"{member}: {proof}")

    return None


def remove_stalled_learner(s: Situation) -> Decision | None:
    """Remove a learner that never started or has stopped catching up, because it blocks all other joins."""
    membership = s.observed.membership
    if isinstance(membership, Unknown):
        return None

    for learner in membership.learners:
        # `progress.since` is when the learner last advanced or was in sync. None: this agent has not watched it yet.
        progress = s.memory.cluster.learners.get(learner.id)
        if learner.is_unmanaged or progress is None:
            continue
        # The leader's agent needs only the timeout. Any other agent must also wait longer, and have more evidence.
        may_judge = s.observed.local_is_leader or _may_judge(s, learner, membership, progress)
        if may_judge and s.observed.now - progress.since >= learner_timeout(s):
            since = s.observed.timestamp(progress.since)
            return do(RemoveMember(learner.id), f"learner {learner} has made no progress since {since}")

    return None


def _may_judge(s: Situation, learner: Member, membership: Membership, progress: Progress) -> bool:
    """Return whether an agent other than the leader's may treat this learner as stalled, once it has timed out."""
    overdue = may_stand_in(progress.since + learner_timeout(s), s.observed)

    # In a newly adopted cluster all voters are unmanaged, so the leader has no agent. Any other agent may then act.
    if not membership.managed_voters:
        return overdue and _is_other_member_of_own_cluster(s, learner, membership)

    # The quorum's member list shows that a learner has never started, so this agent's own network cannot be the cause.
    if not learner.started:
        return s.running and _stands_in(s, learner, membership)

    # A started learner's silence is not enough, because this agent may be the one that is cut off. So the local member
    # must be a working voter (`is_settled`). And the learner must answer without making progress, or EC2 must say in
    # this round that its instance is stopped.
    listing = described(s.observed.fleet)
    instance = None if listing is None else listing.find(InstanceId(learner.name))
    stopped = instance is not None and instance.state is InstanceState.STOPPED
    return is_settled(s.observed) and overdue and (stopped or s.observed.answers.answered(learner.id))


def is_responsible_for(s: Situation, member: Member, membership: Membership) -> bool:
    """Return whether this agent may act on the member's termination: it is the leader's agent, or stands in for it."""
    return s.observed.local_is_leader or _stands_in(s, member, membership)


def _stands_in(s: Situation, member: Member, membership: Membership) -> bool:
    """Return whether the leader's agent has left this unresponsive member in the member list for too long."""
    silent_since = s.memory.cluster.silent_since.get(member.id)
    return _is_other_member_of_own_cluster(s, member, membership) and may_stand_in(silent_since, s.observed)


def _is_other_member_of_own_cluster(s: Situation, member: Member, membership: Membership) -> bool:
    """Return whether the member list has the newest generation's cluster ID, and the member is not this disk's."""
    formed = s.memory.bucket.formed
    is_own_cluster = formed is not None and formed.cluster_id == membership.cluster_id
    return is_own_cluster and member != s.own_entry(membership)


def learner_timeout(s: Situation) -> timedelta:
    """Return `join_timeout` plus the time to transfer the database over a slow network."""
    # The size is that of the local database, or the largest of the others if the local etcd does not answer.
    statuses = s.observed.answers.of.values() if isinstance(s.observed.local, Unknown) else [s.observed.local]
    size = max((status.db_size_bytes for status in statuses if isinstance(status, MemberStatus)), default=0)
    return s.policy.join_timeout + timedelta(seconds=size / SLOWEST_TRANSFER_BYTES_PER_SECOND)
