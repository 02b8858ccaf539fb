"""Finds chunks in the archive by their headers, with few requests. Missing and damaged chunks are skipped."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import chain, islice

from agent.interfaces import ChunkStore
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader
from agent.model.bucket.snapshot import Manifest, SnapshotName
from agent.model.etcd.members import Damaged
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason

MAX_SKIPPED = 8
"""The most chunks that `archive_end` reads. It bounds a round if the whole archive is unreadable."""

SEARCH_PAGE = 100

Search = Callable[[ChunkStore, GenerationNumber, int], ChunkHeader | None]


def archive_end(store: ChunkStore, generation: GenerationNumber) -> ArchiveEnd | None:
    """Return what the newest few chunks show of the archive's end. None if there is no chunk."""
    listed = list(islice(store.listed(generation, page_size=MAX_SKIPPED), MAX_SKIPPED))
    has_archived = False
    for each in listed:
        found = store.header(generation, each.number)
        if isinstance(found, ChunkHeader):
            return ArchiveEnd(listed[0], found, has_archived)
        has_archived |= isinstance(found, Archived)
    return ArchiveEnd(listed[0], None, has_archived) if listed else None


def last_intact(store: ChunkStore, generation: GenerationNumber, number: int) -> ChunkHeader | None:
    """Return the last intact chunk up to this number. Raise Refused if that one needs an S3 restore."""
    found = next((each for each in _headers(store, generation, number) if not isinstance(each, Damaged)), None)
    if isinstance(found, Archived):
        raise needs_restore(found)
    return found


def needs_restore(chunk: Archived) -> Refused:
    """Return the error for a chunk that is needed, and that S3 has archived."""
    todo = "it is restoring this one. For any others, run" if chunk.restoring else "to order their restore, run"
    why = f"S3 has archived chunks of the log archive, such as {chunk.key}: {todo} `{chunk.restore_folder_command}`"
    return Refused(why, UnknownReason.OURS)


def _last_readable(store: ChunkStore, generation: GenerationNumber, number: int) -> ChunkHeader | None:
    return next((each for each in _headers(store, generation, number) if isinstance(each, ChunkHeader)), None)


def _headers(
    store: ChunkStore, generation: GenerationNumber, number: int
) -> Iterator[ChunkHeader | Damaged | Archived]:
    """Yield what each chunk's header gives, from this number down. The first needs no listing."""
    if number:
        earlier = (each.number for each in store.listed(generation, number - 1, SEARCH_PAGE))
        found = (store.header(generation, each) for each in chain((number,), earlier))
        yield from (each for each in found if each is not None)


def last_chunk(store: ChunkStore, end: ChunkHeader, fits: Callable[[ChunkHeader], bool]) -> ChunkHeader | None:
    """Return the last chunk up to `end` that fits, by bisection. All chunks before one that fits must fit, too."""
    if fits(end):
        return end
    found, low, high = None, 1, end.number - 1
    while low <= high:
        middle = (low + high) // 2
        header = _last_readable(store, end.generation, middle)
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


def series_ends(store: ChunkStore, end: ChunkHeader, last: Search = _last_readable) -> Iterator[ChunkHeader]:
    """Yield `end`, then the last chunk of each earlier series."""
    header: ChunkHeader | None = end
    while header is not None:
        yield header
        header = last(store, end.generation, header.series.first_chunk - 1)


def end_of_series_after(store: ChunkStore, end: ChunkHeader, manifest: Manifest) -> ChunkHeader | None:
    """Return the last chunk of the series that continues this snapshot. Series before a rollback do not count."""
    for each in series_ends(store, end, last_intact):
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
