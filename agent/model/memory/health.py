"""What an agent remembers of how well the members work: which apply nothing, and how long their syncs take."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta

from agent.model.etcd.cluster import Member, MemberMetrics, Membership, MemberStatus
from agent.model.ids import ClusterId, MemberId, PeerUrl
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory.cluster import LONGEST_ROUND
from agent.model.observation import Observation

TIME_TO_APPLY = timedelta(seconds=5)
"""A working member has applied an entry this long after an agent saw it committed."""

STALLED_AFTER = timedelta(seconds=10)
"""A member that is behind, and has applied nothing for this long, is stalled."""

SLOW_SYNC = timedelta(milliseconds=50)
"""A mean sync of the raft log above this is slow. etcd's FAQ asks for a 99th percentile below 10 ms."""

KEPT_MEANS = 3


@dataclass(frozen=True, slots=True)
class Standstill:
    """A member that names a leader and is behind, at an applied index that has not moved."""

    applied_index: int
    since: datetime
    peer_urls: tuple[PeerUrl, ...]  # a member that moves with its kept volume begins again


@dataclass(frozen=True, slots=True)
class Syncs:
    """A member's last metrics, and the mean duration of its syncs between the last reads, oldest first."""

    last: MemberMetrics
    means: tuple[timedelta, ...] = ()

    def after(self, metrics: MemberMetrics) -> Syncs:
        count = metrics.sync_count - self.last.sync_count
        if count <= 0:
            return Syncs(metrics, self.means if count == 0 else ())  # a restart resets the counters
        mean = (metrics.sync_time - self.last.sync_time) / count
        return Syncs(metrics, (*self.means, mean)[-KEPT_MEANS:])


@dataclass(frozen=True)
class HealthMemory:
    """The progress of one cluster's members. It lasts only while a quorum answers."""

    cluster_id: ClusterId | None = None
    quorum_at: datetime | None = None  # the last round with a quorum
    due_index: int = 0  # every working member has applied it
    next_due: tuple[int, datetime] | None = None  # a later commit index, and when it was seen
    standstills: Mapping[MemberId, Standstill] = field(default_factory=dict)
    syncs: Mapping[MemberId, Syncs] = field(default_factory=dict)  # kept only by the leader's agent
    unrecovered: frozenset[MemberId] = frozenset()  # they were stalled and have not worked since, but may be silent

    def stalled_since(self, now: datetime) -> dict[MemberId, datetime]:
        """Return the stalled members, each with the time since which it has applied nothing."""
        return {member: each.since for member, each in self.standstills.items() if now - each.since >= STALLED_AFTER}

    def is_slow(self, member: MemberId, reads: int) -> bool:
        """Return whether the member's syncs were slow before each of the last reads of its metrics."""
        means = self.syncs[member].means[-reads:] if member in self.syncs else ()
        return len(means) == reads and min(means) >= SLOW_SYNC

    def due_in(self, observed: Observation) -> int:
        """Return the index that is due in this round, before any probe."""
        return self._due_after(observed)[0] if self._is_about(observed) else 0

    def after(self, observed: Observation) -> HealthMemory:
        """Return the memory after this round. A member is not blamed for a time in which no quorum was seen."""
        if not isinstance(observed.membership, Membership):
            return self if self._is_recent(observed) else HealthMemory()
        if not self._is_about(observed):
            return HealthMemory(observed.membership.cluster_id, observed.now).after(observed)
        due_index, next_due = self._due_after(observed)
        found = ((member.id, self._standstill(member, due_index, observed)) for member in observed.membership.members)
        standstills = {member: each for member, each in found if each is not None}
        new = HealthMemory(self.cluster_id, observed.now, due_index, next_due, standstills, self._syncs_after(observed))
        before = {
            member.id for member in observed.membership.members if not observed.answers.works(member.id)
        } & self.unrecovered
        return replace(new, unrecovered=frozenset(before.union(new.stalled_since(observed.now))))

    def _is_recent(self, observed: Observation) -> bool:
        return self.quorum_at is not None and observed.now - self.quorum_at <= LONGEST_ROUND

    def _is_about(self, observed: Observation) -> bool:
        is_same = isinstance(observed.membership, Membership) and observed.membership.cluster_id == self.cluster_id
        return is_same and self._is_recent(observed)

    def _due_after(self, observed: Observation) -> tuple[int, tuple[int, datetime] | None]:
        """Return `due_index` and `next_due`. Neither exceeds the commit index, which a rollback of all disks lowers."""
        statuses = observed.statuses
        if not statuses:
            return self.due_index, self.next_due
        committed = max(status.committed_index for status in statuses)
        due = max(self.due_index, *(status.due_index for status in statuses))
        if self.next_due is not None and observed.now - self.next_due[1] < TIME_TO_APPLY:
            return min(due, committed), self.next_due
        return min(max(due, self.next_due[0] if self.next_due else 0), committed), (committed, observed.now)

    def _standstill(self, member: Member, due_index: int, observed: Observation) -> Standstill | None:
        """A hung sync can block Status too, so a silent member's metrics count. Without those it is only silent."""
        before = self.standstills.get(member.id)
        status = observed.answers.of.get(member.id)
        if before is not None and before.peer_urls != member.peer_urls:
            before = None

        metrics = known_or(observed.metrics, {}).get(member.id)
        if isinstance(status, MemberStatus):
            applied = None if status.leader is None else status.applied_index
        elif isinstance(metrics, MemberMetrics):
            applied = metrics.applied_index if metrics.has_leader and not metrics.defragments else None
        else:
            return before if isinstance(status, Unknown) and metrics is None else None
        if applied is None or applied >= due_index:
            return None

        is_same = before is not None and before.applied_index == applied
        return before if is_same else Standstill(applied, observed.now, member.peer_urls)

    def _syncs_after(self, observed: Observation) -> Mapping[MemberId, Syncs]:
        if not observed.local_is_leader:
            return {}
        if observed.metrics == NOT_ASKED:
            return self.syncs
        read = {
            member: each for member, each in known_or(observed.metrics, {}).items() if isinstance(each, MemberMetrics)
        }
        return {
            member: self.syncs[member].after(each) if member in self.syncs else Syncs(each)
            for member, each in read.items()
        }
