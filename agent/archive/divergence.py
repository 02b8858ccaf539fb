"""Detects a rollback that a comparison of the log archive's last entry alone would miss.

A shipper continues the archive only if the local raft log has the archive's last entry. Each request has a unique ID,
so an equal entry usually proves an equal history. But a new leader's first entry is empty, and then it proves nothing.

For example, the archive ends with a write at index 99, and the empty entry of term 5 at index 100. All disks are rolled
back, and the cluster commits another write at index 99. If it then elects a leader in term 5, its entry 100 equals the
archive's. Only entry 99 shows the rollback.
"""

from collections.abc import Iterator
from itertools import islice

from agent.interfaces import ChunkStore, RaftLog
from agent.model.bucket.log_archive import Chunk, ChunkHeader, CommittedEntries
from agent.model.etcd.members import LogEnd

MOST_COMPARED = 8
"""The most entries to compare. Each comparison reads a segment of the raft log, and delays the next chunk."""


def diverges_before(last: ChunkHeader, store: ChunkStore, raft_log: RaftLog, applied: LogEnd) -> bool:
    """Return whether the raft log is known to differ from the archive before the last entry of the chunk `last`.

    The caller has found that last entry equal in both. `applied` is an entry that the member has applied, at or after
    that one. The result is False if no difference is found among the few entries that can be compared. Only a proven
    difference counts, because after a rollback the archive continues none of the existing snapshots.
    """
    if not _is_empty(last.digest, last.end):
        return False

    # Go back until an entry differs, or until an equal entry with content shows that the histories are the same.
    for index, archived in islice(_entries_before(last, store), MOST_COMPARED):
        local = raft_log.read(index, applied, 0)  # a limit of 0 bytes gives only this entry
        if not isinstance(local, CommittedEntries):
            return False  # the raft log does not have this entry, as after etcd has purged it

        # The archive stores a login's entry without its request, so both entries are compared in that form.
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
