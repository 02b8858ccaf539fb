"""Finds the periods in which every point in time can be replayed. It reads headers only, so it notices no damage."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import takewhile

from agent.archive.search import archive_end, chunk_with, descend, last_or_oldest, series_ends
from agent.interfaces import ChunkStore
from agent.model.bucket.catalogue import leads_to
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import GenerationNumber


@dataclass(frozen=True, slots=True)
class Period:
    """A part of one series, from the oldest snapshot that it continues to its last chunk."""

    generation: GenerationNumber
    since: datetime
    until: datetime
    first_revision: int
    last_revision: int


def periods(store: ChunkStore, usable: Sequence[Manifest]) -> Iterator[Period]:
    """Yield the periods that start at one of these snapshots, newest first."""
    for generation in sorted({manifest.name.generation for manifest in usable}, reverse=True):
        bases = [manifest for manifest in usable if manifest.name.generation == generation]
        end = archive_end(store, generation)
        if end is not None and end.header is not None:
            yield from filter(None, (_period(store, last, bases) for last in series_ends(store, end.header)))


def has_no_chunk_between(store: ChunkStore, generation: GenerationNumber, since: datetime, until: datetime) -> bool:
    """Return whether that is certain. A chunk that is damaged, lost or archived by S3 may be of any time in its gap."""
    end = archive_end(store, generation)
    if end is None or end.header is None:
        return end is None
    last = last_or_oldest(store, end.header, lambda each: each.at <= until)
    if isinstance(last, ChunkHeader) and last.at > since:
        return False
    following = last.number + 1 if isinstance(last, ChunkHeader) else last
    return following > end.newest.number or isinstance(store.header(generation, following), ChunkHeader)


def _lowest_index(store: ChunkStore, last: ChunkHeader, wanted: int) -> int:
    """Return the lowest entry that the series still has, or any up to `wanted`. Only the former needs a listing."""
    first_chunk = last.series.first_chunk
    lowest = descend(store, last, lambda each: each.number < first_chunk or each.end.index < wanted)
    if lowest.first_index <= wanted or lowest.number == first_chunk:
        return lowest.first_index
    earlier = (chunk.number for chunk in store.listed(last.generation, lowest.number - 1))
    oldest = min(takewhile(lambda number: number >= first_chunk, earlier), default=lowest.number)
    first = store.header(last.generation, oldest)
    return (first if isinstance(first, ChunkHeader) else lowest).first_index


def _period(store: ChunkStore, last: ChunkHeader, bases: Sequence[Manifest]) -> Period | None:
    continued = [manifest for manifest in bases if leads_to(manifest, last)]
    if not continued:
        return None

    lowest = _lowest_index(store, last, min(manifest.raft_index for manifest in continued))
    kept = (manifest for manifest in continued if manifest.raft_index >= lowest)
    base = min(kept, key=lambda each: (each.raft_index, each.name), default=None)
    if base is None:
        return None

    with_base = store.header(last.generation, chunk_with(store, last, base.raft_index))
    since = max(base.name.taken_at, (with_base if isinstance(with_base, ChunkHeader) else last).at)
    revision = base.name.revision
    return Period(last.generation, since, max(since, last.at), revision, max(revision, last.revision))
