"""Judges the members: which one is fit to lead or to be relied on, and whether the cluster can spare one. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from agent.decide.shared.failover import FAR_BEHIND
from agent.model.aws.fleet import UP, FleetDescription
from agent.model.aws.lifecycle import TERMINATING_OR_IN_WARM_POOL, LifecyclePhase, phase_of
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import MemberId

FEWEST_TO_REMAIN = 2
"""The quorum of three voters, and a second copy of each write."""


@dataclass(frozen=True, slots=True)
class Fitness:
    """The members, and what is known about their health and their instances."""

    membership: Membership
    statuses: Mapping[MemberId, MemberStatus]  # of the members that answer
    fleet: FleetDescription | None  # None: EC2 did not answer
    spot_interrupted: frozenset[MemberId] = frozenset()  # their agents report a spot interruption notice

    @property
    def leader(self) -> Member | None:
        """The member that says that it leads. A deposed leader may still say so, in an older term."""
        term = max((each.raft_term for each in self.statuses.values()), default=0)
        leading = (each.member_id for each in self.statuses.values() if each.leads and each.raft_term == term)
        return self.membership.find(next(leading, None))


def why_needed(c: Fitness, member: Member | None) -> Iterator[str]:
    """Yield each reason why the cluster cannot spare this member now. None stands for an instance without a member.

    Every other voter must be fit. The member itself may be broken. Pass statuses from after a probe.
    """
    leader = c.leader
    others = [each for each in c.membership.voters if each != member]
    if member in c.membership.voters and len(others) < FEWEST_TO_REMAIN:
        yield f"only {others[0]} would be left to vote" if others else f"{member} is the only voter"
    if leader is None:
        yield "the leader does not answer, or an election is under way"
    else:
        yield from (f"{each} {why}" for each in others if (why := why_unfit(c, leader, each)))


def why_unfit(c: Fitness, leader: Member, member: Member) -> str | None:
    """Return why the member should not lead or count for a quorum, as a phrase that follows its name, or None."""
    return "is a learner" if member.is_learner else why_unwell(c, leader, member)


def why_unwell(c: Fitness, leader: Member, member: Member) -> str | None:
    """Return why a voter or learner does not keep up or is about to stop, in the same form."""
    status = c.statuses.get(member.id)
    if status is None:
        return "does not answer"
    if status.leader != leader.id:
        return "does not follow the leader"
    behind = c.statuses[leader.id].committed_index - status.applied_index
    if behind >= FAR_BEHIND:
        return f"is {behind} raft entries behind the leader"
    if not status.works:
        return "does not apply what the leader commits"
    if member.id in c.spot_interrupted:
        return "has a spot interruption notice"
    return None if c.fleet is None else _why_shutting_down(c.fleet, member)


def _why_shutting_down(fleet: FleetDescription, member: Member) -> str | None:
    instance = fleet.find(member.name)
    lifecycle = fleet.lifecycle_of(member.name)
    if phase_of(lifecycle) in TERMINATING_OR_IN_WARM_POOL:
        return f"is leaving its Auto Scaling group ({lifecycle})"
    if phase_of(lifecycle) is LifecyclePhase.REPLACING:
        return f"is about to reboot ({lifecycle})"
    if instance is not None and instance.state not in UP:
        return f"is {instance.state} according to EC2"
    return None
