"""Writes keys back to the running cluster, at a bounded rate, and never over a client's newer write.

Clients go on writing while `give-back` runs. The command has compared each key of the earlier state with the cluster,
and it began to watch for deletions (`Deletions`) before that comparison. The guarantees are:

- Each write has a condition of its own: the key is still as the comparison found it.
- A key that a client has deleted since the comparison is left out. A condition cannot ensure that: a key that was
  written and deleted again looks like one that was missing all along. Only the watch shows the difference. If it shows
  the deletion only after the command's write, the command deletes the key again.
- A write without a reply is neither sent again nor undone. If it were sent again, both could commit, and the later one
  could revive a deleted key. Its keys count as written only if a read shows that. Otherwise they are unknown, because
  the write may commit at any later time.
"""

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

    index: KeyIndex  # the earlier state, from which the values are read
    members: Members  # the connection: `serving` checks the member in use, and `move` switches to one that serves
    deletions: Deletions
    compared_at: int  # the cluster's revision before the comparison and the watch began
    leases: Leases | None  # the operator's choice for keys that had a lease; None: no key to write had one
    family: Callable[[bytes], object] | None = None
    """Set only for `--namespace`. It returns an equal value for the keys of one *family*: a Kubernetes owner and its
    dependents, which belong in one transaction (see `order.py`). Later families may need the earlier ones."""
    _lease_for: dict[int, int | None] = field(default_factory=dict)  # the lease to use for an old one; None: it ended
    _unknown_batches: int = 0

    def run(
        self, keys: Iterable[Compared], per_second: int, clock: Clock, stopped: Callable[[], bool]
    ) -> Iterator[tuple[bytes, Outcome]]:
        """Write the keys, and yield the outcome of each. `stopped` ends the run between two batches.

        `per_second` limits the *weight* that is written: a key weighs 1, and a large key and value weigh more.
        """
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
        """Raise Unavailable if the run must end, because earlier batches have an unknown outcome."""
        # In a namespace, one such batch is enough. It may have had owners, and if they turn out to be missing,
        # Kubernetes deletes the dependents that are written next.
        if self._unknown_batches and self.family is not None:
            raise Unavailable(UnknownReason.FAILED, "a write got no reply, and the other objects may need its keys")
        if self._unknown_batches >= MOST_UNKNOWN:
            raise Unavailable(UnknownReason.FAILED, f"{MOST_UNKNOWN} writes got no reply: see `status`")

    def _write(self, batch: Sequence[Compared]) -> Iterator[tuple[bytes, Outcome]]:
        """Write the batch in one transaction, and yield each key's outcome, also if the run ends in an error."""
        self._require_known()
        self.deletions.follow()  # makes sure that the member in use serves, and that the watch runs on it

        # Each key to write is UNKNOWN until something shows its outcome, so a failure below reports it as such.
        prepared = {key.entry.key: self._prepared(key) for key in batch}
        writes = [step for step in prepared.values() if isinstance(step, Write)]
        outcomes = {key: step if isinstance(step, Outcome) else Outcome.UNKNOWN for key, step in prepared.items()}

        # There are three cases: etcd replies, etcd refuses the whole transaction, or no reply comes. A reply has the
        # transaction's revision, and whether each write took place.
        try:
            # If every key is left out, nothing is sent, and an empty reply stands in.
            reply: tuple[int, list[bool]] | CallError = self.members.write(writes) if writes else (0, [])
        except CallError as trouble:
            reply = trouble
        if isinstance(reply, CallError) and had_no_effect(reply):
            yield from self._one_by_one(batch, reply)
            return

        # `_settled` and `_read_back` yield key by key. If they fail midway, the outcomes found so far are reported.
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

        Two refusals can be the fault of one key: its lease has ended, or the request is too large. Any other refusal
        is raised. etcd wrote nothing of the refused transaction, so sending its keys again is safe.
        """
        is_lease = NO_LEASE in str(refusal)
        if not is_lease and not any(text in str(refusal) for text in TOO_LARGE):
            raise refusal

        if len(batch) > 1:
            for key in batch:
                yield from self._write([key])
            return

        # This one key is the cause. If its lease has ended, later keys with that lease are left out without a request.
        if is_lease:
            self._lease_for[batch[0].lease] = None
        yield batch[0].entry.key, Outcome.LEASE_ENDED if is_lease else Outcome.TOO_LARGE

    def _prepared(self, key: Compared) -> Write | Outcome:
        """Return the write for this key, or the outcome if it is to be left out."""
        # Leave the key out if a client has deleted it since the version that the comparison found. If the key was
        # missing then, its `mod_revision` is 0, so any deletion that the watch has seen counts.
        if self.deletions.has(key.entry.key, after=key.mod_revision):
            return Outcome.CHANGED

        # A key that has a lease now keeps it, whatever `--leases` says. Otherwise a client's lock would never expire.
        lease = key.current_lease or self._lease(key.lease)
        if lease is None:
            return Outcome.LEASE_ENDED
        return Write(key.entry.key, self.index.read(key.entry).value, key.mod_revision, self.compared_at, lease)

    def _lease(self, old_lease: int) -> int | None:
        """Return the lease to attach to a key that had `old_lease`: 0 for no lease, or None to leave the key out.

        With `--leases renew`, keys that shared a lease share the new one.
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
        """Delete the key that this command wrote at this revision, unless a client has written it since.

        Return CHANGED once the command's version of the key is gone, and UNKNOWN if it is still there.
        """
        self.members.serving()  # each write needs this check first: another etcd may have the member's address by now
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

        A key counts as written if it has the value and the lease of its write, and no client had deleted it before.
        If a client had, this command may have revived the key. But unlike `_settled`, this does not delete it again:
        without a reply, the version may as well be that of a client which wrote the same value.
        """
        self.members.move(trouble)
        read = list(zip(writes, self.members.get([write.key for write in writes]), strict=True))
        # A committed transaction writes each key whose condition is true. So if any key is still as the comparison
        # found it, the transaction may be under way yet, and all its keys stay unknown.
        if any(write.mod_revision == (now.mod_revision if now else 0) for write, now in read):
            return

        for write, now in read:
            if now is not None and (now.value, now.lease) == (write.value, write.lease):
                self.deletions.wait_for(now.mod_revision, [write.key])
                if not self.deletions.has(write.key, after=write.mod_revision, before=now.mod_revision):
                    yield write.key, Outcome.WRITTEN


def _own_weight(key: Compared) -> float:
    return weight(key.entry)


def _weight(keys: Iterable[Compared]) -> float:
    return sum(map(_own_weight, keys))
