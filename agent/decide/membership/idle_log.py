"""Tells when the local etcd needs one more entry in the raft log, which an idle cluster would never commit.

etcd does not raise its applied index when it installs the leader's snapshot, only with the next entry. Until then it
looks stalled. More than 5,000 entries behind, it also refuses every proposal: its clients' writes, and the publication
of its own member, before which it answers nothing. After a restore, every new member is that far behind.
"""

from __future__ import annotations

from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.known import UnknownReason
from agent.model.memory import Memory
from agent.model.observation import Observation


def may_await_an_entry(o: Observation, memory: Memory) -> bool:
    """Return whether a quorum answers, while the local etcd is silent or does not apply what it knows as committed."""
    if not isinstance(o.membership, Membership):
        return False
    if isinstance(o.local, MemberStatus):
        return o.local.member_id in memory.health.standstills and o.local.applied_index < o.local.committed_index
    return o.local.why in (UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE)
