"""What an agent remembers of how well the members work: which apply nothing, and how long their syncs take.

A member whose disk hangs still answers, and names a leader. It shows only by not applying what is committed. So the
agent notes the cluster's commit index, and `TIME_TO_APPLY` later that index becomes *due*. A member works if it has
applied the due index. If index 900 was committed at 12:00:00, a member that is still at 880 at 12:00:05 does not work.
If it stays at 880 for `STALLED_AFTER`, it is stalled.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from typing import NamedTuple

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
"""How many means of a member's sync time are kept. The leadership moves only if all of the leader's are slow."""


@dataclass(frozen=True, slots=True)
class Standstill:
    """A member that names a leader, but stays at one applied index below the due index."""

    applied_index: int
    since: datetime
    peer_urls: tuple[PeerUrl, ...]  # when they change, the member has moved with its kept volume, and its time restarts


@dataclass(frozen=True, slots=True)
class Syncs:
    """A member's last metrics, and the mean duration of its syncs between the last reads, oldest first."""

    last: MemberMetrics
    means: tuple[timedelta, ...] = ()

    def after(self, metrics: MemberMetrics) -> Syncs:
        """Add the mean since the last read. Without a sync in between there is none to add."""
        count = metrics.sync_count - self.last.sync_count
        if count <= 0:
            return Syncs(metrics, self.means if count == 0 else ())  # a restart resets the counters
        mean = (metrics.sync_time - self.last.sync_time) / count
        return Syncs(metrics, (*self.means, mean)[-KEPT_MEANS:])


class Commit(NamedTuple):
    """The cluster's commit index, and when this agent saw it."""

    committed_index: int
    seen_at: datetime


