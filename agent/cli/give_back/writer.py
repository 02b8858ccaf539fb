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
    """What happened to one key. The values are shown to the operator."""

    WRITTEN = "written"
    CHANGED = "left out: changed meanwhile"
    LEASE_ENDED = "left out: the lease has expired or was revoked"
    TOO_LARGE = "left out: too large for a transaction"
    UNKNOWN = "unknown: perhaps written, now or later, even over a deletion"


@dataclass(slots=True)
class Writer:
    """One run of writes. Its methods raise a CallError if no member serves, etcd refuses, or the watch fails."""

    index: KeyIndex  # the source
    members: Members
    deletions: Deletions
    compared_at: int  # the cluster's revision before the comparison and the watch began
    leases: Leases | None  # None: no key to write had a lease
    family: Callable[[bytes], object] | None = None
    """Returns a key's family (see `order`). It is set for a namespace, whose later objects need the earlier ones."""
    _lease_for: dict[int, int | None] = field(default_factory=dict)  # the lease to use for an old one; None: it ended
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
        """Yield the keys of each transaction, with a weight of at most `most` unless one family is larger."""
        if (family := self.family) is None:
            return batches(keys, _own_weight, most)

        # Keys are grouped into families, and a batch takes whole families: a low rate must not split one. Only a family
        # that exceeds etcd's limit for one transaction is split, into parts.
        families = (members for _, members in groupby(keys, lambda key: family(key.entry.key)))
        parts = (part for members in families for part in batches(members, _own_weight, MOST_OPERATIONS))
        return ([key for part in together for key in part] for together in batches(parts, _weight, most))

    def _require_known(self) -> None:
        """Raise Unavailable if earlier writes without a reply forbid going on."""
        # Kubernetes would delete the objects whose owner turns out to be missing.
        if self._unknown_batches and self.family is not None:
            raise Unavailable(UnknownReason.FAILED, "a write got no reply, and the other objects may need its keys")
        if self._unknown_batches >= MOST_UNKNOWN:
            raise Unavailable(UnknownReason.FAILED, f"{MOST_UNKNOWN} writes got no reply: see `status`")

    def _write(self, batch: Sequence[Compared]) -> Iterator[tuple[bytes, Outcome]]:
        """Write the batch in one transaction, and yield each key's outcome, also if the run ends in an error."""
        self._require_known()
        self.deletions.follow()

        # Each key to write is UNKNOWN until something shows its outcome, so a failure below reports it as such.
        prepared = {key.entry.key: self._prepared(key) for key in batch}
        writes = [step for step in prepared.values() if isinstance(step, Write)]
        outcomes = {key: step if isinstance(step, Outcome) else Outcome.UNKNOWN for key, step in prepared.items()}

        # There are three cases: etcd replies, etcd refuses the whole transaction, or no reply comes. A reply has the
        # transaction's revision, and whether each write took place.
        try:
            reply: tuple[int, list[bool]] | CallError = self.members.write(writes) if writes else (0, [])
        except CallError as trouble:
            reply = trouble
        if isinstance(reply, CallError) and had_no_effect(reply):
            yield from self._one_by_one(batch, reply)
            return

        try:
            if isinstance(reply, CallError):
                outcomes.update(self._read_back(writes, reply))
            else:
                outcomes.update(self._settled(writes, *reply))
        except CallError:
            yield from outcomes.items()
            raise

        if Outcome.UNKNOWN in outcomes.values():
            self._unknown_batches += 1
        yield from outcomes.items()

    def _one_by_one(self, batch: Sequence[Compared], refusal: CallError) -> Iterator[tuple[bytes, Outcome]]:
        """Write the keys of a refused transaction singly, to find those that it was refused for. Yield the outcomes.

        Only an ended lease and a size concern single keys. Any other refusal is raised.
        """
        is_lease = NO_LEASE in str(refusal)
        if not is_lease and not any(text in str(refusal) for text in TOO_LARGE):
            raise refusal

        if len(batch) > 1:
            for key in batch:
                yield from self._write([key])
            return

        if is_lease:
            self._lease_for[batch[0].lease] = None
        yield batch[0].entry.key, Outcome.LEASE_ENDED if is_lease else Outcome.TOO_LARGE

    def _prepared(self, key: Compared) -> Write | Outcome:
        """Return the write for this key, or the outcome if it is to be left out."""
        # A missing key has the `mod_revision` 0, so each deletion that the watch has seen counts for it.
        if self.deletions.has(key.entry.key, after=key.mod_revision):
            return Outcome.CHANGED

        # A key that has a lease now keeps it, whatever `--leases` says. Otherwise a client's lock would never expire.
        lease = key.current_lease or self._lease(key.lease)
        if lease is None:
            return Outcome.LEASE_ENDED
        return Write(key.entry.key, self.index.read(key.entry).value, key.mod_revision, self.compared_at, lease)

    def _lease(self, old_lease: int) -> int | None:
        """Return the lease for a key that had this one: 0 for none, and None if the key must be left out.

        Keys that shared a lease share the new one.
        """
        if not old_lease or self.leases is Leases.DROP:
            return 0
        if self.leases is Leases.RENEW and old_lease not in self._lease_for:
            ttl = self.index.lease_ttl(old_lease)
            self._lease_for[old_lease] = None if ttl is None else self.members.grant_lease(ttl)
        return self._lease_for.get(old_lease, old_lease)  # with `--leases keep`, the old one until it is found ended

    def _settled(
        self, writes: Sequence[Write], revision: int, succeeded: Sequence[bool]
    ) -> Iterator[tuple[bytes, Outcome]]:
        """Yield the outcomes of a transaction that etcd has committed at this revision.

        A write may have revived a key that a client deleted just before, which the watch had not shown yet. So this
        waits for the watch, and deletes such a key again.
        """
        self.deletions.wait_for(revision, [write.key for write in compress(writes, succeeded)])
        for write, took_place in zip(writes, succeeded, strict=True):
            if took_place and self.deletions.has(write.key, after=write.mod_revision, before=revision):
                yield write.key, self._undo(write.key, revision)
            else:
                yield write.key, Outcome.WRITTEN if took_place else Outcome.CHANGED

    def _undo(self, key: bytes, revision: int) -> Outcome:
        """Delete the key that this command wrote at this revision, unless a client has written it since."""
        self.members.serving()
        try:
            self.members.write([Write(key, value=None, mod_revision=revision, read_at=revision)])
        except CallError as trouble:
            # Without a reply, read the key. If this command's version is still there, the deletion may yet commit.
            self.members.move(trouble)
            (now,) = self.members.get([key])
            if now is not None and now.mod_revision == revision:
                return Outcome.UNKNOWN
        return Outcome.CHANGED

    def _read_back(self, writes: Sequence[Write], trouble: CallError) -> Iterator[tuple[bytes, Outcome]]:
        """After a transaction without a reply, yield the keys that are known to be written. The others stay unknown.

        A key counts if it has the value and the lease of its write, and no client had deleted it before. A revived key
        is not deleted again here, because a client may have written the same value.
        """
        self.members.move(trouble)
        read = list(zip(writes, self.members.get([write.key for write in writes]), strict=True))
        if any(write.mod_revision == (now.mod_revision if now else 0) for write, now in read):
            return  # the transaction would have changed that key, so it may still be under way

        for write, now in read:
            if now is not None and (now.value, now.lease) == (write.value, write.lease):
                self.deletions.wait_for(now.mod_revision, [write.key])
                if not self.deletions.has(write.key, after=write.mod_revision, before=now.mod_revision):
                    yield write.key, Outcome.WRITTEN


def _own_weight(key: Compared) -> float:
    return weight(key.entry)


def _weight(keys: Iterable[Compared]) -> float:
    return sum(map(_own_weight, keys))
