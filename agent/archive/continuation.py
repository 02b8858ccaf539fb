"""Checks that the bucket still has the chunks that a recovery would replay. It notices deletions, and no damage.

A shipper only appends, so nothing else shows that an operator or a lifecycle rule has deleted what it wrote.
"""

from __future__ import annotations

from itertools import islice

from agent.archive.search import chunk_with
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ChunkHeader, Continuation
from agent.model.bucket.snapshot import Manifest

PAGE = 1000
MOST_LISTED = 4 * PAGE
"""A check delays the next chunk. So of more chunks than an hour brings, it finds only the first and the newest ones."""


def continuation(store: ChunkStore, base: Manifest, end: ChunkHeader, last: Continuation | None) -> Continuation:
    """Check the chunks between the snapshot and `end`, which continues it and is later. `last` may save a search."""
    following = base.raft_index + 1
    is_known = last is not None and last.is_whole and last.snapshot == base.name and last.first_chunk <= end.number
    first = last.first_chunk if last is not None and is_known else chunk_with(store, end, following)
    header = store.header(end.generation, first)
    begins = isinstance(header, ChunkHeader) and header.series == end.series and header.first_index <= following
    return Continuation(base.name, first, begins and _are_listed(store, end, end.number - first + 1))


def _are_listed(store: ChunkStore, end: ChunkHeader, count: int) -> bool:
    """Return whether no number is missing among so many chunks up to `end`."""
    count = min(count, MOST_LISTED)
    listed = islice(store.listed(end.generation, end.number, min(count, PAGE)), count)
    return [chunk.number for chunk in listed] == list(range(end.number, end.number - count, -1))
