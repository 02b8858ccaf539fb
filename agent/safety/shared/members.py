"""What several safety checks ask about members: which are listed, which work, and whether they are a quorum."""

from __future__ import annotations

from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import InstanceId, MemberId
from agent.model.memory import Memory
from agent.model.observation import Observation


def listed_member(member: MemberId, o: Observation) -> Member | None:
    if not isinstance(o.membership, Membership):
        return None
    return {each.id: each for each in o.membership.members}.get(member)


def instance_of_member(entry: Member, memory: Memory) -> InstanceId:
    """Return the member's name or, before its first start, the initial member that the record has at its peer URL."""
    initial = {} if memory.bucket.head is None else memory.bucket.head.founders
    return InstanceId(entry.name or next((each for each in initial if entry.peer_urls == (initial[each],)), ""))


def applies_commits(member: MemberId, o: Observation) -> bool:
    """Return whether the member has a leader, and has applied the highest index that is due of any member."""
    statuses = {id_: each for id_, each in o.answers.of.items() if isinstance(each, MemberStatus)}
    due = max((each.due_index for each in statuses.values()), default=0)
    return member in statuses and statuses[member].leader is not None and statuses[member].applied_index >= due


def has_quorum_without(
    entry: Member, membership: Membership, o: Observation, committed: int = 0, *, is_dead: bool = False
) -> bool:
    """Count the other voters that work and have `committed`. Beside a dead member, an answer counts as work."""
    remaining = [each.id for each in membership.members if not each.is_learner and each is not entry]
    said = {each: status for each in remaining if isinstance(status := o.answers.of.get(each), MemberStatus)}
    counted = [
        each for each in said if said[each].committed_index >= committed and (is_dead or applies_commits(each, o))
    ]
    return 2 * len(counted) > len(remaining)
