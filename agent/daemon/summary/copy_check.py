"""Measures how far the bucket copy in another region lags: what would a restore from it lack?

The instance role has no rights on the copy. But S3 notes on each object of this bucket whether it has arrived there.

A restore takes the newest snapshot whose data and manifest have arrived, and then the chunks after it, up to the first
chunk that has not arrived. Objects arrive in any order, so a later chunk says nothing about an earlier one. S3 must be
asked about each chunk, but no longer once it has arrived. Until a snapshot of the newest generation has arrived, that
generation's start takes its place, which needs the record and the source snapshot.

`measure` finds three things:

- The *lag* is the age of the oldest write that such a restore would lack.
- A *gap* is a needed object that will never arrive by itself, because its replication has failed or no rule took it.
- The copy is *whole* if it has no lag, and every needed object has arrived. Besides the restore's chunks, the needed
  objects are all valid snapshots, the newest record, and the newest published settings.
"""

from collections.abc import Iterable, Sequence
from contextlib import suppress
from datetime import datetime, timedelta
from math import ceil
from typing import NamedTuple

from agent.archive.search import archive_end, chunk_with, map_for_recovery
from agent.bucket.chunk_store import chunk_key
from agent.bucket.client import record_key
from agent.interfaces import Bucket, ChunkStore, Replication
from agent.model.aws.replication import Arrival, SourceObject
from agent.model.bucket.catalogue import newest_first, start_of
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ChunkHeader, Series
from agent.model.bucket.snapshot import IMPORTED_GENERATION, ListedSnapshot, Manifest, SnapshotName
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.summary.values import Copy, CopyGap

MOST_ASKED = 2000
"""The most objects that one check asks about. The check then fails, and the next goes on with what it has cached."""
DENIED_FOR = timedelta(hours=1)
"""After the role was denied a read of the replication rule, the check does not try again for this long."""

ARRIVED = SourceObject(Arrival.ARRIVED, 0)
"""Stands for every object that has arrived, because its age no longer matters. So it can be compared with `is`."""


class _ArrivedChunks(NamedTuple):
    """Consecutive chunks of one series that have all arrived."""

    generation: GenerationNumber
    series: Series
    numbers: range


class _FirstNeeded(NamedTuple):
    """The first chunk of a series that a replay on a snapshot needs."""

    snapshot: SnapshotName
    series: Series
    number: int


