"""Finds chunks in the archive by their headers, with few requests. Missing and damaged chunks are skipped.

In a versioned bucket each expired chunk leaves a delete marker, and a listing that passes the oldest chunk crosses all
of them: up to 31 million a year. So a search starts at the newest end, reads headers by number, and lists only at a
gap. It must list there, because nothing else tells a gap from the archive's start.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice, takewhile, tee

from agent.interfaces import ChunkStore
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.catalogue import newest_first
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, SnapshotName
from agent.model.etcd.members import Damaged
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason

MAX_SKIPPED = 8
"""The most chunks that `archive_end` reads. It bounds a round if the whole archive is unreadable."""

SEARCH_PAGE = 100

Fits = Callable[[ChunkHeader], bool]
Search = Callable[[ChunkStore, GenerationNumber, int], ChunkHeader | None]


def archive_end(store: ChunkStore, generation: GenerationNumber) -> ArchiveEnd | None:
    """Return what the newest few chunks show of the archive's end. None if there is no chunk."""
    newest = None
    has_archived = False
    for chunk in islice(store.listed(generation, page_size=1), MAX_SKIPPED):
        newest = newest or chunk
        found = store.header(generation, chunk.number)
        if isinstance(found, ChunkHeader):
            return ArchiveEnd(newest, found, has_archived)
        has_archived |= isinstance(found, Archived)
    return None if newest is None else ArchiveEnd(newest, None, has_archived)


def last_intact(store: ChunkStore, generation: GenerationNumber, number: int) -> ChunkHeader | None:
    """Return the last intact chunk up to this number. Raise Refused if that one needs an S3 restore."""
    found = next((each for _, each in _headers(store, generation, number) if not isinstance(each, Damaged)), None)
    if isinstance(found, Archived):
        raise needs_restore(found)
    return found


def needs_restore(chunk: Archived) -> Refused:
    """Return the error for a chunk that is needed, and that S3 has archived."""
    todo = "it is restoring this one. For any others, run" if chunk.restoring else "to order their restore, run"
    why = f"S3 has archived chunks of the log archive, such as {chunk.key}: {todo} `{chunk.restore_folder_command}`"
    return Refused(why, UnknownReason.OURS)


def _last_readable(store: ChunkStore, generation: GenerationNumber, number: int) -> ChunkHeader | None:
    return next((each for _, each in _headers(store, generation, number) if isinstance(each, ChunkHeader)), None)


def _headers(
    store: ChunkStore, generation: GenerationNumber, number: int
) -> Iterator[tuple[int, ChunkHeader | Damaged | Archived]]:
    """Yield each chunk's number and what its header gives, from this number down. The first needs no listing."""
    if number:
        earlier = (chunk.number for chunk in store.listed(generation, number - 1, SEARCH_PAGE))
        found = ((each, store.header(generation, each)) for each in chain((number,), earlier))
        yield from ((each, header) for each, header in found if header is not None)


def descend(store: ChunkStore, end: ChunkHeader, fits: Fits) -> ChunkHeader:
    """Return a chunk that does not fit, right after one that fits or cannot be read. `end` does not fit.

    It takes doubling steps back from `end`, then bisects, and never lists.
    """
    low = 0
    high = end
    step = 1
    while high.number - low > 1:
        is_stepping = not low and step < end.number
        number = end.number - step if is_stepping else (low + high.number) // 2
        found = store.header(end.generation, number)
        if isinstance(found, ChunkHeader) and not fits(found):
            high = found
        elif isinstance(found, ChunkHeader) or not is_stepping:
            low = number
        step *= 2

    return high


def last_or_oldest(store: ChunkStore, end: ChunkHeader, fits: Fits) -> ChunkHeader | int:
    """Return the last chunk up to `end` that fits, or else the oldest chunk's number.

    All chunks before one that fits must fit, too.
    """
    while not fits(end):
        oldest = descend(store, end, fits).number
        for number, found in _headers(store, end.generation, oldest - 1):
            if isinstance(found, ChunkHeader):
                end = found
                break
            oldest = number
        else:
            return oldest
    return end


def last_chunk(store: ChunkStore, end: ChunkHeader, fits: Fits) -> ChunkHeader | None:
    """Return the last chunk up to `end` that fits. All chunks before one that fits must fit, too."""
    found = last_or_oldest(store, end, fits)
    return found if isinstance(found, ChunkHeader) else None


def chunk_with(store: ChunkStore, end: ChunkHeader, index: int) -> int:
    """Return the number of the chunk that has this entry, in the series of `end`. If it is lost, an earlier one."""
    series = end.series
    found = last_or_oldest(store, end, lambda each: each.number <= series.first_chunk or each.first_index <= index)
    return max(found.number if isinstance(found, ChunkHeader) else found, series.first_chunk)


def series_ends(store: ChunkStore, end: ChunkHeader, last: Search = _last_readable) -> Iterator[ChunkHeader]:
    """Yield `end`, then the last chunk of each earlier series."""
    header: ChunkHeader | None = end
    while header is not None:
        yield header
        header = last(store, end.generation, header.series.first_chunk - 1)


def reach_finder(
    store: ChunkStore, end: ChunkHeader, *, whole_past: bool = False
) -> Callable[[Manifest], ChunkHeader | None]:
    """Return a function that gives the last chunk of the newest series that continues a snapshot.

    Each earlier series is searched once, and only when a snapshot needs it. The search ends at the last rollback, and
    raises Refused at a chunk that needs an S3 restore. With `whole_past` it passes both.
    """
    ends = series_ends(store, end, _last_readable if whole_past else last_intact)
    ends = takewhile(lambda each: whole_past or each.series.rolled_back_at == end.series.rolled_back_at, ends)

    def find(base: Manifest) -> ChunkHeader | None:
        nonlocal ends
        ends, again = tee(ends)
        return next((header for header in again if header.series.continues(base)), None)

    return lambda base: find(base) if base.is_of_a_running_member else None


def valid_manifests(
    read: Callable[[SnapshotName], Manifest | None], names: Iterable[SnapshotName]
) -> Iterator[Manifest]:
    """Yield the manifests of these snapshots, except missing and invalid ones: no replay can start from those."""
    for name in names:
        try:
            found = read(name)
        except Unavailable as trouble:
            if trouble.unknown.why is not UnknownReason.MALFORMED:
                raise
        else:
            yield from () if found is None else (found,)


def newest_manifests(
    read: Callable[[SnapshotName], Manifest | None], listed: Iterable[ListedSnapshot], generation: GenerationNumber
) -> Iterator[Manifest]:
    """Yield the valid manifests of the generation's valid snapshots, newest first."""
    return valid_manifests(read, (snapshot.name for snapshot in newest_first(listed, generation)))
