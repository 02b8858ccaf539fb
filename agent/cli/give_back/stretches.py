"""Divides the cluster's past into stretches: each is a snapshot, and the archived entries up to the next one."""

from __future__ import annotations

import sys
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import groupby

from agent.archive.cursor import Cursor
from agent.archive.search import archive_end, reach_finder
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import Manifest


@dataclass(frozen=True, slots=True)
class Stretch:
    """A snapshot, and the part of the log archive that follows it."""

    base: Manifest
    end: ChunkHeader | None = None  # the last chunk of the series that continues the snapshot; None: there is none
    joins_at: int | None = None  # the raft index of the next snapshot, if the same series continues that one

    def entries(
        self, store: ChunkStore, after: int = 0, revision: int = sys.maxsize
    ) -> Generator[tuple[int, bytes, ChunkHeader], None, None]:
        """Yield each of the stretch's entries after the index `after`, with its index and its chunk.

        They end early at a missing entry, or with the first chunk that is known to reach `revision`.
        """
        if self.end is None:
            return

        first = max(after, self.base.raft_index)
        last = min(self.end.end.index, self.joins_at or sys.maxsize)
        if first < last:
            with closing(Cursor(store, self.end, first)) as cursor:
                for entry in cursor.take(count=last - first, most_bytes=sys.maxsize):
                    assert cursor.header is not None
                    yield cursor.index, entry, cursor.header
                    # A header's revision holds only after its chunk's last entry.
                    if cursor.header.revision >= revision and cursor.index == cursor.header.end.index:
                        return

    def has_gap(self, reached: int | None) -> bool:
        """Return whether entries may be missing before the next snapshot. `reached` is the last index that was read."""
        return self.joins_at is None or max(reached or 0, self.base.raft_index) < self.joins_at


def stretches(store: ChunkStore, snapshots: Sequence[Manifest]) -> Iterator[Stretch]:
    """Yield the stretch of each snapshot. Both are oldest first."""
    for generation, of_generation in groupby(snapshots, lambda manifest: manifest.name.generation):
        newest = archive_end(store, generation)
        bases = list(of_generation)
        last = None if newest is None else newest.header
        # `whole_past` also finds the series from before a rollback, or behind a chunk in an archive storage class.
        end_after = None if last is None else reach_finder(store, last, whole_past=True)
        ends = [None if end_after is None else end_after(base) for base in bases]

        # Two snapshots with the same end are in the same series, so the entries lead from one to the next.
        for position, (base, end) in enumerate(zip(bases, ends, strict=True)):
            following = position + 1
            is_joined = end is not None and following < len(bases) and ends[following] == end
            yield Stretch(base, end, joins_at=bases[following].raft_index if is_joined else None)
