"""Finds the periods in which every point in time can be replayed, for `snapshot list` and for hints about `--at`.

A replay cannot cross from one series of the log archive into the next (`ArchiveMap`). So each series gives at most one
period: from its oldest base to its last chunk. Only a few chunks' headers are read, so a damaged or lost chunk within a
period goes unnoticed.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from datetime import datetime
from itertools import takewhile

from agent.archive.search import archive_end, chunk_with, descend, last_or_oldest, series_ends
from agent.interfaces import ChunkStore
from agent.model.bucket.log_archive import ArchiveMap, ChunkHeader
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import GenerationNumber


@dataclass(frozen=True, slots=True)
class Period:
    """The part of one series that can be replayed: from the oldest snapshot that it continues to its last chunk."""

    generation: GenerationNumber
    since: datetime
    until: datetime
    first_revision: int
    last_revision: int


def periods(store: ChunkStore, usable: Sequence[Manifest]) -> Iterator[Period]:
    """Yield the periods that start at one of the `usable` snapshots, newest first."""
    for generation in sorted({manifest.name.generation for manifest in usable}, reverse=True):
        bases = [manifest for manifest in usable if manifest.name.generation == generation]
        end = archive_end(store, generation)
        # A generation has no period if it has no chunk (`end` is None), or if its newest chunks cannot be read.
        if end is not None and end.header is not None:
            yield from filter(None, (_period(store, last, bases) for last in series_ends(store, end.header)))


def has_no_chunk_between(store: ChunkStore, generation: GenerationNumber, since: datetime, until: datetime) -> bool:
    """Return True only if the generation certainly has no chunk with a time after `since` and up to `until`."""
    end = archive_end(store, generation)
    if end is None:
        return True  # the generation has no chunk at all
    if end.header is None:
        return False  # it has chunks, but they cannot be read

    # `last` is the last chunk up to `until`, or the oldest chunk's number if none is that early.
    last = last_or_oldest(store, end.header, lambda chunk: chunk.at <= until)
    if isinstance(last, ChunkHeader) and last.at > since:
        return False

    # The search skips chunks that are damaged, lost or archived by S3, and one of those may be of the time in question.
    # So the next chunk must be readable, or lie beyond the newest one that is listed.
    following = last.number + 1 if isinstance(last, ChunkHeader) else last
    return following > end.newest.number or isinstance(store.header(generation, following), ChunkHeader)


def _lowest_index(store: ChunkStore, last: ChunkHeader, wanted: int) -> int:
    """Return how far back the series of `last` still has chunks, as a raft index.

    `wanted` is the lowest index that the caller needs, and the search goes no further back. So a result of at most
    `wanted` only says that the series reaches far enough. A higher result is exact: it is the first index of the
    series' oldest remaining chunk.
    """
    # `descend` searches backwards without a listing, for the earliest chunk that is not too early. It ends at the chunk
    # with `wanted`, at the series' first chunk, or just after a chunk that cannot be read.
    first_chunk = last.series.first_chunk

    def is_too_early(chunk: ChunkHeader) -> bool:
        return chunk.number < first_chunk or chunk.end.index < wanted

    lowest = descend(store, last, is_too_early)
    if lowest.first_index <= wanted or lowest.number == first_chunk:
        return lowest.first_index

    # The chunk before `lowest` cannot be read. Either all older chunks have expired, or only a few are lost. A listing
    # shows whether older chunks of this series remain. It has the newest first, so stop reading below `first_chunk`.
    earlier = (chunk.number for chunk in store.listed(last.generation, lowest.number - 1))
    oldest = min(takewhile(lambda number: number >= first_chunk, earlier), default=lowest.number)
    first = store.header(last.generation, oldest)
    return (first if isinstance(first, ChunkHeader) else lowest).first_index


def _period(store: ChunkStore, last: ChunkHeader, bases: Sequence[Manifest]) -> Period | None:
    """Return the period of the series that ends with `last`, or None if no replay can start from one of `bases`."""
    continued = list(filter(ArchiveMap([last]).can_replay_on, bases))
    if not continued:
        return None

    # The period starts at the oldest of those snapshots whose following entries have not expired.
    lowest = _lowest_index(store, last, min(manifest.first_needed_index for manifest in continued))
    kept = (manifest for manifest in continued if manifest.first_needed_index >= lowest)
    base = min(kept, key=lambda manifest: (manifest.raft_index, manifest.name), default=None)
    if base is None:
        return None

    # `--at` uses the last chunk up to its time, and that chunk must have reached the base's last entry. So the period
    # begins no earlier than the chunk with that entry. If that chunk is unreadable, its time is unknown. The period
    # then begins with `last`, the only other chunk that is known to have reached the entry.
    with_base = store.header(last.generation, chunk_with(store, last, base.raft_index))
    since = max(base.name.taken_at, (with_base if isinstance(with_base, ChunkHeader) else last).at)

    # Both `max` keep the period from ending before it starts. In an idle cluster the base can be later than the last
    # chunk. And a chunk's revision is only a lower bound, so it can be below the base's.
    revision = base.name.revision
    return Period(
        generation=last.generation,
        since=since,
        until=max(since, last.at),
        first_revision=revision,
        last_revision=max(revision, last.revision),
    )
