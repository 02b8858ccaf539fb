"""Checks that the bucket still has the chunks that a recovery would replay on the newest snapshot.

A shipper only appends, so nothing else shows that an operator or a lifecycle rule has deleted its chunks. The check
reads one header and a listing. It therefore notices a deleted chunk, but not a damaged one.
"""

from __future__ import annotations

from itertools import islice

from agent.archive.search import chunk_with
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ChunkHeader, Continuation
from agent.model.bucket.snapshot import Manifest

PAGE = 1000
"""The most keys in one page of S3's listing."""

MOST_LISTED = 4 * PAGE
"""The most chunks that a check lists: those of about an hour. The limit exists because a check delays the next chunk.

If more chunks follow the snapshot, a hole between the first chunk and the newest 4,000 goes unnoticed.
"""


def continuation(store: ChunkStore, base: Manifest, end: ChunkHeader, last: Continuation | None) -> Continuation:
    """Check that no chunk is missing between the snapshot `base` and the chunk `end`, and return the result.

    The series of `end` must continue the snapshot, and reach beyond it. `last` is the result of the previous check.
    """
    # Find the chunk with the first entry that the snapshot lacks. The previous check may have found it already.
    next_index = base.raft_index + 1
    if last is not None and last.is_whole and last.snapshot == base.name and last.first_chunk <= end.number:
        first = last.first_chunk
    else:
        first = chunk_with(store, end, next_index)

    header = store.header(end.generation, first)
    has_start = isinstance(header, ChunkHeader) and header.series == end.series and header.first_index <= next_index
    is_whole = has_start and _are_listed(store, end, end.number - first + 1)
    return Continuation(base.name, first, is_whole)


def _are_listed(store: ChunkStore, end: ChunkHeader, count: int) -> bool:
    """Return whether the bucket lists each of the last `count` chunks up to `end`."""
    count = min(count, MOST_LISTED)
    listed = islice(store.listed(end.generation, end.number, min(count, PAGE)), count)  # newest first
    return [chunk.number for chunk in listed] == list(range(end.number, end.number - count, -1))
