"""Writes keys back to the running cluster, at a bounded rate, and never over a client's newer write.

- Each key has its own condition: it is as the comparison found it.
- A key that a client has deleted since then is left out. If the watch shows that only after the write, it is undone.
- A write without a reply is neither sent again nor undone. Its keys count as written only if a read shows that.
  Otherwise they are unknown, because the write may commit at any later time.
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
from agent.cli.give_back.members import Members, had_no_effect
from agent.cli.keys.index import KeyIndex
from agent.etcd.errors import NO_LEASE, TOO_LARGE
from agent.interfaces import Clock
from agent.model.faults import CallError, Unavailable
from agent.model.known import UnknownReason

MOST_UNKNOWN = 3
"""This many batches with an unknown outcome end a run: the members may serve reads, and fail every write."""


class Outcome(StrEnum):
    WRITTEN = "written"
    CHANGED = "left out: changed meanwhile"
    LEASE_ENDED = "left out: the lease has expired or was revoked"
    TOO_LARGE = "left out: too large for a transaction"
    UNKNOWN = "unknown: perhaps written, now or later, even over a deletion"


@dataclass(slots=True)
class Writer:
    """One run of writes. Its methods raise a CallError if no member serves, etcd refuses, or the watch fails."""

    index: KeyIndex
    members: Members
    deletions: Deletions
    compared_at: int  # the cluster's revision before the comparison and the watch began
    leases: Leases | None
    family: Callable[[bytes], object] | None = None  # of a key, if later keys need the earlier ones
    _lease_for: dict[int, int | None] = field(default_factory=dict)  # by the old lease; None: it has ended
    _unknown_batches: int = 0

    def run(
        self, keys: Iterable[Compared], per_second: int, clock: Clock, stopped: Callable[[], bool]
    ) -> Iterator[tuple[bytes, Outcome]]:
        """Write the keys, and yield the outcome of each. `stopped` ends the run between two batches."""
        for batch in self._batches(keys, min(MOST_OPERATIONS, per_second)):
            if stopped():
                return
            next_at = clock.now() + timedelta(seconds=_weight(batch) / per_second)
            yield from self._write(batch)
            clock.sleep(next_at - clock.now())

    def _batches(self, keys: Iterable[Compared], most: int) -> Iterator[list[Compared]]:
        """Yield the keys of each transaction. Neighbours of one family share one if they fit."""
        if (family := self.family) is None:
            return batches(keys, _own_weight, most)
        families = (each for _, each in groupby(keys, lambda each: family(each.entry.key)))
        parts = (part for each in families for part in batches(each, _own_weight, MOST_OPERATIONS))
        return ([each for part in together for each in part] for together in batches(parts, _weight, most))

    def _require_known(self) -> None:
        if self._unknown_batches and self.family is not None:
            raise Unavailable(UnknownReason.FAILED, "a write got no reply, and the other objects may need its keys")
        if self._unknown_batches >= MOST_UNKNOWN:
            raise Unavailable(UnknownReason.FAILED, f"{MOST_UNKNOWN} writes got no reply: see `status`")

    def _write(self, batch: Sequence[Compared]) -> Iterator[tuple[bytes, Outcome]]:
        """Write the batch in one transaction, and yield each key's outcome, also if the run ends in an error."""
        self._require_known()
        self.deletions.follow()
        prepared = {each.entry.key: self._prepared(each) for each in batch}
        writes = [each for each in prepared.values() if isinstance(each, Write)]
        outcomes = {key: each if isinstance(each, Outcome) else Outcome.UNKNOWN for key, each in prepared.items()}
        try:
            reply: tuple[int, list[bool]] | CallError = self.members.write(writes) if writes else (0, [])
        except CallError as trouble:
            reply = trouble
        if isinstance(reply, CallError) and had_no_effect(reply):
            yield from self._one_by_one(batch, reply)
            return

        try:
            outcomes.update(
                self._read_back(writes, reply) if isinstance(reply, CallError) else self._settled(writes, *reply)
            )
        except CallError:
            yield from outcomes.items()
            raise

        self._unknown_batches += Outcome.UNKNOWN in outcomes.values()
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
            self._lease_for[old] = None if ttl is None else self.members.grant_lease(ttl)
        return self._lease_for.get(old, old)

    def _settled(
        self, writes: Sequence[Write], revision: int, succeeded: Sequence[bool]
    ) -> Iterator[tuple[bytes, Outcome]]:
        """Undo the writes that have revived a key which a client deleted after the comparison."""
        self.deletions.wait_for(revision, [each.key for each in compress(writes, succeeded)])
        for each, took_place in zip(writes, succeeded, strict=True):
            if took_place and self.deletions.has(each.key, after=each.mod_revision, before=revision):
                yield each.key, self._undo(each.key, revision)
            else:
                yield each.key, Outcome.WRITTEN if took_place else Outcome.CHANGED

    def _undo(self, key: bytes, revision: int) -> Outcome:
        self.members.serving()
        try:
            self.members.write([Write(key, None, revision, revision)])
        except CallError as trouble:
            self.members.move(trouble)
            (now,) = self.members.get([key])
            if now is not None and now.mod_revision == revision:
                return Outcome.UNKNOWN
        return Outcome.CHANGED

    def _read_back(self, writes: Sequence[Write], trouble: CallError) -> Iterator[tuple[bytes, Outcome]]:
        """Yield the keys that are as a write without a reply leaves them, and were not deleted before.

        A revived key is not deleted again, because a client may have written the same value.
        """
        self.members.move(trouble)
        found = list(zip(writes, self.members.get([write.key for write in writes]), strict=True))
        if any(each.mod_revision == (now.mod_revision if now else 0) for each, now in found):
            return  # the transaction would have changed that key, so it may still be under way
        for each, now in found:
            if now is not None and (now.value, now.lease) == (each.value, each.lease):
                self.deletions.wait_for(now.mod_revision, [each.key])
                if not self.deletions.has(each.key, after=each.mod_revision, before=now.mod_revision):
                    yield each.key, Outcome.WRITTEN


def _own_weight(key: Compared) -> float:
    return weight(key.entry)


def _weight(keys: Iterable[Compared]) -> float:
    return sum(map(_own_weight, keys))
