"""Dead members are taken out of the member list: one at a time, on proof, if the quorum survives it.

Unreachable, stopped, missing from a listing or throttled is no proof. The leader's agent acts at once, the other
agents after a delay (see `standing_in`).
"""

from __future__ import annotations

from datetime import timedelta

from agent.decide.situation import Situation, do
from agent.decide.standing_in import may_stand_in
from agent.model.actions import Decision, RemoveMember
from agent.model.cluster import Answers, Member, Membership, quorum_of
from agent.model.ids import MemberId
from agent.model.known import Unknown

SLOWEST_TRANSFER_BYTES_PER_SECOND = 10_000_000
"""A learner that receives the database answers nobody meanwhile; at this speed it is still not stalled."""


def remove_a_departed_member(s: Situation) -> Decision | None:
    """A member whose instance is proven gone."""
    membership = s.o.membership
    if isinstance(membership, Unknown):
        return None
    for member in sorted(membership.members, key=lambda each: (not each.is_learner, each.id)):
        proof = s.proof_of_end(member) if s.o.beside_the_leader or _stands_in(s, member, membership) else None
        if proof is not None and quorum_survives_without(member, membership, s.o.answers):
            return do(RemoveMember(member.id), f"{member}: {proof}")
    return None


def remove_a_stalled_learner(s: Situation) -> Decision | None:
    """A learner that never started or stopped catching up keeps everybody else from joining.

    Only the leader's agent judges a learner that has started: another agent may be the one that is cut off from it.
    """
    membership = s.o.membership
    if isinstance(membership, Unknown):
        return None
    for learner in membership.learners:
        progress = s.memory.learners.get(learner.id)
        judges = s.o.beside_the_leader or (not learner.started and s.running and _stands_in(s, learner, membership))
        if judges and progress is not None and s.o.now - progress.since >= patience_with_learners(s):
            since = s.o.dated(progress.since)
            return do(RemoveMember(learner.id), f"learner {learner} has made no progress since {since:%X}")
    return None


def _stands_in(s: Situation, member: Member, membership: Membership) -> bool:
    """Whether the leader's agent has left this silent member of our cluster in the list for too long."""
    ours = s.memory.formed is not None and s.memory.formed.cluster_id == membership.cluster_id
    return ours and member != s.own_entry(membership) and may_stand_in(s.memory.silent_since.get(member.id), s.o)


def patience_with_learners(s: Situation) -> timedelta:
    """`join_timeout`, and the time that the database itself takes on a slow network."""
    size = 0 if isinstance(s.o.local, Unknown) else s.o.local.db_size_bytes
    return s.policy.join_timeout + timedelta(seconds=size / SLOWEST_TRANSFER_BYTES_PER_SECOND)


def quorum_survives_without(gone: Member, membership: Membership, answers: Answers) -> bool:
    """Whether the voters that answered just now are a quorum of the list without this member."""
    if gone.is_learner:
        return True
    rest = [voter.id for voter in membership.voters if voter.id != gone.id]
    return bool(rest) and count_answering(rest, answers) >= quorum_of(len(rest))


def count_answering(members: list[MemberId], answers: Answers) -> int:
    return sum(answers.answered(member) for member in members)
