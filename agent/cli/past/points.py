"""Finds the snapshots around a point in the past, and describes how exactly a replay has reached it. Pure.

A point is a time (`AtTime`) or a revision (`AtRevision`). Snapshots' names sort by generation, then by revision, then
by time. So `max` of some names is the newest in the cluster's history, and `min` the oldest.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta

from agent.model.bucket.catalogue import newest_first, reach_beyond
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import CLEARLY_AFTER, ArchiveEnd, AtRevision, AtTime, ChunkHeader, Point, UnreadEnd
from agent.model.bucket.snapshot import IMPORTED_GENERATION, ListedSnapshot, Manifest, SnapshotName
from agent.model.faults import Refused
from agent.model.ids import GenerationNumber
from agent.model.known import Unknown
from agent.model.units import time_argument, timestamp


@dataclass(frozen=True, slots=True)
class Reached:
    """The state that a replay has reached for `--at`."""

    asked: str  # the operator's point, in words
    base: SnapshotName  # the snapshot that the entries were applied to
    revision: int
    at: datetime  # the time of the last chunk that was used: the cluster had reached `revision` by then
    etcd_version: str  # the version that can read the result
    warnings: tuple[str, ...] = ()
    keys: tuple[int, int] | None = None  # the number of keys then and now, which only `recover` counts; None: unknown
    is_before_rollback: bool = False  # `revision` may since stand for other data
    asked_time: datetime | None = None  # the operator's point; None: that is a revision
    lacks: tuple[str, ...] = ()  # those of the `warnings` which say that writes from before the point may be missing

    @property
    def option(self) -> str:
        """The option that names this state in a later command."""
        return replay_option(self.revision, self.at, is_before_rollback=self.is_before_rollback)

    @property
    def selector(self) -> str:
        """The value of that option, which `--from` takes too."""
        return _exact_point(self.revision, self.at, is_before_rollback=self.is_before_rollback)

    @property
    def generation(self) -> GenerationNumber:
        return self.base.generation


def replay_option(revision: int, at: datetime, *, is_before_rollback: bool) -> str:
    """Return the option that names a replayed state."""
    return f"--at {_exact_point(revision, at, is_before_rollback=is_before_rollback)}"


def _exact_point(revision: int, at: datetime, *, is_before_rollback: bool) -> str:
    # A revision would mean the history since the last rollback.
    return time_argument(at, exact=True) if is_before_rollback else str(revision)


def generation_at(time: datetime, records: Iterable[GenerationRecord | Unknown]) -> GenerationNumber | None:
    """Return the generation that was the newest at this time, or None before the first. `records`: oldest first.

    A replay to a time must use this generation, even if its chunks have expired. An older generation would have
    writes that a recovery had undone by then.
    """
    for record in reversed(tuple(records)):
        # The unreadable record may be the one that served then, so it must not be skipped.
        if isinstance(record, Unknown):
            raise Refused(f"cannot tell which generation served at that time: {record.detail}; use --at REVISION")
        if record.serving_since <= time:
            return record.generation
    return None


def newest_before(
    point: Point, listed: Iterable[ListedSnapshot], generation: GenerationNumber | None = None
) -> SnapshotName | None:
    """Return the newest valid snapshot up to the point, of this generation if one is given."""
    names = (name for name in _own_valid(listed) if generation in (None, name.generation))
    if isinstance(point, AtTime):
        return max((name for name in names if name.taken_at <= point.time), default=None)
    return max((name for name in names if name.revision <= point.revision), default=None)


def oldest_after(
    point: AtRevision, before: SnapshotName | None, listed: Iterable[ListedSnapshot]
) -> SnapshotName | None:
    """Return the first valid snapshot that has reached the revision, or None. Its history may have that revision.

    `before` is the newest snapshot up to the revision, and only its generation is searched. Without `before`, the
    newest generation is searched: an older one may have the same revision from writes that a recovery has undone.
    """
    names = _own_valid(listed)
    generation = max((name.generation for name in names), default=None) if before is None else before.generation
    reached = (name for name in names if name.generation == generation and name.revision >= point.revision)
    return min(reached, default=None)


def oldest_hint(listed: Iterable[ListedSnapshot]) -> str:
    """Return the words that name the oldest valid snapshot."""
    oldest = min(_own_valid(listed), default=None)
    return (
        "the cluster has no snapshot"
        if oldest is None
        else f"the oldest snapshot is {oldest}, of {timestamp(oldest.taken_at)}"
    )


def _own_valid(listed: Iterable[ListedSnapshot]) -> list[SnapshotName]:
    """Return the names of the valid snapshots, except imported ones: their names do not have the time of their data."""
    return [snapshot.name for snapshot in listed if snapshot.sound and snapshot.name.generation != IMPORTED_GENERATION]


def reach_of(chunk: ChunkHeader) -> str:
    """Return words for how far a log archive reaches that ends with this chunk, such as "to TIME (at least …)".

    A chunk's revision is a lower bound, and 0 if its agent knew none.
    """
    return f"to {timestamp(chunk.at)}{f' (at least revision {chunk.revision})' if chunk.revision else ''}"


def at_option(chunk: ChunkHeader) -> str:
    """Return the option that reaches exactly the end of this chunk, such as `--at 2026-11-22T07:00:00.250000Z`.

    It names the chunk's time, because the chunk's revision is only a lower bound.
    """
    return f"--at {chunk.at.astimezone(UTC):%FT%X.%fZ}"


def end_beyond(
    newest: Manifest | None, generation: GenerationNumber, archive: ArchiveEnd, listed: Sequence[ListedSnapshot]
) -> ChunkHeader | UnreadEnd | None:
    """Return the log archive's last chunk, or None if the generation's newest snapshot has all that the archive has.

    `newest` is None if the generation has no snapshot. Unlike a recovery's `reach_beyond`, this also counts the chunks
    that no replay can reach.
    """
    last = archive.last
    is_readable = last is not None and last.number == archive.newest.number
    end = last if last is not None and is_readable else UnreadEnd(generation, archive.newest.number)
    if newest is None:
        return end

    # Only the times can show that a snapshot has the entries of a chunk that cannot be read.
    if not is_readable:
        chunk_age = timedelta(seconds=archive.newest.age_seconds)
        is_later = any(
            snapshot.name == newest.name and snapshot.since_taken + CLEARLY_AFTER <= chunk_age for snapshot in listed
        )
        return None if is_later and newest.is_of_a_serving_member else end

    # The agents do not repeat a replay that has ended early, but the entries after its end are still in the archive.
    has_ended_early = newest.replayed is not None and bool(newest.replayed.stopped) and archive.extends(newest, listed)
    return end if has_ended_early or reach_beyond(newest, archive, listed) is not None else None


def unusable_snapshots(
    listed: Iterable[ListedSnapshot], generation: GenerationNumber, revision: int, since: datetime, until: datetime
) -> tuple[str, ...]:
    """Return a warning if a snapshot from between these times had a later revision, but is bad or has lost its data.

    An unfinished snapshot is no backup yet, and an undone one has writes that the cluster has abandoned.
    """
    unusable = (snapshot.name for snapshot in listed if snapshot.committed and not (snapshot.sound or snapshot.undone))
    later = [
        name
        for name in unusable
        if name.generation == generation and name.revision > revision and since <= name.taken_at <= until
    ]
    return (f"{max(later)} has later writes, but is not valid",) if later else ()


def gap_warnings(
    point: AtTime,
    used: ChunkHeader,
    revision: int,
    following: ChunkHeader | None,
    listed: Iterable[ListedSnapshot],
    *,
    damaged: bool = False,
) -> tuple[str, ...]:
    """Return warnings if writes from before the point may be missing in a replay that ended with the chunk `used`.

    `revision` is the replay's result. `following` is the next chunk, or None if there is none, or if it is `damaged`,
    which includes lost and archived by S3.
    A long pause between two chunks is no gap, because an idle cluster ships none. Only a new series shows a gap.
    """
    # This is how a command names the end of a chunk (`at_option`), so no write can lie between.
    if point.time == used.at:
        return ()

    missing = f"writes between {timestamp(used.at)} and that time"
    warnings = []
    if damaged:
        warnings.append(f"the next chunk of the log archive is damaged or missing: {missing} may be missing")
    if following is not None and following.series != used.series:
        warnings.append(f"the log archive has a gap until {timestamp(following.at)}: {missing} may be missing")

    # `ahead` are the snapshots from before the point that have more writes than the replay. That is normal if the
    # archive goes on without a gap within `CLEARLY_AFTER` of the point: those writes were only waiting for the next
    # chunk. Otherwise the archive lacks them, and such a snapshot is nearer to the point than the replay.
    earlier = newest_first(snapshot for snapshot in listed if snapshot.name.taken_at <= point.time)
    names = (snapshot.name for snapshot in earlier)
    ahead = [name for name in names if (name.generation, name.revision) > (used.generation, revision)]
    is_unbroken = not warnings  # so far, there is one only for damage or a gap
    goes_on_soon = following is not None and is_unbroken and following.at - point.time <= CLEARLY_AFTER
    if ahead and not goes_on_soon:
        warnings.append(f"{missing} are missing: `--from {max(ahead)}` is nearer to it")

    return tuple(warnings)
