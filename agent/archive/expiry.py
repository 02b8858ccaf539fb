"""Finds the chunks of the log archive that may be deleted. The caller deletes them.

A restore to a point in time replays the chunks after a *base*: a snapshot that retention keeps for that (`kept_bases`).
`ArchiveMap.ends_needed_by` says which series such a replay may read. The chunks before the first that any base needs
have expired, and so has the whole archive of an older generation without a base. Whatever is in doubt is kept:

- Chunks of a newer generation than the caller's are never touched. The caller's generation keeps its newest chunk.
- A generation keeps all its chunks while the first is younger than `keep_hourly` hours. They can be replayed on the
  generation's start, even if it has no snapshot, or if its first one proves to be damaged.
- If a generation has bases, but no series continues any of them, all its chunks stay.
- All its chunks also stay if no readable series continues a base, but chunks that S3 has archived may do so.

Expired chunks are listed down to the oldest, although that crosses all of S3's delete markers. A listing that stopped
at the first gap would leave the chunks before that gap for ever.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from datetime import timedelta
from functools import cache
from itertools import groupby, pairwise

from agent.archive.search import archive_end, chunk_with, series_ends, valid_manifests
from agent.interfaces import ChunkStore
from agent.model.aws.archived_objects import Archived
from agent.model.bucket.log_archive import ArchiveMap, ListedChunk
from agent.model.bucket.retention import kept_bases
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, SnapshotName
from agent.model.ids import GenerationNumber
from agent.model.policy import Policy

MIN_AGE = timedelta(minutes=1)
"""No younger chunk is deleted. This must be longer than `shipper.TRUST_END_FOR`.

For that long, a shipper writes the next number without listing the archive. If another agent's chunk with that number
could be deleted in the meantime, the shipper's write would succeed, and the number would be used twice.
"""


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
    """Yield what may be deleted of this generation and the older ones.

    `listed` are the bucket's snapshots, and `manifest` reads the manifest of one. Yield nothing until `generation` has
    a valid snapshot: before that, a recovery may need an older archive.
    """
    base_names = set(kept_bases(listed, policy))
    if not any(name.generation == generation for name in base_names):
        return

    for stored_generation in (stored for stored in store.generations() if stored <= generation):
        bases = [base for base in listed if base.name in base_names and base.name.generation == stored_generation]
        if not bases:
            chunks = list(store.listed(stored_generation))  # without a base, all have expired
        elif (oldest_needed := _oldest_needed(store, stored_generation, bases, manifest)) == 1:
            continue  # the numbers begin at 1, so every chunk stays
        else:
            chunks = list(store.listed(stored_generation, oldest_needed - 1))

        if _has_recent_first_chunk(chunks, policy):
            continue

        numbers = sorted(chunk.number for chunk in chunks if chunk.age_seconds >= min_age.total_seconds())
        if numbers:
            yield Expired(stored_generation, numbers)


def _has_recent_first_chunk(chunks: Sequence[ListedChunk], policy: Policy) -> bool:
    """Return whether the generation's first chunk is among these, and younger than the hourly snapshots may be."""
    kept_for = timedelta(hours=policy.keep_hourly)
    return any(chunk.number == 1 and chunk.age_seconds < kept_for.total_seconds() for chunk in chunks)


def _oldest_needed(
    store: ChunkStore,
    generation: GenerationNumber,
    bases: Sequence[ListedSnapshot],
    manifest: Callable[[SnapshotName], Manifest | None],
) -> int:
    """Return the number of the first chunk that a replay on one of these snapshots may read. In doubt, return 1."""
    end = archive_end(store, generation)
    if end is None or end.header is None:
        return 1

    ends = tuple(series_ends(store, end.header))
    archive = ArchiveMap(ends)

    # No chunk before the oldest of these series can be read now. Such a chunk may be damaged, or only archived by S3.
    # Telling which costs a request for each chunk, so it is done only if needed, and at most once.
    last_unreadable = ends[-1].series.first_chunk - 1
    has_archived_series = cache(lambda: last_unreadable > 0 and _has_archived(store, generation, last_unreadable))

    # Normally the base with the lowest revision needs the earliest chunk, so one search suffices. But a rollback
    # repeats revisions, and a member that differs has wrong ones.
    spans_a_rollback = len({header.series.rolled_back_at for header in ends}) > 1
    revisions_mislead = spans_a_rollback or _revision_has_fallen(bases)

    first_chunks: list[int] = []
    for base in _oldest_first(bases, manifest):
        if needed := archive.ends_needed_by(base):
            first_chunks += (chunk_with(store, last, base.raft_index) for last in needed)
        elif has_archived_series():
            first_chunks.append(1)  # the series that S3 has archived may continue this base
        if first_chunks and not revisions_mislead:
            break

    return min(first_chunks, default=1)


def _revision_has_fallen(snapshots: Sequence[ListedSnapshot]) -> bool:
    """Return whether a snapshot has a lower revision than one that S3 has stored before it."""
    first_to_last = sorted(snapshots, key=lambda snapshot: (-snapshot.age_seconds, snapshot.name))
    return any(later.name.revision < earlier.name.revision for earlier, later in pairwise(first_to_last))


def _has_archived(store: ChunkStore, generation: GenerationNumber, up_to: int) -> bool:
    """Return whether S3 has archived one of the chunks up to this number."""
    return any(
        isinstance(store.header(generation, chunk.number), Archived) for chunk in store.listed(generation, up_to)
    )


def _oldest_first(
    snapshots: Sequence[ListedSnapshot], manifest: Callable[[SnapshotName], Manifest | None]
) -> Iterator[Manifest]:
    """Yield the valid manifests by revision, and then by raft index."""
    # Names are sorted by revision, and then by the time on the clock of the instance that took the snapshot. That clock
    # may be wrong, so the raft index orders the snapshots of one revision instead.
    names = sorted(snapshot.name for snapshot in snapshots)
    for _, same_revision in groupby(names, key=lambda name: name.revision):
        yield from sorted(valid_manifests(manifest, same_revision), key=lambda base: base.raft_index)
