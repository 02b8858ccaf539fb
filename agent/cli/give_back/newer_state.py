"""Finds a later state than the source of `give-back` that has values which the source and the cluster lack.

Say an operator names the snapshot of 10:00, but the keys were still updated until they were deleted at 10:30. The state
of 10:29 is then the better source. To find it, this module plays through the later write requests without etcd.

A request does not show whether its condition held, so `Newer.fullest` only estimates the best state. The caller then
opens that state, and `Newer.compare` says what it really has. The result is only a warning: a wrong estimate can cost
that warning, but never changes what the command writes.

A key *counts* in a state if the command would write it from there: the cluster lacks it or, with `--overwrite`, has
another value. Keys with a lease count only if the operator has asked for them: clients write them all the time.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from hashlib import blake2b
from itertools import chain

from agent.cli.give_back.comparison import KEY_BYTES, batches
from agent.cli.give_back.key_client import MOST_OPERATIONS
from agent.cli.keys.diff import Difference, Kind
from agent.cli.shared import scratch
from agent.etcd.files.key_requests import KeyRequest
from agent.etcd.key_value import KeyValue

TABLES = """
CREATE TABLE cluster (key PRIMARY KEY, digest);
CREATE TABLE source (key PRIMARY KEY, digest, weight, counts) WITHOUT ROWID;
CREATE TABLE state (key PRIMARY KEY, counts, ended) WITHOUT ROWID;
CREATE TABLE dropped (key)"""
"""The tables are on disk, and have digests in place of values.

- `cluster`: the keys that were read from the running cluster so far. A missing key has no digest.
- `source`: the keys of the source, each with its weight in a batch, and its first value of `state.counts`.
- `state`: the keys that may exist after the requests so far. `counts` is 1 if the key counts, and 0 if it does not.
  It is NULL for the source's version of a key, as long as etcd need not be asked whether that counts.
- `dropped`: the keys that have lost such a version since the last candidate.

