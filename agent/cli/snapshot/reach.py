"""Finds the periods in which every point in time can be replayed. It reads headers only, so it notices no damage."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime

from agent.archive.search import archive_end, chunk_with, last_chunk, series_ends
from agent.interfaces import ChunkStore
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
    for generation in sorted(store.generations(), reverse=True):
        bases = [each for each in usable if each.name.generation == generation]
        end = archive_end(store, generation) if bases else None
        if end is not None and end.header is not None:
            oldest = _oldest_chunk(store, end.header)
            found = (_period(store, last, oldest, bases) for last in series_ends(store, end.header))
            yield from filter(None, found)


def has_no_chunk_between(store: ChunkStore, generation: GenerationNumber, since: datetime, until: datetime) -> bool:
    """Return whether that is certain. A chunk that is damaged, lost or archived by S3 may be of any time in its gap."""
    end = archive_end(store, generation)
    if end is None or end.header is None:
        return end is None
    last = last_chunk(store, end.header, lambda each: each.at <= until)
    if last is not None and last.at > since:
        return False
    following = _oldest_chunk(store, end.header) if last is None else last.number + 1
    return following > end.newest.number or isinstance(store.header(generation, following), ChunkHeader)


def _oldest_chunk(store: ChunkStore, end: ChunkHeader) -> int:
    """Return the lowest number that has not expired, by bisection: a day has up to 86,400 chunks."""
    return bisect_left(range(end.number), True, lo=1, key=lambda up_to: any(store.listed(end.generation, up_to, 1)))


def _period(store: ChunkStore, last: ChunkHeader, oldest: int, bases: Sequence[Manifest]) -> Period | None:
    first = store.header(last.generation, max(oldest, last.series.first_chunk))
    lowest = first.first_index if isinstance(first, ChunkHeader) else last.first_index
    fitting = (each for each in bases if last.series.continues(each) and lowest <= each.raft_index <= last.end.index)
    base = min(fitting, key=lambda each: each.raft_index, default=None)
    if base is None:
        return None
    with_base = store.header(last.generation, chunk_with(store, last, base.raft_index))
    since = max(base.name.taken_at, (with_base if isinstance(with_base, ChunkHeader) else last).at)
    revision = base.name.revision
    return Period(last.generation, since, max(since, last.at), revision, max(revision, last.revision))
