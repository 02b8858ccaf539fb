"""Divides the cluster's past into stretches: each is a snapshot, and the archived entries up to the next snapshot.

`give-back` reads the raft entries stretch by stretch, to find when keys were written or deleted. A state within a
stretch can be replayed on that stretch's snapshot.

Say a series of chunks has the entries 90 to 500, and there are snapshots at the indexes 100 and 300. The first stretch
then has the entries 101 to 300, and `joins_at` is 300. The second has 301 to 500. Both have the same `end`.
"""

import sys
from collections.abc import Callable, Generator, Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass
from datetime import datetime
from itertools import takewhile
from typing import Protocol

from agent.archive.cursor import Cursor
from agent.archive.search import archive_end, chunk_with, last_chunk, needs_restore, series_ends, valid_manifests
from agent.cli.give_back.unsearched import Period
from agent.interfaces import ChunkStore
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import ArchiveMap, Chunk, ChunkHeader
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.faults import CallError
from agent.model.ids import GenerationNumber

PAGE = 16
"""So many neighbouring manifests are read together. Reading all would take longer with a longer retention."""


@dataclass(frozen=True, slots=True)
class Stretch:
    """A snapshot, and the part of the log archive that follows it."""

    base: Manifest  # the snapshot
    end: ChunkHeader | None = None  # the last chunk of the series that continues the snapshot; None: no series does
    joins_at: int | None = None  # the raft index of `following`, if the same series continues that snapshot too
    following: Manifest | None = None  # the generation's next snapshot

    def entries(
        self, store: ChunkStore, after: int = 0, revision: int = sys.maxsize
    ) -> Generator[tuple[int, bytes, ChunkHeader]]:
        """Yield the raft index, the bytes and the chunk of each of the stretch's entries after the index `after`.

        The entries end early if one is missing, or after the first chunk that is known to reach `revision`. That chunk
        is yielded whole, so the last entries may lie beyond `revision`.
        """
        first = max(after, self.base.raft_index)  # exclusive
        if self.end is not None and first < self._last_index:
            with closing(Cursor(store, self.end, first)) as cursor:
                for entry in cursor.take(count=self._last_index - first, most_bytes=sys.maxsize):
                    assert cursor.header is not None  # it is the header of the chunk that this entry came from
                    yield cursor.index, entry, cursor.header
                    # A header says only which revision etcd had reached after the chunk's last entry. So the revision
                    # may still lie ahead until that entry has been yielded.
                    if cursor.header.revision >= revision and cursor.index == cursor.header.end.index:
                        return

    def newest_first(self, store: ChunkStore, revision: int) -> Generator[tuple[ChunkHeader, list[tuple[int, bytes]]]]:
        """Yield each chunk with the indexes and the bytes of its entries in this stretch, all newest first.

        It begins with a chunk that is known to reach `revision`, or else with the last. Unlike `entries`, it goes on
        beyond entries that are lost. Raise Refused if those may be in a chunk that S3 has archived.
        """
        end = self.end
        index = self._last_index  # of the next entry to yield
        if end is None or index <= self.base.raft_index:
            return

        newest = self._newest_chunk(store, end, revision)
        oldest = chunk_with(store, end, self.base.raft_index + 1)
        archived: Archived | None = None  # such a chunk since the last one that was read
        with closing(store.chunks(end.generation, range(newest, oldest - 1, -1))) as chunks:
            for chunk in chunks:
                if isinstance(chunk, Archived):
                    archived = chunk
                elif isinstance(chunk, Chunk) and chunk.header.series == end.series:
                    if archived is not None and chunk.header.end.index < index:
                        raise needs_restore(archived)
                    archived = None

                    # Chunks overlap if a shipper has repeated the entries of one that it could not read.
                    numbered = enumerate(chunk.entries, start=chunk.header.first_index)
                    entries = [(at, entry) for at, entry in numbered if self.base.raft_index < at <= index]
                    index = min(index, chunk.header.first_index - 1)
                    yield chunk.header, entries[::-1]

        if archived is not None and index > self.base.raft_index:
            raise needs_restore(archived)

    def _newest_chunk(self, store: ChunkStore, end: ChunkHeader, revision: int) -> int:
        """Return the number of a chunk after which the stretch has no entry that leads to `revision`."""
        newest = chunk_with(store, end, self._last_index)
        if self.following is not None and self.following.name.revision <= revision:
            return newest

        def is_earlier(chunk: ChunkHeader) -> bool:
            return chunk.number < end.series.first_chunk or chunk.revision < revision

        earlier = last_chunk(store, end, is_earlier)
        return newest if earlier is None else min(newest, earlier.number + 1)

    @property
    def _last_index(self) -> int:
        """The index of the stretch's last entry, whether or not its chunk can be read."""
        return 0 if self.end is None else min(self.end.end.index, self.joins_at or sys.maxsize)

    def has_gap(self, reached: int | None) -> bool:
        """Return whether entries may be missing between those that were read and the next snapshot.

        `reached` is the last index that was read, or None if no entry was. A generation's last stretch always counts as
        having a gap, because no snapshot shows where its entries should end.
        """
        return self.joins_at is None or max(reached or 0, self.base.raft_index) < self.joins_at