class CopyCheck:
    """One agent's checks of the copy, one at a time. They raise `Unavailable` or `Refused`.

    Asking S3 about an object takes one request. An object that has arrived stays so, which makes that answer cacheable.
    """

    def __init__(
        self, replication: Replication, bucket: Bucket, chunks: ChunkStore | None, archive_interval: timedelta
    ) -> None:
        self._replication = replication
        self._bucket = bucket
        self._chunks = chunks
        self._archive_interval = archive_interval

        # What is known to have arrived, so that no later check asks again.
        self._arrived = set[str]()  # the keys of all objects other than chunks
        self._arrived_chunks: _ArrivedChunks | None = None

        # The present check. `measure` resets both.
        self._seen: dict[str, SourceObject | None] = {}  # the answers by key; None: the object has left the bucket
        self._asked = 0  # the number of requests

        # Other answers that save requests
        self._denied_at: datetime | None = None  # when the read of the replication rule was last refused
        self._manifests: dict[SnapshotName, Manifest] = {}
        self._first_needed: _FirstNeeded | None = None  # the result of the last search for one

    def is_replicated(self, newest: SnapshotName | None, now: datetime) -> bool:
        """Return whether the bucket has a replication rule for this cluster.

        `newest` is the newest snapshot. Raise Unavailable if neither the rule nor that snapshot can tell.
        """
        if self._denied_at is None or abs(now - self._denied_at) >= DENIED_FOR:
            with suppress(Refused):
                return bool(self._replication.destinations())
            self._denied_at = now

        # Without the right to read the rule, the newest snapshot tells: S3 skips an object that no rule covers.
        if newest is None:
            raise Unavailable(UnknownReason.FAILED, "no snapshot of the newest generation is known")
        if newest.manifest_key in self._arrived:
            return True

        found = self._replication.state(newest.manifest_key)
        if found is None:
            raise Unavailable(UnknownReason.FAILED, f"{newest} has expired")
        if found.arrival is Arrival.ARRIVED:
            self._arrived.add(newest.manifest_key)

        return found.arrival is not Arrival.SKIPPED

    def measure(self, head: GenerationRecord, now: datetime) -> Copy:
        """Return how far the copy is behind the bucket, and a needed object that will not arrive by itself."""
        self._seen, self._asked = {}, 0

        # 1. The lag, from the snapshot that a restore would take (`base`): the newest that has arrived. An imported
        #    snapshot, or one of a later generation than the newest record's, is not taken as the base.
        valid = newest_first(self._bucket.snapshots())
        restorable = [
            snapshot for snapshot in valid if IMPORTED_GENERATION < snapshot.name.generation <= head.generation
        ]
        base = next((snapshot.name for snapshot in restorable if self._have_arrived(_keys(snapshot))), None)
        if base is None or base.generation < head.generation:
            base = self._arrived_start(head, valid) or base
        newest = restorable[0].name if restorable else None
        behind = None if base is None else self._behind(base, max(newest or base, base), head, now)

        # 2. Find the first gap, among the objects that step 1 has seen and all needed ones. `documents` are the record
        #    and the settings. The generator is lazy, so S3 is not asked about the objects after the first gap.
        needed = [*self._replication.documents(head), *(key for snapshot in valid for key in _keys(snapshot))]
        gaps = (self._gap(key) for key in (*self._seen, *needed))
        gap = next(filter(None, gaps), None)

        # 3. Forget the objects that have expired, or the caches would grow for ever.
        self._arrived &= {*self._seen, *needed}
        self._manifests = {
            snapshot.name: self._manifests[snapshot.name] for snapshot in restorable if snapshot.name in self._manifests
        }

        # Step 2 has put each needed object that has arrived into `_arrived`, unless it stopped at a gap.
        lag_seconds = None if behind is None else ceil(behind.total_seconds())
        is_whole = lag_seconds == 0 and self._arrived.issuperset(needed)
        return Copy(now, lag_seconds, is_empty=base is None, is_whole=is_whole, gap=gap)

    def _arrived_start(self, head: GenerationRecord, valid: Sequence[ListedSnapshot]) -> SnapshotName | None:
        """Return the name of the generation's start, if the copy can make it and the log archive continues it."""
        start = start_of(head, valid)
        if start is None or start.start is None:
            return None

        source = [key for snapshot in valid if snapshot.name == start.start.source for key in _keys(snapshot)]
        if not self._have_arrived([record_key(head.number), *source]):
            return None

        self._manifests.setdefault(start.name, start)  # no object has this name, so it must not be read
        last = self._series_after(start.name)
        has_first_chunk = last is not None and self._have_arrived([chunk_key(head.generation, 1)])
        return start.name if has_first_chunk else None

    def _behind(self, name: SnapshotName, newest: SnapshotName, head: GenerationRecord, now: datetime) -> timedelta:
        """Return the age of the oldest write that a restore from snapshot `name` lacks, or 0 if it lacks none.

        `name` is the newest snapshot that has arrived, and `newest` the newest snapshot in this bucket.
        """
        last = self._series_after(name)  # the last chunk in this bucket that a replay on `name` reaches, if any
        until = name.taken_at  # the copy has every write up to this time

        # 1. The chunks after the snapshot. A restore ends at the first one that has not arrived.
        if last is not None:
            lacking_key = self._first_lacking(self._numbers(name, last), last)
            if lacking_key is not None:
                lacking = self._seen[lacking_key]
                if lacking is None:
                    return _at_least_a_second(now - until)  # it has left the bucket, so its time is unknown
                # The chunk's oldest write had waited up to one interval for the upload, so it is that much older.
                return _at_least_a_second(timedelta(seconds=lacking.age_seconds) + self._archive_interval)
            until = max(until, last.at)

        # 2. If no snapshot of the newest generation has arrived, the copy lacks all writes since that generation began.
        #    If this bucket has a newer snapshot than `name`, the copy may also lack what followed `until` in the older
        #    generation. The lag then counts from the earlier of the two times.
        if name.generation < head.generation:
            return _at_least_a_second(now - min(head.created_at, until if newest > name else head.created_at))

        # 3. The copy has the snapshot and all chunks that continue it. It lacks writes only if the bucket has a newer
        #    snapshot that those chunks do not reach.
        has_all = newest == name or (last is not None and self._manifest(newest).raft_index <= last.end.index)
        return timedelta(0) if has_all else _at_least_a_second(now - until)

    def _first_lacking(self, numbers: range, last: ChunkHeader) -> str | None:
        """Return the key of the first of these chunks that has not arrived, or None. `last` names their series.

        That chunk's state is put into `_seen`. Chunks that have arrived are many, so they are kept only as a range.
        """
        # Skip the chunks that an earlier check has found arrived, if they are of this series and include the first one.
        start = numbers.start
        known = self._arrived_chunks
        if known is not None and (known.generation, known.series) == (last.generation, last.series):
            start = known.numbers.stop if start in known.numbers else start

        for number in range(start, numbers.stop):
            key = chunk_key(last.generation, number)
            if (found := self._ask(key)) is not ARRIVED:
                self._seen[key] = found
                return key
            self._arrived_chunks = _ArrivedChunks(last.generation, last.series, range(numbers.start, number + 1))
        return None

    def _series_after(self, name: SnapshotName) -> ChunkHeader | None:
        """Return the last chunk of the series that continues the snapshot.

        Return None if the log archive is off, or has no entries that continue the snapshot.
        """
        end = None if self._chunks is None else archive_end(self._chunks, name.generation)
        if self._chunks is None or end is None:
            return None
        if end.header is None:
            raise Unavailable(UnknownReason.MALFORMED, "the newest chunks of the log archive cannot be read")

        return map_for_recovery(self._chunks, end.header).end_beyond(self._manifest(name))

    def _numbers(self, name: SnapshotName, last: ChunkHeader) -> range:
        """Return the numbers of the chunks that a replay on this snapshot needs, up to `last`."""
        assert self._chunks is not None  # `last` was read from it
        # The search for the first chunk takes requests, so its result is reused for the same snapshot and series.
        needed = self._first_needed
        if needed is None or (needed.snapshot, needed.series) != (name, last.series):
            next_index = self._manifest(name).raft_index + 1
            first = chunk_with(self._chunks, last, next_index)
            header = self._chunks.header(last.generation, first)
            follows = isinstance(header, ChunkHeader) and header.first_index <= next_index

            # If the oldest stored chunk begins too late, the needed one before it has expired. Name that one all the
            # same, so that the caller finds it missing, and does not count the later chunks as restorable.
            needed = self._first_needed = _FirstNeeded(name, last.series, first if follows else first - 1)
        return range(needed.number, last.number + 1)

    def _manifest(self, name: SnapshotName) -> Manifest:
        """Return the snapshot's manifest, from the cache if possible. Raise Unavailable if it has left the bucket."""
        found = self._manifests.get(name) or self._bucket.manifest(name)
        if found is None:
            raise Unavailable(UnknownReason.FAILED, f"{name} has expired")
        self._manifests[name] = found
        return found

    def _have_arrived(self, keys: Iterable[str]) -> bool:
        return all(self._state(key) is ARRIVED for key in keys)

    def _gap(self, key: str) -> CopyGap | None:
        """Return a gap if this object will never arrive by itself: its replication has failed, or no rule took it."""
        found = self._state(key)
        is_stuck = found is not None and found.arrival in (Arrival.FAILED, Arrival.SKIPPED)
        return CopyGap(key, has_failed=found.arrival is Arrival.FAILED) if found and is_stuck else None

    def _state(self, key: str) -> SourceObject | None:
        """Return the object's state, from a cache if possible. Return None if the object has left the bucket."""
        if key in self._arrived:
            self._seen[key] = ARRIVED
        elif key not in self._seen:
            self._seen[key] = self._ask(key)
            if self._seen[key] is ARRIVED:
                self._arrived.add(key)
        return self._seen[key]

    def _ask(self, key: str) -> SourceObject | None:
        """Ask S3 about one object, and count the request against `MOST_ASKED`. None: the bucket lacks the object."""
        self._asked += 1
        if self._asked > MOST_ASKED:
            raise Unavailable(UnknownReason.FAILED, "more objects have arrived than one check asks about")
        found = self._replication.state(key)
        return ARRIVED if found is not None and found.arrival is Arrival.ARRIVED else found


def _keys(snapshot: ListedSnapshot) -> Sequence[str]:
    return snapshot.name.data_key, snapshot.name.manifest_key


def _at_least_a_second(length: timedelta) -> timedelta:
    """Return `length`, but at least 1 s. A lag of 0 means that nothing is lacking, and no wrong clock may cause it."""
    return max(length, timedelta(seconds=1))
