"""Finds a later state than the source of `give-back` that has values which the source and the cluster lack.

A key counts if the command would write it from that state. Keys with a lease count only if the operator has asked for
them: clients write them all the time.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from hashlib import blake2b
from itertools import chain
from typing import TypeVar

from agent.cli.give_back.comparison import KEY_BYTES, batches
from agent.cli.give_back.key_client import MOST_OPERATIONS
from agent.cli.keys.diff import Difference, Kind
from agent.cli.shared import scratch
from agent.etcd.files.key_requests import KeyRequest
from agent.etcd.key_value import KeyValue

P = TypeVar("P")

TABLES = """
CREATE TABLE cluster (key PRIMARY KEY, digest);
CREATE TABLE source (key PRIMARY KEY, digest);
CREATE TABLE state (key PRIMARY KEY, counts, ended)"""
"""`ended` is the revision that a conditional deletion expected. Whether or not it took effect, that version is gone."""
IN_RANGE = "WHERE key >= :key AND key < :end"
NO_END = b"\xff" * 64
SHOWN = 5


class Newer:
    """Methods raise a CallError if etcd or a temporary file fails."""

    def __init__(
        self, get: Callable[[Sequence[bytes]], Sequence[KeyValue | None]], *, overwrite: bool, with_leases: bool = False
    ) -> None:
        self._get = get
        self.overwrite = overwrite
        self._skips_leased = not with_leases
        with scratch.refusing():
            self._tables = scratch.temporary_tables()
            self._tables.executescript(TABLES)

    def close(self) -> None:
        self._tables.close()

    def fullest(self, source: Iterable[KeyValue], later: Iterable[tuple[P, KeyRequest]]) -> P | None:
        """Return the place of the new value after which most keys count; of several, the last. None: there is none.

        So it is the last such write before a large deletion, whatever clients wrote and deleted afterwards.
        """
        later = iter(later)
        first = next(later, None)
        if first is None:
            return None

        start = ((None, KeyRequest(each.key, each.value, is_leased=bool(each.lease))) for each in source)
        requests: Iterable[tuple[P | None, KeyRequest]] = chain(start, [first], later)
        best = None
        most = 0
        count = 0
        with scratch.refusing():
            for batch in batches(requests, lambda each: _weight(each[1]), MOST_OPERATIONS):
                self._read_cluster({each.key for _, each in batch if self._may_count(each)})
                for place, request in batch:
                    change, is_new = self._apply(request, is_source=place is None)
                    count += change
                    if is_new and count >= most:
                        best, most = place, count

        return best

    def compare(self, differences: Iterable[Difference]) -> tuple[Counter[Kind], list[bytes]]:
        """Return how many keys that count the later state adds, changes and lacks, and a few of the former."""
        counts = Counter[Kind]()
        shown = list[bytes]()
        with scratch.refusing():
            for difference in differences:
                pair = difference.after or difference.before
                if (
                    pair is None
                    or (pair.lease and self._skips_leased)
                    or difference.kind not in (Kind.ADDED, Kind.CHANGED, Kind.DELETED)
                ):
                    continue
                self._read_cluster({difference.key})
                if self._counts(difference.key, _digest(pair.value)):
                    counts[difference.kind] += 1
                    shown += [difference.key] * (difference.after is not None and len(shown) < SHOWN)

        return counts, shown

    def _apply(self, request: KeyRequest, *, is_source: bool) -> tuple[int, bool]:
        """Return by how much the number of keys that count changes, and whether a new value counts."""
        key = request.key
        execute = self._tables.execute
        span = {"key": key, "end": {b"": key + b"\0", b"\0": NO_END}.get(request.end, request.end)}
        ended, before = execute(f"SELECT max(ended), total(counts) FROM state {IN_RANGE}", span).fetchone()  # noqa: S608
        if request.value is None:
            change = (
                "UPDATE state SET counts = 0, ended = max(ended, :ended)"
                if request.is_conditional
                else "DELETE FROM state"
            )
            execute(f"{change} {IN_RANGE}", {**span, "ended": request.expects})
            return -int(before), False
        if request.needs_key and (ended is None or 0 < request.expects <= ended):
            return 0, False

        digest = _digest(request.value)
        counts = self._may_count(request) and self._counts(key, digest)
        execute("REPLACE INTO state VALUES (?, ?, 0)", (key, counts))
        if is_source:
            execute("INSERT INTO source VALUES (?, ?)", (key, digest))

        is_old = execute("SELECT 1 FROM source WHERE key = ? AND digest = ?", (key, digest)).fetchone()
        return counts - int(before), counts and not is_old

    def _may_count(self, request: KeyRequest) -> bool:
        return request.value is not None and not (request.is_leased and self._skips_leased)

    def _counts(self, key: bytes, digest: bytes) -> bool:
        (current,) = self._tables.execute("SELECT digest FROM cluster WHERE key = ?", (key,)).fetchone()
        return current is None or (self.overwrite and current != digest)

    def _read_cluster(self, keys: set[bytes]) -> None:
        unread = [
            key for key in keys if not self._tables.execute("SELECT 1 FROM cluster WHERE key = ?", (key,)).fetchone()
        ]
        digests = (each and _digest(each.value) for each in (self._get(unread) if unread else ()))
        self._tables.executemany("INSERT INTO cluster VALUES (?, ?)", zip(unread, digests, strict=True))


def _weight(request: KeyRequest) -> float:
    return max(1, (len(request.key) + len(request.value or b"")) / KEY_BYTES)


def _digest(value: bytes) -> bytes:
    return blake2b(value, digest_size=16).digest()
