"""Judges whether the cluster can spare a member, and which voter may lead, for the rules, the commands and `status`.

Each member gets a `Grade`. From best to worst: FIT, LAGS, AWAITS_HOOK (its instance waits at a lifecycle hook), GOES
(it may stop at any moment), STALLED, SILENT. Each step that pauses or removes a member has a `Purpose`, which says
which members need which grade. A lower grade is a better one, so `grade <= worst` means "good enough".

For example, `STOP` in a cluster of five voters needs three other voters of grade AWAITS_HOOK or better. `MOVE` needs
that grade of all four.

`Fitness` grades the members, and `reasons_to_keep` compares the grades with a purpose. Rules call `why_needed`.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from enum import IntEnum, auto

from agent.decide.situation import Situation
from agent.model.aws.fleet import FleetDescription
from agent.model.aws.standing import FAR_BEHIND, Grade, Standing, outlook
from agent.model.etcd.cluster import Member, Membership, MemberStatus, quorum_of
from agent.model.ids import MemberId


class Among(IntEnum):
    """Which members must have the required grade. Each value includes the ones before it."""

    ENOUGH_VOTERS = auto()  # as many other voters as `Purpose.enough` says
    OTHER_VOTERS = auto()
    OTHER_MEMBERS = auto()  # the learners too
    ALL_MEMBERS = auto()  # the member that is to be spared, too


@dataclass(frozen=True, slots=True)
class Purpose:
    """A step for which a member is to be spared, and what that step requires of the cluster."""

    worst: Grade  # the worst grade with which a member still counts
    among: Among
    enough: Callable[[int], int]
    """From the number of all voters, the number of other voters that the step needs. With `quorum_of`, 2 of 3.
    With 0, the step needs no particular number, and only `among` and `worst` apply."""


def _quorum_after_removal(voters: int) -> int:
    return quorum_of(voters - 1)


# 1. A step that can wait needs fit members.

PAUSE = Purpose(Grade.FIT, Among.ALL_MEMBERS, enough=lambda _: 0)
"""A defragmentation, or a reload of the CAs. A cluster of one or two voters needs these too, so no quorum has to
remain: that cluster stops serving meanwhile."""
RESTART = Purpose(Grade.FIT, Among.ALL_MEMBERS, enough=quorum_of)
"""The command `restart`."""
REPLACE = Purpose(Grade.FIT, Among.OTHER_VOTERS, enough=lambda _: 2)
"""The command `replace`. Two voters must remain, so that each write has a second copy."""
HAND_OVER = Purpose(Grade.FIT, Among.ENOUGH_VOTERS, enough=_quorum_after_removal)
"""A removal by `adopt` or `release`."""

# 2. A voter at its hook may itself be waiting for one of these steps. So it counts, or both would wait for ever.

UNLOCK = Purpose(Grade.AWAITS_HOOK, Among.OTHER_MEMBERS, enough=lambda _: 0)
"""A reload of an etcd that rejects the agents' certificates."""
REBOOT = Purpose(Grade.AWAITS_HOOK, Among.OTHER_VOTERS, enough=lambda _: 0)
"""The reboot for a new root volume."""
MOVE = Purpose(Grade.AWAITS_HOOK, Among.OTHER_VOTERS, enough=quorum_of)
"""The stop of a member that moves with its kept volume, while it has time to wait for all other voters."""
STOP = Purpose(Grade.AWAITS_HOOK, Among.ENOUGH_VOTERS, enough=quorum_of)
"""The same stop when it cannot wait any longer, or the replacement of a stalled voter. The member stays listed."""
LEAVE = Purpose(Grade.AWAITS_HOOK, Among.ENOUGH_VOTERS, enough=_quorum_after_removal)
"""The removal of a terminating member that can wait."""

# 3. The member to be removed loses its vote whether or not the step waits. So voters of worse grades count too.

REMOVE = Purpose(Grade.GOES, Among.ENOUGH_VOTERS, enough=_quorum_after_removal)
"""The removal of a member that is broken, or whose instance is about to be terminated."""
REMOVE_DEAD = Purpose(Grade.STALLED, Among.ENOUGH_VOTERS, enough=_quorum_after_removal)
"""The removal of a member that is proven not to run. Every voter that answers counts: a slow one must not block it."""


def reasons_to_keep(own: Standing | None, others: Sequence[Standing], purpose: Purpose) -> list[str]:
    """Return each reason why the cluster cannot spare a member now. An empty list means that it can.

    `own` is the standing of that member. With None, no member is singled out, and only `others` are judged.
    """
    # Are there enough other voters, whatever their grades? `+ 1` is the member itself. A learner has no vote, so no
    # number of voters is needed to spare it.
    voters = [standing for standing in others if standing.votes]
    needed = purpose.enough(len(voters) + 1) if own and own.votes else 0
    if own and len(voters) < needed:
        return [f"only {voters[0].name} would be left to vote" if voters else f"{own.name} is the only voter"]

    # With `ENOUGH_VOTERS`, some voters may have a bad grade, as long as enough others have a good one.
    if purpose.among is Among.ENOUGH_VOTERS and sum(voter.grade <= purpose.worst for voter in voters) >= needed:
        return []

    # Name each member that the purpose concerns, and whose grade is too bad.
    judged = list(others) if purpose.among >= Among.OTHER_MEMBERS else voters
    if own and purpose.among is Among.ALL_MEMBERS:
        judged.append(own)
    return [f"{standing.name} {standing.why}" for standing in judged if standing.grade > purpose.worst]


