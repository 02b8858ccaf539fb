"""Chooses the voter to which `switchover` transfers leadership, or says why there is none."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from agent.decide.shared.failover import FAR_BEHIND
from agent.model.aws.fleet import UP, FleetDescription
from agent.model.aws.lifecycle import TERMINATING_OR_IN_WARM_POOL, LifecyclePhase, phase_of
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import MemberId


@dataclass(frozen=True, slots=True)
class Candidates:
    """The members, and what is known about their fitness to lead."""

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


@dataclass(frozen=True, slots=True)
class Transfer:
    """A transfer of leadership. There is nothing to do if both members are the same."""

    old_leader: Member
    new_leader: Member


@dataclass(frozen=True, slots=True)
class NoTransfer:
    """A refusal."""

    why: str


def choose(c: Candidates, wanted: str | None) -> Transfer | NoTransfer:
    """Return the transfer to the member that `wanted` names, or else to the fit voter that has applied the most."""
    leader = c.leader
    if leader is None:
        return NoTransfer("the leader does not answer, or an election is under way: check `members`, and try again")
    if wanted is not None:
        return _to_named(c, leader, wanted)
    others = {each: why_unfit(c, leader, each) for each in c.membership.voters if each != leader}
    fit = [each for each, why in others.items() if why is None]
    if fit:
        return Transfer(leader, max(fit, key=lambda each: (c.statuses[each.id].applied_index, -each.id)))
    reasons = "; ".join(f"{each} {why}" for each, why in others.items()) or f"{leader} is the only voter"
    return NoTransfer(f"no other voter can lead: {reasons}")


def _to_named(c: Candidates, leader: Member, wanted: str) -> Transfer | NoTransfer:
    members = c.membership.members
    text = wanted.strip().lower()
    begin_so = [each for each in members if text and (each.name.startswith(text) or str(each.id).startswith(text))]
    found = [each for each in begin_so if text in (each.name, str(each.id))] or begin_so
    if not found:
        return NoTransfer(f"{wanted!r} names no member: give one of {', '.join(map(str, members))}")
    if len(found) > 1:
        return NoTransfer(f"{wanted!r} names several members: give one of {', '.join(map(str, found))}")
    why = None if found[0] == leader else why_unfit(c, leader, found[0])
    if why is not None:
        return NoTransfer(f"{found[0]} cannot lead: it {why}. Name another voter, or omit --to")
    return Transfer(leader, found[0])


def why_unfit(c: Candidates, leader: Member, member: Member) -> str | None:
    """Return why the member should not lead, as a phrase that follows its name. None if it may."""
    status = c.statuses.get(member.id)
    if member.is_learner:
        return "is a learner"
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
