"""Finds chunks in the log archive by their headers, with few requests.

A generation's chunks are numbered from 1, and a *series* is a run of them whose entries follow each other. Reading a
header by its number has four outcomes: the header, None for a missing chunk, `Damaged`, or `Archived` if S3 has moved
the chunk to a class such as Glacier. Every search passes over missing and damaged chunks. An archived chunk may be
good, and a recovery must not give up its writes. So `last_intact`, which a recovery uses, raises an error at one.

In a versioned bucket each expired chunk leaves a delete marker, and a listing that passes the oldest chunk crosses all
of them: up to 31 million a year. So a search starts at the newest end, reads headers by number, and lists only at a
gap. It must list there, because nothing else tells a gap from the archive's start.
"""

from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from itertools import chain, islice

from agent.interfaces import ChunkStore
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.catalogue import newest_first
from agent.model.bucket.log_archive import ArchiveEnd, ArchiveMap, ChunkHeader
from agent.model.bucket.rollback import present_since
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, SnapshotName
from agent.model.etcd.members import Damaged
from agent.model.faults import Refused, Unavailable
from agent.model.ids import GenerationNumber
from agent.model.known import UnknownReason

MAX_SKIPPED = 8
"""The most chunks that `archive_end` reads. It bounds a round if the whole archive is unreadable."""

SEARCH_PAGE = 100
"""The number of chunks in one page of a listing at a gap."""

STEPS_AHEAD, BISECTIONS_AHEAD = 8, 3
"""How far `descend` announces its reads. Either gives at most eight headers, which a command reads at once."""

Fits = Callable[[ChunkHeader], bool]
"""A test that holds for all chunks up to some number and for no later one, such as "shipped before noon"."""

Search = Callable[[ChunkStore, GenerationNumber, int], ChunkHeader | None]
"""A function that returns the last usable chunk up to a number: `last_intact` or `_last_readable`."""


def archive_end(store: ChunkStore, generation: GenerationNumber) -> ArchiveEnd | None:
    """Return the newest chunk's number, and the newest readable header. Return None if there is no chunk.

    The result's `header` is None if none of the newest `MAX_SKIPPED` chunks can be read.
    """
    newest = None
    has_archived = False
    for chunk in islice(store.listed(generation, page_size=1), MAX_SKIPPED):
        newest = newest or chunk
        header = store.header(generation, chunk.number)
        if isinstance(header, ChunkHeader):
            return ArchiveEnd(newest, header, has_archived)
        has_archived |= isinstance(header, Archived)

    return None if newest is None else ArchiveEnd(newest, None, has_archived)


def last_intact(store: ChunkStore, generation: GenerationNumber, number: int) -> ChunkHeader | None:
    """Return the last undamaged chunk up to this number, or None. Raise Refused if S3 has archived that chunk."""
    undamaged = (header for _, header in _headers(store, generation, number) if not isinstance(header, Damaged))
    last = next(undamaged, None)
    if isinstance(last, Archived):
        raise needs_restore(last)
    return last


def needs_restore(chunk: Archived) -> Refused:
    """Return the error for a chunk that is needed, and that S3 has archived.

    Its reason is OURS, because the setup is at fault and not the chunk's data. A try after the restore can succeed.
    """
    todo = "it is restoring this one. For any others, run" if chunk.restoring else "to order their restore, run"
    why = f"S3 has archived chunks of the log archive, such as {chunk.key}: {todo} `{chunk.restore_folder_command}`"
    return Refused(why, UnknownReason.OURS)


def _last_readable(store: ChunkStore, generation: GenerationNumber, number: int) -> ChunkHeader | None:
    """Return the last chunk up to this number that can be read now, or None. Archived chunks are skipped too."""
    headers = (header for _, header in _headers(store, generation, number))
    return next((header for header in headers if isinstance(header, ChunkHeader)), None)


def _headers(
    store: ChunkStore, generation: GenerationNumber, number: int
) -> Iterator[tuple[int, ChunkHeader | Damaged | Archived]]:
    """Yield the number and the header of each existing chunk, from this number down. The first needs no listing."""
    if not number:
        return  # the numbers begin at 1

    # The listing is lazy. It makes its first request only if the caller wants more than the chunk `number`.
    earlier = (chunk.number for chunk in store.listed(generation, number - 1, SEARCH_PAGE))
    for asked in chain((number,), earlier):
        header = store.header(generation, asked)
        if header is not None:
            yield asked, header


def descend(store: ChunkStore, end: ChunkHeader, fits: Fits) -> ChunkHeader:
    """Return a chunk that does not fit, and whose predecessor either fits or cannot be read. `end` must not fit.

    The search goes back from `end` by 1, 2, 4, 8 and so on chunks until one fits, and then bisects. It never lists.
    """
    low = 0  # the number of a chunk that fits or cannot be read; 0: none has been found
    high = end  # the header of the earliest chunk that is known not to fit
    step = 1
    expected: list[int] = []  # the chunks that the next few passes may read
    while high.number - low > 1:
        is_stepping = not low and step < end.number
        number = end.number - step if is_stepping else (low + high.number) // 2
        if number not in expected:
            expected = _steps(end.number, step) if is_stepping else _middles(low, high.number, BISECTIONS_AHEAD)
            store.expect(end.generation, expected)

        header = store.header(end.generation, number)
        if isinstance(header, ChunkHeader) and not fits(header):
            high = header
        elif isinstance(header, ChunkHeader) or not is_stepping:
            # This chunk fits, or the bisection has met an unreadable one, and has to narrow its range in any case.
            # While stepping back, an unreadable chunk is passed over instead: it may be only a small gap.
            low = number
        step *= 2

    return high


