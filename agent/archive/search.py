"""Finds chunks in the archive by their headers, with few requests. Missing and damaged chunks are skipped."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice

from agent.interfaces import ChunkStore
from agent.model.faults import Unavailable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason
from agent.model.log_archive import ArchiveEnd, ChunkHeader
from agent.model.snapshot import Manifest, SnapshotName

MAX_SKIPPED = 8
"""The most damaged chunks in a row that a search reads. It bounds a round if the whole archive is unreadable."""


def archive_end(store: ChunkStore, generation: GenerationNumber, up_to: int | None = None) -> ArchiveEnd | None:
    """Return the end of the archive, or of its chunks up to this number. None if there is no chunk."""
    listed = store.listed(generation, up_to, page_size=MAX_SKIPPED)
    newest = next(listed, None)
    if newest is None:
        return None
    headers = (store.header(generation, each.number) for each in islice(chain((newest,), listed), MAX_SKIPPED))
    return ArchiveEnd(newest, next((each for each in headers if isinstance(each, ChunkHeader)), None))


def _at_or_before(store: ChunkStore, generation: GenerationNumber, number: int) -> ChunkHeader | None:
    """Return the newest readable header up to this number, however many damaged chunks precede it."""
    found = store.header(generation, number) if number else None
    while number and not isinstance(found, ChunkHeader):
        end = archive_end(store, generation, number)
        if end is None:
            return None
        found = end.header
        number = max(0, end.newest.number - MAX_SKIPPED)
    return found if isinstance(found, ChunkHeader) else None


def last_chunk(store: ChunkStore, end: ChunkHeader, fits: Callable[[ChunkHeader], bool]) -> ChunkHeader | None:
    """Return the last chunk up to `end` that fits, by bisection. All chunks before one that fits must fit, too."""
    if fits(end):
        return end
    found, low, high = None, 1, end.number - 1
    while low <= high:
        middle = (low + high) // 2
        header = _at_or_before(store, end.generation, middle)
        if header is None or fits(header):
            found = header or found
            low = middle + 1
        else:
            high = header.number - 1
    return found


def chunk_with(store: ChunkStore, end: ChunkHeader, index: int) -> int:
    """Return the number of the chunk that has this entry, in the series of `end`. If it is lost, an earlier one."""
    series = end.series
    found = last_chunk(store, end, lambda each: each.number < series.first_chunk or each.first_index <= index)
    if found is not None:
        return max(found.number, series.first_chunk)
    oldest = min((each.number for each in store.listed(end.generation, end.number)), default=end.number)
    return max(oldest, series.first_chunk)


def series_ends(store: ChunkStore, end: ChunkHeader) -> Iterator[ChunkHeader]:
    """Yield `end`, then the last chunk of each earlier series."""
    header: ChunkHeader | None = end
    while header is not None:
        yield header
        header = _at_or_before(store, end.generation, header.series.first_chunk - 1)


def end_of_series_after(store: ChunkStore, end: ChunkHeader, manifest: Manifest) -> ChunkHeader | None:
    """Return the last chunk of the series that continues this snapshot. Series before a rollback do not count."""
    for each in series_ends(store, end):
        if each.series.rolled_back_at != end.series.rolled_back_at:
            break
        if each.series.continues(manifest):
            return each
    return None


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
