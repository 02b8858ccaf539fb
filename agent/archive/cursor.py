"""Reads the entries of one series in order for a replay, and stops at the first entry that is missing."""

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
    """A position in the entries after `index`, up to the end of the chunk `end`.

    The current entry is the last one that was taken. At first it is the entry `index`, which the database has already.
    A header's own `end` is the position of its chunk's last entry, so `end.end.index` is the cursor's last index.
    """

    def __init__(self, store: ChunkStore, end: ChunkHeader, index: int) -> None:
        self.index = index  # of the current entry
        self.least_revision = 0  # etcd must have at least this revision once it has applied the current entry
        self.taken_bytes = 0  # of all entries taken, with `ENTRY_OVERHEAD_BYTES` for each
        self.stopped = ""  # why the cursor cannot reach `end`; "": no obstacle so far
        self._end = end
        self._chunks = store.chunks(end.generation, range(chunk_with(store, end, index), end.number + 1))
        self._chunk: Chunk | None = None

        if index <= end.end.index:  # a snapshot's database may be ahead of its manifest, and so of the archive
            self._load(index)

        # The header of the current entry's chunk. Unlike `chunk`, it does not move on in `has_more`.
        self.header = None if self.chunk is None else self.chunk.header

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
        """Yield up to `count` entries, ending with the one that reaches `most_bytes`.

        A caller may have moved `end.end` to the middle of its chunk, to stop early. That limit is not checked within a
        chunk, so `count` must not lead beyond it.
        """
        last = self.index + count
        limit = self.taken_bytes + most_bytes
        while self.index < last and self.taken_bytes < limit and self.has_more():
            assert self._chunk is not None
            header = self._chunk.header
            entries = self._chunk.entries
            self.header = header

            # Yield the chunk's entries from the one after the current entry, up to the entry `last`.
            for entry in entries[self.index + 1 - header.first_index : last + 1 - header.first_index]:
                self.index += 1
                self.taken_bytes += len(entry) + ENTRY_OVERHEAD_BYTES
                yield entry
                if self.taken_bytes >= limit:
                    break

            # A header's revision holds only after the chunk's last entry.
            if self.index == header.end.index:
                self.least_revision = header.revision

    def close(self) -> None:
        self._chunks.close()

    def _load(self, index: int) -> bool:
        """Advance to the first chunk that reaches this entry, and return whether no entry is skipped on the way.

        A damaged chunk alone ends nothing: the shipper that found it may have written its entries again.
        Raise Refused if the entry may be in a chunk that S3 has archived.
        """
        damage = ""  # the first fault on the way, which may explain a missing entry
        archived = None  # the last chunk on the way that S3 has archived
        while not self.stopped and (self._chunk is None or self._chunk.header.end.index < index):
            chunk = next(self._chunks, None)
            if isinstance(chunk, Damaged):
                damage = damage or chunk.why
            elif isinstance(chunk, Archived):
                archived = chunk
            elif chunk is not None and chunk.header.series != self._end.series:
                damage = damage or f"{chunk.header} belongs to another series"
            elif chunk is None or chunk.header.first_index > self.index + 1:
                # No chunk is left, or this one begins too late: the entry after the current one is in none.
                if archived is not None:
                    raise needs_restore(archived)
                self.stopped = f"entry {self.index + 1} is not in the archive: {damage or 'its chunk is missing'}"
            else:
                self._chunk = chunk

        return not self.stopped
