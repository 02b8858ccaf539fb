"""Writes keys back to the running cluster, at a bounded rate, and never over a client's newer write.

- Each key has its own condition: it is as the comparison found it.
- A key that a client has deleted since then is left out. If the watch shows that only after the write, it is undone.
- A write without a reply is neither sent again nor undone: its keys are reported, and the run ends.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from datetime import timedelta
from enum import StrEnum
from itertools import compress, groupby

from agent.cli.give_back.comparison import Compared, Leases, batches, weight
from agent.cli.give_back.deletions import Deletions
from agent.cli.give_back.key_client import MOST_OPERATIONS, Write
from agent.cli.keys.index import KeyIndex
from agent.etcd.errors import AUTHENTICATION, NO_LEASE, TOO_LARGE
from agent.interfaces import Clock
from agent.model.faults import CallError, Refused


class Outcome(StrEnum):
    WRITTEN = "written"
    CHANGED = "left out: changed meanwhile"
    LEASE_ENDED = "left out: the lease has ended"
    TOO_LARGE = "left out: too large for a transaction"
    UNKNOWN = "unknown: perhaps written, even over a deletion in the last moment"


@dataclass(slots=True)
class Writer:
    """One run of writes. Its methods raise a CallError if etcd or the watch fails."""

    index: KeyIndex
    write: Callable[[Sequence[Write]], tuple[int, list[bool]]]  # see `KeyClient.write`
    grant_lease: Callable[[int], int]
    deletions: Deletions
    compared_at: int  # the cluster's revision before the comparison and the watch began
    leases: Leases | None
    family: Callable[[bytes], object] = bytes  # of a key; neighbours of one family share a transaction if they fit
    _lease_for: dict[int, int | None] = field(default_factory=dict)  # by the old lease; None: it has ended

    def run(
        self, keys: Iterable[Compared], per_second: int, clock: Clock, stopped: Callable[[], bool]
    ) -> Iterator[tuple[bytes, Outcome]]:
        """Write the keys, and yield the outcome of each. `stopped` ends the run between two batches."""
        families = (each for _, each in groupby(keys, lambda each: self.family(each.entry.key)))
        parts = (part for each in families for part in batches(each, lambda key: weight(key.entry), MOST_OPERATIONS))
        for together in batches(parts, _weight, min(MOST_OPERATIONS, per_second)):
            if stopped():
                return
            batch = [each for part in together for each in part]
            next_at = clock.now() + timedelta(seconds=_weight(batch) / per_second)
            yield from self._write(batch)
            clock.sleep(next_at - clock.now())

    def _write(self, batch: Sequence[Compared]) -> Iterator[tuple[bytes, Outcome]]:
        """Write the batch in one transaction, and yield each key's outcome. A write without a reply is UNKNOWN."""
        self.deletions.require_watch()
        prepared = {each.entry.key: self._prepared(each) for each in batch}
        writes = [each for each in prepared.values() if isinstance(each, Write)]
        outcomes = {key: each if isinstance(each, Outcome) else Outcome.UNKNOWN for key, each in prepared.items()}
        sent = None
        try:
            sent = self.write(writes) if writes else (0, [])
            outcomes |= self._settled(writes, *sent)
        except CallError as trouble:
            if sent is None and _had_no_effect(trouble):
                yield from self._one_by_one(batch, trouble)
                return
            yield from outcomes.items()
            raise
        yield from outcomes.items()

    def _one_by_one(self, batch: Sequence[Compared], refusal: CallError) -> Iterator[tuple[bytes, Outcome]]:
        """Find the keys for which etcd has refused a whole transaction. Raise a refusal that concerns all keys."""
        is_lease = NO_LEASE in str(refusal)
        if not is_lease and not any(text in str(refusal) for text in TOO_LARGE):
            raise refusal
        if len(batch) > 1:
            for each in batch:
                yield from self._write([each])
            return
        if is_lease:
            self._lease_for[batch[0].lease] = None
        yield batch[0].entry.key, Outcome.LEASE_ENDED if is_lease else Outcome.TOO_LARGE

    def _prepared(self, key: Compared) -> Write | Outcome:
        if self.deletions.has(key.entry.key, after=key.mod_revision):
            return Outcome.CHANGED
        lease = key.current_lease or self._lease(key.lease)  # a client's lock must still expire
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

    def _settled(self, writes: Sequence[Write], revision: int, succeeded: Sequence[bool]) -> dict[bytes, Outcome]:
        """Undo the writes that have revived a key which a client deleted after the comparison."""
        self.deletions.wait_for(revision, [each.key for each in compress(writes, succeeded)])
        outcomes = {}
        for each, took_place in zip(writes, succeeded, strict=True):
            revived = took_place and self.deletions.has(each.key, after=each.mod_revision, before=revision)
            if revived:
                self.write([Write(each.key, None, revision, revision)])
            outcomes[each.key] = Outcome.WRITTEN if took_place and not revived else Outcome.CHANGED
        return outcomes


def _weight(keys: Iterable[Compared]) -> float:
    return sum(weight(each.entry) for each in keys)


def _had_no_effect(trouble: CallError) -> bool:
    """Return whether etcd has refused the call, or its credentials."""
    return isinstance(trouble, Refused) or any(text in str(trouble) for text in AUTHENTICATION)
