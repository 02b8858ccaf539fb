"""Divides the cluster's past into stretches: each is a snapshot, and the archived entries up to the next snapshot.

`give-back` reads the raft entries stretch by stretch, to find when keys were written or deleted. A state within a
stretch can be replayed on that stretch's snapshot.

Say a series of chunks has the entries 90 to 500, and there are snapshots at the indexes 100 and 300. The first stretch
then has the entries 101 to 300, and `joins_at` is 300. The second has 301 to 500. Both have the same `end`.
"""

import sys
from collections.abc import Generator, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass
from itertools import groupby

from agent.archive.cursor import Cursor
from agent.archive.search import archive_end, series_ends
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ArchiveMap, ChunkHeader
from agent.model.bucket.snapshot import Manifest


@dataclass(frozen=True, slots=True)
class Stretch:
    """A snapshot, and the part of the log archive that follows it."""

    base: Manifest  # the snapshot
    end: ChunkHeader | None = None  # the last chunk of the series that continues the snapshot; None: no series does
    joins_at: int | None = None  # the next snapshot's raft index, if the same series continues that snapshot too

    def entries(
        self, store: ChunkStore, after: int = 0, revision: int = sys.maxsize
    ) -> Generator[tuple[int, bytes, ChunkHeader]]:
        """Yield the raft index, the bytes and the chunk of each of the stretch's entries after the index `after`.

        The entries end early if one is missing, or after the first chunk that is known to reach `revision`. That chunk
        is yielded whole, so the last entries may lie beyond `revision`.
        """
        if self.end is None:
            return

        # `first` is exclusive, and `last` inclusive. `self.end.end` is the last entry of the series' last chunk.
        first = max(after, self.base.raft_index)
        last = min(self.end.end.index, self.joins_at or sys.maxsize)
        if first < last:
            with closing(Cursor(store, self.end, first)) as cursor:
                for entry in cursor.take(count=last - first, most_bytes=sys.maxsize):
                    assert cursor.header is not None  # it is the header of the chunk that this entry came from
                    yield cursor.index, entry, cursor.header
                    # A header says only which revision etcd had reached after the chunk's last entry. So the revision
                    # may still lie ahead until that entry has been yielded.
                    if cursor.header.revision >= revision and cursor.index == cursor.header.end.index:
                        return

    def has_gap(self, reached: int | None) -> bool:
        """Return whether entries may be missing between those that were read and the next snapshot.

        `reached` is the last index that was read, or None if no entry was. A generation's last stretch always counts as
        having a gap, because no snapshot shows where its entries should end.
        """
        return self.joins_at is None or max(reached or 0, self.base.raft_index) < self.joins_at


def stretches(store: ChunkStore, snapshots: Sequence[Manifest]) -> Iterator[Stretch]:
    """Yield the stretch of each snapshot, in the same order. `snapshots` must be sorted, oldest first."""
    for generation, of_generation in groupby(snapshots, lambda manifest: manifest.name.generation):
        newest = archive_end(store, generation)  # each generation has a log archive of its own
        archive = ArchiveMap(series_ends(store, None if newest is None else newest.header))
        bases = list(of_generation)
        for base, following in zip(bases, [*bases[1:], None], strict=True):
            joins_at = following.raft_index if following is not None and archive.joins(base, following) else None
            yield Stretch(base, archive.end_from(base), joins_at)
