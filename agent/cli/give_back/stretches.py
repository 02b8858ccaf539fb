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
from agent.archive.search import archive_end, reach_finder
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ChunkHeader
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
        # Each generation has a log archive of its own. `last` is its newest chunk, or None if it has none.
        newest = archive_end(store, generation)
        bases = list(of_generation)
        last = None if newest is None else newest.header
        # `end_after` returns the last chunk of the series that continues a snapshot, or None. With `whole_past`, it
        # also finds a series from before a rollback, or one behind a chunk in a storage class such as Glacier.
        end_after = None if last is None else reach_finder(store, last, whole_past=True)
        ends = [None if end_after is None else end_after(base) for base in bases]

        # Two snapshots with the same end are in the same series, so the entries lead from one to the next.
        for position, (base, end) in enumerate(zip(bases, ends, strict=True)):
            following = position + 1
            is_joined = end is not None and following < len(bases) and ends[following] == end
            yield Stretch(base, end, joins_at=bases[following].raft_index if is_joined else None)