A conditional deletion may have failed, so its key keeps its row. `ended` is then the `mod_revision` that the condition
expected, and otherwise 0. Say a deletion expected revision 7. Version 7 of the key is gone either way: it was deleted,
or it had been replaced before. So a later put that expects revision 7, or an older one, must have failed.
"""
IN_RANGE = "WHERE key >= :key AND key < :end"
NO_END = b"\xff" * 64  # stands for the end of all keys. To miss one beyond it can only affect a warning
SHOWN = 5  # the most keys that `compare` returns


class Newer:
    """Looks for the best later state, and compares it with the source. `get` reads keys from the running cluster.

    Methods raise a CallError if etcd or a temporary file fails.
    """

    def __init__(
        self, get: Callable[[Sequence[bytes]], Sequence[KeyValue | None]], *, overwrite: bool, with_leases: bool = False
    ) -> None:
        self._get = get
        self.overwrite = overwrite
        self._skips_leased = not with_leases
        self._has_dropped = False  # the table `dropped` has rows
        with scratch.refusing():
            self._tables = scratch.temporary_tables()
            self._tables.executescript(TABLES)

    def close(self) -> None:
        self._tables.close()

    def fullest[Place](
        self,
        source: Iterable[KeyValue],
        later: Iterable[tuple[Place, KeyRequest]],
        untimed: Callable[[], AbstractContextManager[None]] = nullcontext,
    ) -> Place | None:
        """Return the place of the best later state, or None if no later request writes a new value that counts.

        `source` are the source's keys. `later` are the requests after the source, in order, each with its place:
        whatever the caller needs to open the state right after that request.
        The work on the source's keys runs inside `untimed`, so that the caller can leave it out of a time limit.

        A value is *new* if the source does not have it. The candidates are the states right after a put of a new value
        that counts. The best is the one in which the most keys count, and of several such the last. Typically that is
        the last update before a large deletion, whatever clients wrote and deleted afterwards.
        """
        # Without any later request, the source need not be loaded.
        later = iter(later)
        first = next(later, None)
        if first is None:
            return None

        best = None
        gain = 0  # how many more keys count than in the best state so far
        with scratch.refusing():
            with untimed():
                self._load(source)

            for batch in batches(chain([first], later), lambda placed: _weight(placed[1]), MOST_OPERATIONS):
                self._read_cluster({request.key for _, request in batch if self._may_count(request)})
                for place, request in batch:
                    change, is_new = self._apply(request)
                    gain += change
                    if not is_new:
                        continue

                    # Only the differences between candidates matter. So etcd is asked about a key of the source only
                    # if it was lost between two of them, and not after the last one, as in the typical large deletion.
                    if best is not None and self._has_dropped:
                        with untimed():
                            gain -= self._count_dropped()
                    self._forget_dropped()
                    if best is None or gain >= 0:
                        best = place
                        gain = 0

        return best

    def compare(self, differences: Iterable[Difference]) -> tuple[Counter[Kind], list[bytes]]:
        """Return how many keys a later state adds, changes and lacks, and a few of the added or changed ones.

        `differences` lead from the source to that state. An added or changed key is included only if its later value
        counts. A key that the later state lacks is included only if the source's value counts.
        """
        counts = Counter[Kind]()
        shown = list[bytes]()
        with scratch.refusing():
            for difference in differences:
                pair = difference.after or difference.before  # the later version or, if it was deleted, the source's
                is_other_kind = difference.kind not in (Kind.ADDED, Kind.CHANGED, Kind.DELETED)  # so nothing differs
                if pair is None or is_other_kind or (pair.lease and self._skips_leased):
                    continue

                self._read_cluster({difference.key})
                if self._would_write(difference.key, _digest(pair.value)):
                    counts[difference.kind] += 1
                    if difference.after is not None and len(shown) < SHOWN:
                        shown.append(difference.key)

        return counts, shown

    def _load(self, source: Iterable[KeyValue]) -> None:
        """Fill the tables `source` and `state` with the source's keys."""
        rows = (
            (pair.key, _digest(pair.value), _weight(pair), 0 if pair.lease and self._skips_leased else None)
            for pair in source
        )
        self._tables.executemany("INSERT INTO source VALUES (?, ?, ?, ?)", rows)
        self._tables.execute("INSERT INTO state SELECT key, counts, 0 FROM source")

    def _drop(self, span: Mapping[str, bytes]) -> None:
        """Note the source's versions in this span, which a request is about to replace or delete."""
        added = self._tables.execute(f"INSERT INTO dropped SELECT key FROM state {IN_RANGE} AND counts IS NULL", span)  # noqa: S608
        self._has_dropped |= added.rowcount > 0

    def _count_dropped(self) -> int:
        """Return how many of the dropped versions counted."""
        count = 0
        rows = self._tables.execute("SELECT key, digest, weight FROM dropped CROSS JOIN source USING (key)")
        for batch in batches(rows, lambda row: row[2], MOST_OPERATIONS):
            self._read_cluster({key for key, _, _ in batch})
            count += sum(self._would_write(key, digest) for key, digest, _ in batch)
        return count

    def _forget_dropped(self) -> None:
        if self._has_dropped:
            self._tables.execute("DELETE FROM dropped")
            self._has_dropped = False

    def _apply(self, request: KeyRequest) -> tuple[int, bool]:
        """Play one request on the table `state`.

        Return two things: by how much the number of keys that count changes, apart from those in `dropped`, and whether
        the request writes a value that counts and that the source does not have.
        """
        key = request.key
        execute = self._tables.execute

        # A put concerns one key, and a deletion may concern a range. In etcd, an empty end means only this key, and a
        # zero byte means all keys from this one on.
        end = {b"": key + b"\0", b"\0": NO_END}.get(request.end, request.end)
        span = {"key": key, "end": end}
        # `ended` is None if no key in the span has a row, which means that none exists.
        ended, counted = execute(f"SELECT max(ended), total(counts) FROM state {IN_RANGE}", span).fetchone()  # noqa: S608
        counted_before = int(counted)

        # A deletion. Even if it is conditional, its keys stop counting until they are written again.
        if request.value is None:
            self._drop(span)
            if request.is_conditional:
                change = "UPDATE state SET counts = 0, ended = max(ended, :ended)"
            else:
                change = "DELETE FROM state"
            execute(f"{change} {IN_RANGE}", {**span, "ended": request.expects})
            return -counted_before, False

        # Skip a put whose condition must have failed. Its condition needs the key to exist (`needs_key`), but the key
        # has no row. Or it needs the key's version of revision `expects` (0: any), and that version is gone.
        if request.needs_key and (ended is None or 0 < request.expects <= ended):
            return 0, False

        # Any other put is taken to succeed.
        self._drop(span)
        digest = _digest(request.value)
        counts = self._may_count(request) and self._would_write(key, digest)
        execute("REPLACE INTO state VALUES (?, ?, 0)", (key, counts))

        is_in_source = execute("SELECT 1 FROM source WHERE key = ? AND digest = ?", (key, digest)).fetchone()
        return int(counts) - counted_before, counts and not is_in_source

    def _may_count(self, request: KeyRequest) -> bool:
        """Return whether this is a put that is not skipped for its lease. Only such a put needs a read of etcd."""
        return request.value is not None and not (request.is_leased and self._skips_leased)

    def _would_write(self, key: bytes, digest: bytes) -> bool:
        """Return whether the command would write this value. `_read_cluster` must have read the key."""
        (current,) = self._tables.execute("SELECT digest FROM cluster WHERE key = ?", (key,)).fetchone()
        return current is None or (self.overwrite and current != digest)

    def _read_cluster(self, keys: set[bytes]) -> None:
        """Add those of these keys to the table `cluster` that it lacks. So each key is read from etcd only once."""
        unread = [
            key for key in keys if not self._tables.execute("SELECT 1 FROM cluster WHERE key = ?", (key,)).fetchone()
        ]
        digests = (pair and _digest(pair.value) for pair in (self._get(unread) if unread else ()))
        self._tables.executemany("INSERT INTO cluster VALUES (?, ?)", zip(unread, digests, strict=True))


def _weight(request: KeyRequest | KeyValue) -> float:
    """Return the number of keys that this request counts as in a batch, like `comparison.weight`."""
    return max(1, (len(request.key) + len(request.value or b"")) / KEY_BYTES)


def _digest(value: bytes) -> bytes:
    return blake2b(value, digest_size=16).digest()
