"""Reads the entries of one series in order, and stops at the first one that is missing."""

from __future__ import annotations

from collections.abc import Iterator

from agent.archive.search import chunk_with, needs_restore
from agent.interfaces import ChunkStore
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import Chunk, ChunkHeader
from agent.model.etcd.members import Damaged

ENTRY_OVERHEAD_BYTES = 200
"""The memory that etcd needs for an entry, apart from its content."""


class Cursor:
    """The entries after `index`, up to the end of the chunk `end`."""

    def __init__(self, store: ChunkStore, end: ChunkHeader, index: int) -> None:
        self.index = index  # of the last entry that was taken
        self.least_revision = 0  # after that entry
        self.taken_bytes = 0  # as `take` counts them
        self.stopped = ""  # why it cannot reach `end`
        self._end = end
        self._chunks = store.chunks(end.generation, range(chunk_with(store, end, index), end.number + 1))
        self._chunk: Chunk | None = None
        if index <= end.end.index:  # a snapshot's database may be ahead of its manifest, and so of the archive
            self._load(index)
        self.header = None if self.chunk is None else self.chunk.header  # of the chunk that has the current entry

    @property
    def chunk(self) -> Chunk | None:
        """The chunk that has the current entry. After `has_more`, the one that has the next."""
        return self._chunk

    @property
    def entry(self) -> bytes | None:
        """The current entry, or None if its chunk is lost."""
        chunk = self._chunk
        if chunk is None or not chunk.header.first_index <= self.index <= chunk.header.end.index:
            return None
        return chunk.entries[self.index - chunk.header.first_index]

    def has_more(self) -> bool:
        """Return whether there is a next entry. This may download the next chunk."""
        return self.index < self._end.end.index and self._load(self.index + 1)

    def take(self, count: int, most_bytes: int) -> Iterator[bytes]:
        """Yield up to `count` entries, ending with the one that reaches `most_bytes`."""
        last = self.index + count
        limit = self.taken_bytes + most_bytes
        while self.index < last and self.taken_bytes < limit and self.has_more():
            assert self._chunk is not None
            header = self._chunk.header
            entries = self._chunk.entries
            self.header = header
            for entry in entries[self.index + 1 - header.first_index : last + 1 - header.first_index]:
                self.index += 1
                self.taken_bytes += len(entry) + ENTRY_OVERHEAD_BYTES
                yield entry
                if self.taken_bytes >= limit:
                    break
            if self.index == header.end.index:
                self.least_revision = header.revision

    def close(self) -> None:
        self._chunks.close()

    def _load(self, index: int) -> bool:
        """Advance to the first chunk that reaches this entry, and return whether no entry is skipped on the way.

        A damaged chunk alone ends nothing: the shipper that found it may have written its entries again.
        Raise Refused if the entry may be in a chunk that S3 has archived.
        """
        damage = ""
        archived = None
        while not self.stopped and (self._chunk is None or self._chunk.header.end.index < index):
            found = next(self._chunks, None)
            if isinstance(found, Damaged):
                damage = damage or found.why
            elif isinstance(found, Archived):
                archived = found
            elif found is not None and found.header.series != self._end.series:
                damage = damage or f"{found.header} belongs to another series"
            elif found is None or found.header.first_index > self.index + 1:
                if archived is not None:
                    raise needs_restore(archived)
                self.stopped = f"entry {self.index + 1} is not in the archive: {damage or 'its chunk is missing'}"
            else:
                self._chunk = found

        return not self.stopped
