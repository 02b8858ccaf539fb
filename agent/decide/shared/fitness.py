"""Judges whether the cluster can spare a member, and which voter may lead, for the rules, the commands and `status`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum, auto

from agent.decide.situation import Situation
from agent.model.aws.fleet import FleetDescription
from agent.model.aws.standing import FAR_BEHIND, Grade, Standing, outlook
from agent.model.etcd.cluster import Member, Membership, MemberStatus, quorum_of
from agent.model.ids import MemberId


class Among(IntEnum):
    """The members that must have a grade. Each value includes the ones before it."""

    ENOUGH_VOTERS = auto()
    OTHER_VOTERS = auto()
    OTHER_MEMBERS = auto()
    ALL_MEMBERS = auto()


@dataclass(frozen=True, slots=True)
class Purpose:
    """What a member is to be spared for."""

    worst: Grade  # that still counts
    among: Among
    enough: Callable[[int], int]  # how many other voters a voter needs, out of a list of so many voters


# A step that can wait needs fit members. A cluster of one or two voters needs a PAUSE too, and stops serving for it.
PAUSE = Purpose(Grade.FIT, Among.ALL_MEMBERS, lambda _: 0)  # a defragmentation, or a reload of the CAs
RESTART = Purpose(Grade.FIT, Among.ALL_MEMBERS, quorum_of)
REPLACE = Purpose(Grade.FIT, Among.OTHER_VOTERS, lambda _: 2)  # so that each write has a second copy
HAND_OVER = Purpose(Grade.FIT, Among.ENOUGH_VOTERS, lambda voters: quorum_of(voters - 1))
# A voter at its hook may be waiting for one of these steps, so they must not wait for it.
UNLOCK = Purpose(Grade.AWAITS_HOOK, Among.OTHER_MEMBERS, lambda _: 0)  # a reload of an etcd that rejects the agents
REBOOT = Purpose(Grade.AWAITS_HOOK, Among.OTHER_VOTERS, lambda _: 0)
MOVE = Purpose(Grade.AWAITS_HOOK, Among.OTHER_VOTERS, quorum_of)
STOP = Purpose(Grade.AWAITS_HOOK, Among.ENOUGH_VOTERS, quorum_of)  # a move out of time, or the end of a stalled voter
LEAVE = Purpose(Grade.AWAITS_HOOK, Among.ENOUGH_VOTERS, lambda voters: quorum_of(voters - 1))
# Waiting saves no vote of a member that is broken or out of time. Beside a dead one, a slow voter must not block.
REMOVE = Purpose(Grade.GOES, Among.ENOUGH_VOTERS, lambda voters: quorum_of(voters - 1))
REMOVE_DEAD = Purpose(Grade.STALLED, Among.ENOUGH_VOTERS, lambda voters: quorum_of(voters - 1))


def reasons_to_keep(own: Standing | None, others: Sequence[Standing], purpose: Purpose) -> list[str]:
    """Return each reason why the cluster cannot spare a member now. With None, only the others are judged."""
    voters = [standing for standing in others if standing.votes]
    needed = purpose.enough(len(voters) + 1) if own and own.votes else 0
    if own and len(voters) < needed:
        return [f"only {voters[0].name} would be left to vote" if voters else f"{own.name} is the only voter"]
    if purpose.among is Among.ENOUGH_VOTERS and sum(voter.grade <= purpose.worst for voter in voters) >= needed:
        return []
    judged = list(others) if purpose.among >= Among.OTHER_MEMBERS else voters
    if own and purpose.among is Among.ALL_MEMBERS:
        judged.append(own)
    return [f"{standing.name} {standing.why}" for standing in judged if standing.grade > purpose.worst]


@dataclass(frozen=True, slots=True)
class Fitness:
    """The members, and what is known about their health and their instances."""

    membership: Membership
    statuses: Mapping[MemberId, MemberStatus]  # of the members that answer; before a change, from after a probe
    fleet: FleetDescription | None  # None: EC2 did not answer
    spot_interrupted: frozenset[MemberId] = frozenset()  # their agents report a spot interruption notice
    differing: frozenset[MemberId] = frozenset()  # their data is not the majority's; their votes count all the same

    @staticmethod
    def seen_in(s: Situation) -> Fitness:
        """Use only a recent listing, so that an outage of EC2 blocks no step for ever. It needs the member list."""
        assert isinstance(s.observed.membership, Membership)
        statuses = {member: each for member, each in s.observed.answers.of.items() if isinstance(each, MemberStatus)}
        return Fitness(s.observed.membership, statuses, s.recent_listing, differing=s.differing)

    @property
    def leader(self) -> Member | None:
        """The member that says that it leads. A deposed leader may still say so, in an older term."""
        term = max((status.raft_term for status in self.statuses.values()), default=0)
        leading = (status.member_id for status in self.statuses.values() if status.leads and status.raft_term == term)
        return self.membership.find(next(leading, None))

    def why_needed(self, member: Member | None, purpose: Purpose) -> list[str]:
        """Return `reasons_to_keep` this member. Without the leader's answer, no member is known to be fit."""
        if purpose.worst is Grade.FIT and self.leader is None:
            return ["the leader does not answer, or an election is under way"]
        others = [self.standing(each) for each in self.membership.members if member is None or each.id != member.id]
        return reasons_to_keep(self.standing(member) if member else None, others, purpose)

    def why_unfit(self, member: Member) -> str:
        """Return why the member is no fit voter, as a phrase that follows its name, or ""."""
        return "is a learner" if member.is_learner else self.standing(member).why

    def next_leader(self, voters: Iterable[Member], worst: Grade = Grade.FIT) -> Member | None:
        """Return the voter of this grade or a better one that has applied the most.

        It is never one that differs, because a leader copies its data to each member that joins.
        """
        able = (voter for voter in voters if voter.id not in self.differing and self.standing(voter).grade <= worst)
        return max(able, key=lambda each: (self.statuses[each.id].applied_index, -each.id), default=None)

    def standing(self, member: Member) -> Standing:
        return Standing(str(member), not member.is_learner, *max(self._health(member), self._outlook(member)))

    def _health(self, member: Member) -> tuple[Grade, str]:
        status = self.statuses.get(member.id)
        leader = self.leader
        if status is None:
            return Grade.SILENT, "does not answer"
        grade = Grade.LAGS if status.works else Grade.STALLED
        if leader is None or status.leader != leader.id:
            return grade, "does not follow the leader"
        behind = self.statuses[leader.id].committed_index - status.applied_index
        if behind >= FAR_BEHIND:
            return grade, f"is {behind} raft entries behind the leader"
        return (Grade.FIT, "") if status.works else (grade, "does not apply what the leader commits")

    def _outlook(self, member: Member) -> tuple[Grade, str]:
        if member.id in self.spot_interrupted:
            return Grade.GOES, "has a spot interruption notice"
        if self.fleet is None:
            return Grade.FIT, ""
        instance = self.fleet.find(member.name)
        return outlook(instance.state if instance else None, self.fleet.lifecycle_of(member.name))


def why_needed(s: Situation, member: Member | None, purpose: Purpose) -> str:
    """Return why the cluster cannot spare this member in this round, or ""."""
    return "; ".join(Fitness.seen_in(s).why_needed(member, purpose))
