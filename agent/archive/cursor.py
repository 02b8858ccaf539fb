"""Reads the entries of one series of the log archive in order, for a replay. It stops at the first missing entry.

A replay (`stages.py`) sets a cursor at the last entry that its database has, and takes the following entries in
portions. The cursor hides where one chunk ends and the next begins. It also keeps what the replay needs afterwards: the
revision that etcd must have reached, and the reason why the entries ended early.
"""

from collections.abc import Callable, Iterator

from agent.archive.search import chunk_with, needs_restore
from agent.interfaces import ChunkStore
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import Chunk, ChunkHeader
from agent.model.etcd.members import Damaged, Missing

ENTRY_OVERHEAD_BYTES = 200
"""The memory that etcd needs for an entry, apart from its content."""


class Cursor:
    """A position in a series. It starts at the raft index `index`, and moves towards the end of the chunk `end`.

    The *current* entry is the last one that was taken. At first it is the entry `index`, which the database has
    already. The cursor's last entry is the one that the header `end` names as its chunk's last (`end.end.index`).
    """

    def __init__(
        self, store: ChunkStore, end: ChunkHeader, index: int, on_index: Callable[[int], None] = lambda _: None
    ) -> None:
        self._on_index = on_index  # is told the current entry's index after each portion of a chunk
        self.index = index  # of the current entry
        self.least_revision = 0  # etcd must have at least this revision once it has applied the current entry
        self.taken_bytes = 0  # the size of all entries taken, plus `ENTRY_OVERHEAD_BYTES` for each
        self.stopped = ""  # why the cursor cannot reach `end`; "": no obstacle so far
        self.lacks_a_chunk = False  # it has stopped at a missing chunk, and not at a damaged one
        self._end = end
        self._chunks = store.chunks(end.generation, range(chunk_with(store, end, index), end.number + 1))
        self._chunk: Chunk | None = None

        # Load the current entry's chunk, so that the replay can compare that entry with its database. There is no such
        # chunk if the database is beyond `end`: a snapshot's database may have more entries than its manifest says.
        if index <= end.end.index:
            self._load(index)

        # The replay's result is dated by this header: that of the chunk from which the last entry was taken. `has_more`
        # may move `chunk` on to the next chunk, but does not change `header`.
        self.header = None if self.chunk is None else self.chunk.header

    @property
    def chunk(self) -> Chunk | None:
        """The chunk that was loaded last, or None. After `has_more` has returned True, it has the next entry."""
        return self._chunk

    @property
    def entry(self) -> bytes | None:
        """The current entry. None if the loaded chunk lacks it: its own chunk is lost, or `has_more` has left it."""
        chunk = self._chunk
        if chunk is None or not chunk.header.first_index <= self.index <= chunk.header.end.index:
            return None
        return chunk.entries[self.index - chunk.header.first_index]

    def has_more(self) -> bool:
        """Return whether there is a next entry. This may download the next chunk."""
        return self.index < self._end.end.index and self._load(self.index + 1)

    def take(self, count: int, most_bytes: int) -> Iterator[bytes]:
        """Yield up to `count` next entries. Stop after the entry with which their size reaches `most_bytes`.

        `count` must not lead beyond the cursor's last entry, because that limit is not checked within a chunk. This
        matters for `Replayer.to_entry`, which sets the limit in the middle of a chunk.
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

            # A header states the revision after its chunk's last entry. It says nothing about the middle of the chunk.
            if self.index == header.end.index:
                self.least_revision = header.revision
            self._on_index(self.index)

    def close(self) -> None:
        self._chunks.close()

    def _load(self, index: int) -> bool:
        """Load chunks until one reaches the entry `index`. Return False, and set `stopped`, if the next entry is lost.

        The next entry is the one after the current entry. Only that must exist: the database has the current one.
        A damaged chunk is passed over, because the shipper that found it may have put its entries into later chunks.
        Raise Refused if the next entry may be in a chunk that S3 has archived, because it is then not lost for good.
        """
        damage: Damaged | None = None  # the first fault on the way, which may explain a missing entry
        archived = None  # the last chunk on the way that S3 has archived
        while not self.stopped and (self._chunk is None or self._chunk.header.end.index < index):
            chunk = next(self._chunks, None)
            if isinstance(chunk, Damaged):
                damage = damage or chunk
            elif isinstance(chunk, Archived):
                archived = chunk
            elif chunk is not None and chunk.header.series != self._end.series:
                damage = damage or Damaged(f"{chunk.header} belongs to another series")
            elif chunk is None or chunk.header.first_index > self.index + 1:
                # No chunk is left, or this one begins too late: the entry after the current one is in none.
                if archived is not None:
                    raise needs_restore(archived)
                damage = damage or Missing("its chunk is missing")
                self.stopped = f"entry {self.index + 1} is not in the archive: {damage.why}"
                self.lacks_a_chunk = isinstance(damage, Missing)
            else:
                self._chunk = chunk

        return not self.stopped