def _steps(end: int, step: int) -> list[int]:
    """Return the chunks that `descend` reads while it steps back from `end`, from this step on."""
    return [number for doublings in range(STEPS_AHEAD) if (number := end - (step << doublings)) > 0]


def _middles(low: int, high: int, bisections: int) -> list[int]:
    """Return each chunk between these two that so many bisections may read."""
    if not bisections or high - low <= 1:
        return []
    middle = (low + high) // 2
    return [middle, *_middles(low, middle, bisections - 1), *_middles(middle, high, bisections - 1)]


def last_or_oldest(store: ChunkStore, end: ChunkHeader, fits: Fits) -> ChunkHeader | int:
    """Return the header of the last chunk up to `end` that fits.

    If none fits, return the oldest chunk's number instead. That chunk may have no readable header.
    """
    # Each pass descends to a chunk that fits, or to a gap. At a gap, a listing finds the next readable chunk before it.
    while not fits(end):
        oldest = descend(store, end, fits).number
        for number, header in _headers(store, end.generation, oldest - 1):
            if isinstance(header, ChunkHeader):
                end = header
                break
            oldest = number
        else:
            return oldest  # nothing before it can be read

    return end


def last_chunk(store: ChunkStore, end: ChunkHeader, fits: Fits) -> ChunkHeader | None:
    """Return the last chunk up to `end` that fits, or None if none does."""
    header_or_number = last_or_oldest(store, end, fits)
    return header_or_number if isinstance(header_or_number, ChunkHeader) else None


def chunk_with(store: ChunkStore, end: ChunkHeader, index: int) -> int:
    """Return the number of the chunk from which to read the entry `index`, in the series that ends with `end`.

    That is the last chunk that begins at or before the entry. If the entry's own chunk is unreadable, it is an earlier
    one. If no such chunk is left, it is the series' oldest. So the caller must check that it gets the entry.
    """
    series = end.series

    def begins_by_then(header: ChunkHeader) -> bool:
        # Every chunk of an earlier series fits, whatever its indexes: after a rollback, those can be higher.
        return header.number <= series.first_chunk or header.first_index <= index

    header_or_number = last_or_oldest(store, end, begins_by_then)
    number = header_or_number.number if isinstance(header_or_number, ChunkHeader) else header_or_number
    return max(number, series.first_chunk)


def series_ends(store: ChunkStore, end: ChunkHeader | None, last: Search = _last_readable) -> Iterator[ChunkHeader]:
    """Yield `end`, then the last chunk of each earlier series, as the search function `last` finds it.

    By default that is the whole past: it goes on beyond rollbacks, and beyond chunks that S3 has archived.
    """
    while end is not None:
        yield end
        end = last(store, end.generation, end.series.first_chunk - 1)


def map_for_recovery(store: ChunkStore, end: ChunkHeader | None) -> ArchiveMap:
    """Return the map up to `end`, without abandoned writes. It raises Refused at a chunk that S3 has archived."""
    return ArchiveMap(series_ends(store, end, last_intact)).since_last_rollback()


def last_rollback(store: ChunkStore, listed: Iterable[ListedSnapshot], generation: GenerationNumber) -> datetime | None:
    """Return `present_since` for this generation. Raise Refused if the end of its log archive cannot be read."""
    end = archive_end(store, generation)
    if end is not None and end.header is None:
        raise Refused(f"the newest chunks of generation {generation} cannot be read")
    noticed_at = None if end is None or end.header is None else end.header.series.rolled_back_at
    return present_since(listed, generation, noticed_at)


def abandoned_revision(revision: int, way: str) -> Refused:
    """Return the refusal of a revision that only the backups from before a rollback have. `way` selects those."""
    return Refused(
        f"revision {revision} is only in backups from before a rollback of all disks. The cluster may have abandoned "
        f"that history, and used the same number for other data. If you mean that history, {way}",
        UnknownReason.OURS,
    )


def valid_manifests(
    read: Callable[[SnapshotName], Manifest | None], names: Iterable[SnapshotName]
) -> Iterator[Manifest]:
    """Yield the manifests of these snapshots, except missing and malformed ones: no replay can start from those.

    Any other failure of `read` is raised, because that snapshot may be good.
    """
    for name in names:
        try:
            manifest = read(name)
        except Unavailable as trouble:
            if trouble.unknown.why is not UnknownReason.MALFORMED:
                raise
        else:
            if manifest is not None:
                yield manifest


def newest_manifests(
    read: Callable[[SnapshotName], Manifest | None], listed: Iterable[ListedSnapshot], generation: GenerationNumber
) -> Iterator[Manifest]:
    """Yield the valid manifests of the generation's valid snapshots, newest first."""
    return valid_manifests(read, (snapshot.name for snapshot in newest_first(listed, generation)))
