"""Finds a rollback that the archive's last entry hides.

A shipper continues the archive only if the local raft log has the archive's last entry. Each request has a unique ID,
so that one entry usually identifies a history. But a new leader's first entry is empty, and disks that were rolled back
can elect a leader in the same term at the same index. Only the entries before that one then show the rollback.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice

from agent.interfaces import ChunkStore, RaftLog
from agent.model.bucket.log_archive import Chunk, ChunkHeader, CommittedEntries
from agent.model.etcd.members import LogEnd

MOST_COMPARED = 8
"""The most entries to compare. Each comparison reads a segment of the raft log, and delays the next chunk."""


def diverges_before(last: ChunkHeader, store: ChunkStore, raft_log: RaftLog, applied: LogEnd) -> bool:
    """Return whether the raft log is known to differ from the archive, although it has the archive's last entry."""
    if not _is_empty(last.digest, last.end):
        return False

    # Go back until an entry differs, or until an equal entry with content shows that the histories are the same.
    for index, archived in islice(_entries_before(last, store), MOST_COMPARED):
        local = raft_log.read(index, applied, 0)  # a limit of 0 bytes gives only this entry
        if not isinstance(local, CommittedEntries):
            return False

        digest = raft_log.archived_digest(local.entries[0])
        if digest != raft_log.archived_digest(archived):
            return True
        if not _is_empty(digest, local.end):
            return False

    return False


def _is_empty(digest: int, entry: LogEnd) -> bool:
    """Return whether the entry has no content.

    A digest is a CRC of the content, with the entry's term as its start value. Without content, it is still the term.
    """
    return digest == entry.term


def _entries_before(last: ChunkHeader, store: ChunkStore) -> Iterator[tuple[int, bytes]]:
    """Yield the series' entries before the last with their indexes, newest first, as far as they can be read."""
    for number in range(last.number, last.series.first_chunk - 1, -1):
        (chunk,) = store.chunks(last.generation, range(number, number + 1))
        if not isinstance(chunk, Chunk):
            return
        indexed = list(enumerate(chunk.entries, chunk.header.first_index))
        yield from ((index, entry) for index, entry in reversed(indexed) if index < last.end.index)
