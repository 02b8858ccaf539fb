"""Divides the cluster's past into stretches: each is a snapshot, and the archived entries up to the next one."""

from __future__ import annotations

import sys
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import groupby, zip_longest

from agent.archive.cursor import Cursor
from agent.archive.search import archive_end, reach_finder
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import Manifest


@dataclass(frozen=True, slots=True)
class Stretch:
    base: Manifest
    end: ChunkHeader | None = None  # the last chunk of the series that continues the snapshot; None: there is none
    joins_at: int | None = None  # the index of the next snapshot, if the same series continues that one

    def entries(
        self, store: ChunkStore, after: int = 0, revision: int = sys.maxsize
    ) -> Generator[tuple[int, bytes, ChunkHeader], None, None]:
        """Yield each entry after this index, with its index and its chunk.

        A missing entry ends them, and so does the end of the first chunk that is known to reach the revision.
        """
        first = max(after, self.base.raft_index)
        last = 0 if self.end is None else min(self.end.end.index, self.joins_at or sys.maxsize)
        if self.end is not None and first < last:
            with closing(Cursor(store, self.end, first)) as cursor:
                for entry in cursor.take(last - first, sys.maxsize):
                    assert cursor.header is not None
                    yield cursor.index, entry, cursor.header
                    if cursor.header.revision >= revision and cursor.index == cursor.header.end.index:
                        return

    def has_gap(self, reached: int | None) -> bool:
        """Return whether entries may be missing between this one, the last that was read, and the next snapshot."""
        return self.joins_at is None or max(reached or 0, self.base.raft_index) < self.joins_at


def stretches(store: ChunkStore, snapshots: Sequence[Manifest]) -> Iterator[Stretch]:
    """Yield the stretch of each snapshot. Both are oldest first."""
    for generation, same in groupby(snapshots, lambda each: each.name.generation):
        newest = archive_end(store, generation)
        bases = list(same)
        last = None if newest is None else newest.header
        end_after = None if last is None else reach_finder(store, last, whole_past=True)
        continued = [(base, None if end_after is None else end_after(base)) for base in bases]
        for (base, end), (later, its_end) in zip_longest(continued, continued[1:], fillvalue=(bases[0], None)):
            yield Stretch(base, end, later.raft_index if end is not None and end == its_end else None)
