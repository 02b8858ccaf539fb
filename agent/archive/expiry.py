"""Deletes the chunks that no kept point in time needs: those before the oldest snapshot that such a point starts from.

- Chunks of a generation newer than the given one are never touched, and its own newest chunk always stays.
- If the archive continues none of a generation's kept snapshots, nothing of that generation is deleted.
- Nor is anything if no readable series continues a kept snapshot, and one that S3 has archived may.
- A snapshot keeps its chunks in every series that has its last entry. Several series have that entry if one starts
  where another ends, or after a rollback.
- The listing of expired chunks runs to its end, through all delete markers. Only so are chunks behind a gap deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import cache
from itertools import groupby

from agent.archive.search import archive_end, chunk_with, series_ends, valid_manifests
from agent.interfaces import ChunkStore
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.retention import starts_of_replays
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, SnapshotName
from agent.model.ids import GenerationNumber
from agent.model.policy import Policy

MIN_AGE = timedelta(minutes=1)
"""Far above `shipper.TRUST_END_FOR`, so that no shipper takes the number of a deleted chunk for free."""


@dataclass(frozen=True, slots=True)
class Expired:
    """The chunks of one generation that may be deleted, oldest first."""

    generation: GenerationNumber
    numbers: Sequence[int]


def expired_chunks(
    store: ChunkStore,
    listed: Sequence[ListedSnapshot],
    manifest: Callable[[SnapshotName], Manifest | None],
    generation: GenerationNumber,
    policy: Policy,
    min_age: timedelta = MIN_AGE,
) -> Iterator[Expired]:
    """Yield what may be deleted once `generation` has a valid snapshot: a recovery needs no older archive then."""
    starts = starts_of_replays(listed, policy)
    if not any(name.generation == generation for name in starts):
        return
    for older in (each for each in store.generations() if each <= generation):
        names = [name for name in starts if name.generation == older]
        up_to = _oldest_needed(store, older, names, manifest) - 1 if names else None
        found = () if up_to == 0 else store.listed(older, up_to)
        numbers = sorted(chunk.number for chunk in found if chunk.age_seconds >= min_age.total_seconds())
        if numbers:
            yield Expired(older, numbers)


def _oldest_needed(
    store: ChunkStore,
    generation: GenerationNumber,
    names: Sequence[SnapshotName],
    manifest: Callable[[SnapshotName], Manifest | None],
) -> int:
    """Return the number of the first chunk that a replay on one of these snapshots may read."""
    end = archive_end(store, generation)
    if end is None or end.header is None:
        return 1
    ends = tuple(series_ends(store, end.header))
    earlier = ends[-1].series.first_chunk - 1
    is_hidden = cache(lambda: earlier > 0 and _has_archived(store, generation, earlier))
    found = (_start_for(store, ends, base) or int(is_hidden()) for base in _oldest_first(names, manifest))
    starts = filter(None, found)

    # A rollback repeats revisions, so the snapshot with the lowest one need not start first.
    spans_a_rollback = len({header.series.rolled_back_at for header in ends}) > 1
    return min(starts, default=1) if spans_a_rollback else next(starts, 1)


def _has_archived(store: ChunkStore, generation: GenerationNumber, up_to: int) -> bool:
    """Return whether S3 has archived one of these chunks. None is readable, so their series is unknown."""
    return any(
        isinstance(store.header(generation, chunk.number), Archived) for chunk in store.listed(generation, up_to)
    )


def _oldest_first(
    names: Sequence[SnapshotName], manifest: Callable[[SnapshotName], Manifest | None]
) -> Iterator[Manifest]:
    for _, same in groupby(names, key=lambda name: name.revision):  # only clocks order these names
        yield from sorted(valid_manifests(manifest, same), key=lambda each: each.raft_index)


def _start_for(store: ChunkStore, ends: Sequence[ChunkHeader], base: Manifest) -> int | None:
    """Return the first chunk that a replay on this snapshot may read, in any series. None if none continues it."""
    continuing = [header for header in ends if header.series.continues(base)]
    older = [header for header in continuing[1:] if header.end.index >= base.raft_index]
    return min((chunk_with(store, end, base.raft_index) for end in (*continuing[:1], *older)), default=None)