@dataclass(frozen=True)
class HealthMemory:
    """The progress of one cluster's members. It lasts only while a quorum answers."""

    cluster_id: ClusterId | None = None
    quorum_at: datetime | None = None  # the last round with a quorum
    due_index: int = 0  # a member must have applied this index to count as working
    next_due: Commit | None = None  # it becomes `due_index` once it is `TIME_TO_APPLY` old
    standstills: Mapping[MemberId, Standstill] = frozendict()
    syncs: Mapping[MemberId, Syncs] = frozendict()
    """The members' sync times. Only the leader's agent keeps them, to move the leadership away from a slow disk."""
    unrecovered: frozenset[MemberId] = frozenset()
    """The members that were stalled, and have not been seen to work since. That includes those that are silent now."""

    def stalled_since(self, now: datetime) -> dict[MemberId, datetime]:
        """Return the stalled members, each with the time since which it has applied nothing."""
        return {
            member: standstill.since
            for member, standstill in self.standstills.items()
            if now - standstill.since >= STALLED_AFTER
        }

    def is_slow(self, member: MemberId, reads: int) -> bool:
        """Return whether the member's last `reads` mean sync times are all slow. False if it has fewer of them."""
        means = self.syncs[member].means[-reads:] if member in self.syncs else ()
        return len(means) == reads and min(means) >= SLOW_SYNC

    def due_in(self, observed: Observation) -> int:
        """Return the raft index that is due in this round, before any probe. It is 0 if the memory does not apply."""
        if not self._applies_to(observed):
            return 0
        due_index, _ = self._due_after(observed)
        return due_index

    def after(self, observed: Observation) -> HealthMemory:
        """Return the memory after this round. A member is not blamed for a time in which no quorum was seen."""
        # No quorum has answered. Keep the memory through a short gap, and forget it after a longer one.
        if not isinstance(observed.membership, Membership):
            return self if self._is_recent(observed) else HealthMemory()

        # This is another cluster, or the first quorum after a long gap. Begin with an empty memory, which does apply.
        if not self._applies_to(observed):
            empty = HealthMemory(observed.membership.cluster_id, quorum_at=observed.now)
            return empty.after(observed)

        members = observed.membership.members
        due_index, next_due = self._due_after(observed)
        standstills = {
            member.id: standstill
            for member in members
            if (standstill := self._standstill(member, due_index, observed)) is not None
        }
        updated = HealthMemory(
            cluster_id=self.cluster_id,
            quorum_at=observed.now,
            due_index=due_index,
            next_due=next_due,
            standstills=standstills,
            syncs=self._syncs_after(observed),
        )

        # A stalled member that falls silent loses its standstill, but stays in `unrecovered`. Its kept volume may be
        # what hangs, and that volume must not go to the member's replacement.
        not_working = {member.id for member in members if not observed.answers.works(member.id)}
        still_unrecovered = not_working & self.unrecovered
        return replace(updated, unrecovered=frozenset(still_unrecovered.union(updated.stalled_since(observed.now))))

    def _is_recent(self, observed: Observation) -> bool:
        return self.quorum_at is not None and observed.now - self.quorum_at <= LONGEST_ROUND

    def _applies_to(self, observed: Observation) -> bool:
        """Return whether this memory is of the cluster that answers now, and no long gap lies in between."""
        is_same = isinstance(observed.membership, Membership) and observed.membership.cluster_id == self.cluster_id
        return is_same and self._is_recent(observed)

    def _due_after(self, observed: Observation) -> tuple[int, Commit | None]:
        """Return `due_index` and `next_due` after this round."""
        statuses = observed.statuses
        if not statuses:
            return self.due_index, self.next_due

        # A status's `due_index` is set by the agent, and not by etcd. After a probe it is the index of the probe's
        # entries, which are thus due at once.
        committed = max(status.committed_index for status in statuses)
        due = max(self.due_index, *(status.due_index for status in statuses))

        # Once `next_due` is `TIME_TO_APPLY` old, its index becomes due, and the present commit index takes its place.
        next_due = self.next_due
        if next_due is None or observed.now - next_due.seen_at >= TIME_TO_APPLY:
            due = due if next_due is None else max(due, next_due.committed_index)
            next_due = Commit(committed, observed.now)

        # What is due never exceeds the commit index, which a rollback of all disks lowers.
        return min(due, committed), next_due

    def _standstill(self, member: Member, due_index: int, observed: Observation) -> Standstill | None:
        """Return the member's standstill, or None if it is not known to be stuck below `due_index`."""
        before = self.standstills.get(member.id)
        status = observed.answers.of.get(member.id)
        if before is not None and before.peer_urls != member.peer_urls:
            before = None

        # Find the member's applied index. A hung sync can block Status too, so a silent member's metrics count instead.
        # `applied` is None if the member has a reason to apply nothing: it has no leader, or it defragments.
        metrics = known_or(observed.metrics, {}).get(member.id)
        if isinstance(status, MemberStatus):
            applied = None if status.leader is None else status.applied_index
        elif isinstance(metrics, MemberMetrics):
            applied = metrics.applied_index if metrics.has_leader and not metrics.defragments else None
        elif isinstance(status, Unknown) and metrics is None:
            return before  # it is silent, and this round has no metrics for it: nothing new is known
        else:
            return None  # it was not asked, or its metrics fail too: then it is only silent
        if applied is None or applied >= due_index:
            return None

        # The standstill keeps its time while the index is the same. Any progress begins a new one.
        is_same = before is not None and before.applied_index == applied
        return before if is_same else Standstill(applied, observed.now, member.peer_urls)

    def _syncs_after(self, observed: Observation) -> Mapping[MemberId, Syncs]:
        """Return `syncs` after this round. If the round has read metrics, a member without any loses its means."""
        if not observed.local_is_leader:
            return {}
        if observed.metrics == NOT_ASKED:
            return self.syncs

        return {
            member: self.syncs[member].after(metrics) if member in self.syncs else Syncs(metrics)
            for member, metrics in known_or(observed.metrics, {}).items()
            if isinstance(metrics, MemberMetrics)
        }
