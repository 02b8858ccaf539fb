"""Writes keys back to the running cluster, at a bounded rate, and never over a client's newer write.

- Each key has its own condition: it is as the comparison found it.
- A key that a client has deleted since then is left out. If the watch shows that only after the write, it is undone.
- A write without a reply is not sent again. A new comparison shows whether it took place.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum

from agent.etcd.errors import NO_LEASE, TOO_LARGE
from agent.etcd.key_client import MOST_OPERATIONS, Write
from agent.interfaces import Clock
from agent.keyspace.comparison import Compared, Leases, batches, weight
from agent.keyspace.deletions import Deletions
from agent.keyspace.index import KeyIndex
from agent.model.faults import Refused


class Outcome(StrEnum):
    WRITTEN = "written"
    CHANGED = "changed meanwhile"
    LEASE_ENDED = "its lease has ended"
    TOO_LARGE = "too large for a transaction"


Outcomes = list[tuple[bytes, Outcome]]


@dataclass(slots=True)
class Writer:
    """One run of writes. Its methods raise a CallError if etcd or the watch fails."""

    index: KeyIndex
    write: Callable[[Sequence[Write]], tuple[int, list[bool]]]  # see `KeyClient.write`
    grant_lease: Callable[[int], int]
    deletions: Deletions
    compared_at: int  # the cluster's revision before the comparison and the watch began
    leases: Leases | None
    _lease_for: dict[int, int | None] = field(default_factory=dict)  # by the old lease; None: it has ended

    def run(self, keys: Iterable[Compared], per_second: int, clock: Clock) -> Iterator[Outcomes]:
        """Write the keys, and yield the outcomes of each batch once it is settled. The caller may stop there."""
        for batch in batches(keys, lambda each: weight(each.entry), min(MOST_OPERATIONS, per_second)):
            next_at = clock.now() + timedelta(seconds=sum(weight(each.entry) for each in batch) / per_second)
            outcomes = self._write(batch)
            clock.sleep(next_at - clock.now())
            yield outcomes

    def _write(self, batch: Sequence[Compared]) -> Outcomes:
        self.deletions.require_watch()
        prepared = [(each.entry.key, self._prepared(each)) for each in batch]
        try:
            sent = self._send([each for _, each in prepared if isinstance(each, Write)])
        except Refused as refusal:  # a single key makes etcd refuse the whole transaction
            is_lease = NO_LEASE in str(refusal)
            if not is_lease and not any(text in str(refusal) for text in TOO_LARGE):
                raise
            if len(batch) > 1:
                return [outcome for each in batch for outcome in self._write([each])]
            if is_lease:
                self._lease_for[batch[0].lease] = None
            return [(batch[0].entry.key, Outcome.LEASE_ENDED if is_lease else Outcome.TOO_LARGE)]
        return [(key, sent[key] if isinstance(each, Write) else each) for key, each in prepared]

    def _prepared(self, key: Compared) -> Write | Outcome:
        if self.deletions.first(key.entry.key) is not None:
            return Outcome.CHANGED
        lease = self._lease(key.lease)
        if lease is None:
            return Outcome.LEASE_ENDED
        return Write(key.entry.key, self.index.read(key.entry).value, key.mod_revision, self.compared_at, lease)

    def _lease(self, old: int) -> int | None:
        """Return the lease for a key that had this one. Keys that shared a lease share the new one."""
        if not old or self.leases is Leases.DROP:
            return 0
        if self.leases is Leases.RENEW and old not in self._lease_for:
            ttl = self.index.lease_ttl(old)
            self._lease_for[old] = None if ttl is None else self.grant_lease(ttl)
        return self._lease_for.get(old, old)

    def _send(self, writes: Sequence[Write]) -> dict[bytes, Outcome]:
        if not writes:
            return {}
        revision, succeeded = self.write(writes)
        written = {each.key for each, took_place in zip(writes, succeeded, strict=True) if took_place}
        if written:
            self.deletions.wait_for(revision)
        for key in sorted(written):
            if (self.deletions.first(key) or revision) < revision:
                self.write([Write(key, None, revision, revision)])
                written.remove(key)
        return {each.key: Outcome.WRITTEN if each.key in written else Outcome.CHANGED for each in writes}
