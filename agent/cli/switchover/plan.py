"""Chooses the voter to which `switchover` transfers leadership, or says why there is none."""

from dataclasses import dataclass

from agent.cli.shared.member_names import member_named
from agent.decide.shared.fitness import Fitness
from agent.model.etcd.cluster import Member


@dataclass(frozen=True, slots=True)
class Transfer:
    """A transfer of leadership. There is nothing to do if both members are the same."""

    old_leader: Member
    new_leader: Member


@dataclass(frozen=True, slots=True)
class NoTransfer:
    """A refusal."""

    why: str


def choose(fitness: Fitness, wanted: str | None) -> Transfer | NoTransfer:
    """Return the transfer to the member that `wanted` names, or else to the fit voter that has applied the most."""
    leader = fitness.leader
    if leader is None:
        return NoTransfer("the leader does not answer, or an election is under way: check `members`, and try again")
    if wanted is not None:
        return _to_named(fitness, leader, wanted)

    others = [voter for voter in fitness.membership.voters if voter != leader]
    if best := fitness.next_leader(others):
        return Transfer(leader, best)
    reasons = (
        "; ".join(f"{member} {_why_it_cannot_lead(fitness, member)}" for member in others)
        or f"{leader} is the only voter"
    )
    return NoTransfer(f"no other voter can lead: {reasons}")


def _to_named(fitness: Fitness, leader: Member, wanted: str) -> Transfer | NoTransfer:
    """Return the transfer to the member that the operator has named, or why there is none."""
    member = member_named(fitness.membership.members, wanted)
    if isinstance(member, str):  # why the name stands for no single member
        return NoTransfer(member)
    if member != leader and (why := _why_it_cannot_lead(fitness, member)):
        return NoTransfer(f"{member} cannot lead: it {why}. Name another voter, or omit --to")
    return Transfer(leader, member)


def _why_it_cannot_lead(fitness: Fitness, member: Member) -> str:
    """Return the reason as a phrase that follows the member's name, or "" if it can lead."""
    return "has other data than the majority" if member.id in fitness.differing else fitness.why_unfit(member)