@dataclass(frozen=True, slots=True)
class Fitness:
    """The members, and what is known about their health and their instances."""

    membership: Membership
    statuses: Mapping[MemberId, MemberStatus]  # of the members that answer; read after the probe, if there was one
    fleet: FleetDescription | None  # None: EC2 did not answer
    spot_interrupted: frozenset[MemberId] = frozenset()
    """The members whose agents report a spot interruption notice. Only commands ask for that; rules do not see it."""
    differing: frozenset[MemberId] = frozenset()  # their data is not the majority's; their votes count all the same

    @staticmethod
    def seen_in(s: Situation) -> Fitness:
        """Return the members as this round sees them. A quorum must have given the member list.

        Only a recent listing is used: during an outage of EC2, an old one could block a step for ever.
        """
        assert isinstance(s.observed.membership, Membership)
        answers = s.observed.answers.of
        statuses = {member: status for member, status in answers.items() if isinstance(status, MemberStatus)}
        return Fitness(s.observed.membership, statuses, s.recent_listing, differing=s.differing)

    @property
    def leader(self) -> Member | None:
        """The member that says that it leads. A deposed leader may still say so, in an older term."""
        term = max((status.raft_term for status in self.statuses.values()), default=0)
        leading = (status.member_id for status in self.statuses.values() if status.leads and status.raft_term == term)
        return self.membership.find(next(leading, None))

    def why_needed(self, member: Member | None, purpose: Purpose) -> list[str]:
        """Return each reason why the cluster cannot spare this member. With None, all members are judged as others."""
        # A member is fit only if it is close to the leader's commit index. Without a leader, that cannot be measured.
        if purpose.worst is Grade.FIT and self.leader is None:
            return ["the leader does not answer, or an election is under way"]

        others = [self.standing(other) for other in self.membership.members if member is None or other.id != member.id]
        return reasons_to_keep(self.standing(member) if member else None, others, purpose)

    def why_unfit(self, member: Member) -> str:
        """Return why the member is no fit voter, as a phrase that follows its name, or ""."""
        return "is a learner" if member.is_learner else self.standing(member).why

    def next_leader(self, voters: Iterable[Member], worst: Grade = Grade.FIT) -> Member | None:
        """Return the voter of grade `worst` or better that has applied the most. The lowest member ID wins a tie.

        It is never one that differs, because a leader copies its data to each member that joins.
        """
        # `worst` must be better than SILENT, because a silent voter has no status to compare.
        able = (voter for voter in voters if voter.id not in self.differing and self.standing(voter).grade <= worst)
        return max(able, key=lambda voter: (self.statuses[voter.id].applied_index, -voter.id), default=None)

    def standing(self, member: Member) -> Standing:
        """Return the member's standing. Its grade is the worse of its etcd's and its instance's."""
        grade, why = max(self._health(member), self._outlook(member))  # the higher grade is the worse one
        return Standing(name=str(member), votes=not member.is_learner, grade=grade, why=why)

    def _health(self, member: Member) -> tuple[Grade, str]:
        """Return the grade that the member's etcd has earned, and why."""
        status = self.statuses.get(member.id)
        leader = self.leader
        if status is None:
            return Grade.SILENT, "does not answer"

        grade = Grade.LAGS if status.works else Grade.STALLED  # unless it turns out to be fit
        if leader is None or status.leader != leader.id:
            return grade, "does not follow the leader"
        behind = self.statuses[leader.id].committed_index - status.applied_index
        if behind >= FAR_BEHIND:
            return grade, f"is {behind} raft entries behind the leader"

        return (Grade.FIT, "") if status.works else (grade, "does not apply what the leader commits")

    def _outlook(self, member: Member) -> tuple[Grade, str]:
        """Return the grade that the member's instance allows, and why."""
        if member.id in self.spot_interrupted:
            return Grade.GOES, "has a spot interruption notice"
        # An outage of EC2 must not block every step. Without a listing, the member's etcd alone decides its grade.
        if self.fleet is None:
            return Grade.FIT, ""
        instance = self.fleet.find(member.name)
        return outlook(instance.state if instance else None, self.fleet.lifecycle_of(member.name))


def why_needed(s: Situation, member: Member | None, purpose: Purpose) -> str:
    """Return the reasons why the cluster cannot spare this member in this round, as one text. "" if it can."""
    return "; ".join(Fitness.seen_in(s).why_needed(member, purpose))
