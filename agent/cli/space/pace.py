"""Computes how fast a database grows, and when it reaches its quota, for `space`.

The pace is the growth from an `earlier` snapshot to the chosen one. That is called `now`, although it may be hours old.
The forecast assumes that the growth goes on at the same pace.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.bucket.snapshot import IMPORTED_GENERATION, ListedSnapshot, SnapshotName

PERIOD = timedelta(days=1)
"""How far apart two snapshots should be. Over less time, compactions and the time of day distort the pace."""

HORIZON = timedelta(days=3650)
"""The forecast names no date beyond these ten years."""


@dataclass(frozen=True, slots=True)
class Size:
    """A database at one time."""

    at: datetime
    size_bytes: int  # of its file, which is what the quota limits
    in_use_bytes: int  # the file without its free pages
    has_nospace: bool = False  # etcd has raised its NOSPACE alarm

    def is_full(self, quota_bytes: int) -> bool:
        # etcd raises the alarm before the write that would exceed the quota, so a full database may be just below it.
        return self.has_nospace or self.size_bytes >= quota_bytes


def earlier_than(name: SnapshotName, listed: Iterable[ListedSnapshot]) -> SnapshotName | None:
    """Return the snapshot to measure the growth from, or None if there is none.

    That is the newest one of the same generation that is at least `PERIOD` older, or else the generation's oldest.
    """
    # A candidate must be earlier in history, which is the order of the names, and also by its time: a clock may have
    # been wrong. An imported snapshot has no candidate, because imports need not come from one cluster.
    older = [
        snapshot.name
        for snapshot in listed
        if snapshot.sound
        and not snapshot.archived
        and snapshot.name.generation == name.generation
        and snapshot.name.generation != IMPORTED_GENERATION
        and snapshot.name < name
        and snapshot.name.taken_at < name.taken_at
    ]
    old_enough = (other for other in older if other.taken_at <= name.taken_at - PERIOD)
    return max(old_enough, default=min(older, default=None))


def bytes_per_day(earlier: Size, now: Size) -> int | None:
    """Return the daily growth of the space in use, or None if no time has passed.

    Unlike the file's size, the space in use hardly changes in a defragmentation.
    """
    days = (now.at - earlier.at) / timedelta(days=1)
    return round((now.in_use_bytes - earlier.in_use_bytes) / days) if days > 0 else None


def full_at(now: Size, per_day: int | None, quota_bytes: int) -> datetime | None:
    """Return when the quota is reached at this pace, or None if that is not within `HORIZON`."""
    if now.is_full(quota_bytes):
        return now.at
    if per_day is None or per_day <= 0:
        return None

    # etcd fills the file's free pages before it grows the file, so those count as room.
    days = (quota_bytes - now.in_use_bytes) / per_day
    return now.at + timedelta(days=days) if days <= HORIZON.days else None
