"""Checks that the bucket still has the chunks that a recovery would replay on the newest snapshot.

A shipper only appends, so it would not notice that an operator or a lifecycle rule has deleted its chunks. It therefore
runs this check periodically, and passes the result on to the rounds.

The check reads the header of the first chunk that a replay needs, and lists the chunks from there on. So it notices a
deleted chunk, but not a damaged one.
"""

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

    `end` is the newest chunk that was shipped. The caller ensures that its series continues the snapshot, and reaches
    beyond it. `last` is the result of the previous check, if there was one.
    """
    # Find the chunk with the first entry that the snapshot lacks. That search reads several headers, so reuse the
    # result of the previous check if that was of the same snapshot, and found nothing missing.
    next_index = base.raft_index + 1
    if last is not None and last.is_whole and last.snapshot == base.name and last.first_chunk <= end.number:
        first = last.first_chunk
    else:
        first = chunk_with(store, end, next_index)

    # If the chunk with that entry is lost, the search returns a number that is only near it. So check that the header
    # can be read, is of the same series, and begins early enough. A lost chunk after `first` shows in the listing.
    header = store.header(end.generation, first)
    has_entry = isinstance(header, ChunkHeader) and header.series == end.series and header.first_index <= next_index
    is_whole = has_entry and _are_listed(store, end, end.number - first + 1)
    return Continuation(base.name, first, is_whole)


def _are_listed(store: ChunkStore, end: ChunkHeader, count: int) -> bool:
    """Return whether the bucket lists each of the last `count` chunks up to `end`."""
    count = min(count, MOST_LISTED)
    listed = islice(store.listed(end.generation, end.number, min(count, PAGE)), count)  # newest first
    return [chunk.number for chunk in listed] == list(range(end.number, end.number - count, -1))