class Manifests(Protocol):
    """Reads snapshots' manifests, and remembers them."""

    def manifest(self, name: SnapshotName) -> Manifest | None: ...

    def readable_manifests(self, names: Sequence[SnapshotName]) -> list[Manifest]: ...


class Stretches:
    """The stretches of some snapshots, each by its *position* among them. One is read only when it is needed."""

    def __init__(
        self, store: ChunkStore, manifests: Manifests, names: Iterable[SnapshotName], warn: Callable[[str], None]
    ) -> None:
        self.names = sorted(names)  # oldest first
        self._store = store
        self._manifests = manifests
        self._warn = warn
        self.unread: dict[GenerationNumber, CallError] = {}  # why a generation's log archive could not be read
        self._pages_read: set[int] = set()
        self._archives: dict[GenerationNumber, ArchiveMap] = {}  # each generation has a log archive of its own

    def at(self, position: int) -> Stretch | None:
        """Return the stretch, or None if its snapshot has no valid manifest. The stretch before it then goes on."""
        base = self.manifest(position)
        if base is None:
            return None

        generation = base.name.generation
        later = takewhile(lambda at: self.names[at].generation == generation, range(position + 1, len(self.names)))
        # Snapshots of one revision are sorted by a clock, which may be wrong. An earlier one shows none of the entries.
        valid = filter(None, map(self.manifest, later))
        following = next((each for each in valid if each.raft_index >= base.raft_index), None)
        try:
            archive = self._archive(generation)
            joins_at = following.raft_index if following is not None and archive.joins(base, following) else None
            return Stretch(base, archive.end_from(base), joins_at, following)
        except CallError as trouble:
            # Without the log archive, the snapshots can still be searched. Each is then a stretch without entries.
            self._warn(f"warning: the log archive may have a newer state, but cannot be read: {trouble}")
            self._archives[generation] = ArchiveMap(())
            self.unread[generation] = trouble
            return Stretch(base, following=following)

    def manifest(self, position: int) -> Manifest | None:
        """Return the snapshot's manifest, or None if it is missing or invalid."""
        page = position // PAGE
        if page not in self._pages_read:
            self._pages_read.add(page)
            self._manifests.readable_manifests(self.names[page * PAGE : (page + 1) * PAGE])
        return next(valid_manifests(self._manifests.manifest, [self.names[position]]), None)

    def _archive(self, generation: GenerationNumber) -> ArchiveMap:
        if generation not in self._archives:
            newest = archive_end(self._store, generation)
            self._archives[generation] = ArchiveMap(series_ends(self._store, None if newest is None else newest.header))
        return self._archives[generation]

    def covering(self, position: int) -> int | None:
        """Return the position of the stretch that has this snapshot's time: its own, unless it has none."""
        return next((at for at in range(position, -1, -1) if self.manifest(at) is not None), None)

    def ends_at(self, position: int) -> datetime | None:
        """Return the time of the next snapshot, or None for the newest stretch."""
        return self.names[position + 1].taken_at if position + 1 < len(self.names) else None

    def within(self, period: Period) -> range:
        """Return the positions from the first stretch that overlaps the period to the last that does.

        So a period that has the times of two snapshots includes all that lies between them, whatever the clocks were.
        """
        spans = (Period.around([name.taken_at, self.ends_at(at)]) for at, name in enumerate(self.names))
        overlapping = [at for at, span in enumerate(spans) if span.overlaps(period)]
        # Only the oldest snapshot's own history can show a period that lies before all of them.
        overlapping = overlapping or [0]
        return range(self.covering(overlapping[0]) or 0, overlapping[-1] + 1) if self.names else range(0)
