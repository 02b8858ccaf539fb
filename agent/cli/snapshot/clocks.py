"""Warns if a time may select the wrong state, because S3's clock disagrees with another one.

A time selects by the times in the backups, which are from the instances' clocks. S3's times select nothing: an object
that was copied or put back has a later one. For the same reason S3's time can prove a fast clock, but not a slow one.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache

from agent.archive.search import archive_end, last_or_oldest
from agent.cli.shared.own_clock import TOLERANCE, in_seconds, own_clock_warnings
from agent.cli.snapshot.point_argument import reject_future_time
from agent.interfaces import ChunkStore, Clock
from agent.model.bucket.log_archive import AtTime, ChunkHeader, Point
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.ids import GenerationNumber

SNAPSHOT_UPLOAD = timedelta(seconds=30)
"""A snapshot gets its time before etcd hashes its keys, and S3 dates it when its upload begins."""

ROUNDING = timedelta(seconds=2)


@dataclass(frozen=True, slots=True)
class _Dated:
    """A chunk or a snapshot."""

    name: str
    instance: str
    revision: int  # 0: unknown
    at: datetime  # by the instance's clock
    stored_at: datetime  # by S3's, in whole seconds

    @property
    def delay(self) -> timedelta:
        return self.stored_at - self.at

    def was_stored_by(self, time: datetime) -> bool:
        return self.stored_at < time.replace(microsecond=0)


def check_present(point: Point, clock: Clock, store: ChunkStore) -> tuple[str, ...]:
    """Raise Refused for a time in the future. For another time, return the warning about this machine's clock."""
    doubts = own_clock_warnings(clock.wall, store.now) if isinstance(point, AtTime) else ()
    reject_future_time(point, clock.wall(), doubts)
    return doubts


def of_backups(
    point: Point, store: ChunkStore | None, listed: Iterable[ListedSnapshot], generation: GenerationNumber
) -> tuple[str, ...]:
    """Return a warning if S3's times would select another state. Without `store`, only snapshots count."""
    if not isinstance(point, AtTime):
        return ()
    found = () if store is None else _of_chunks(point.time, store, generation)
    return found or _of_snapshots(point.time, listed, generation)


def _of_snapshots(time: datetime, listed: Iterable[ListedSnapshot], first_generation: int) -> tuple[str, ...]:
    dated = [
        _Dated(str(each.name), "the machine that took it", each.name.revision, each.name.taken_at, each.stored_at)
        for each in sorted((snapshot for snapshot in listed if snapshot.sound), key=lambda each: each.name)
        if each.stored_at is not None and each.name.generation >= first_generation
    ]
    return _disagreement(time, dated, SNAPSHOT_UPLOAD)


def _of_chunks(time: datetime, store: ChunkStore, generation: GenerationNumber) -> tuple[str, ...]:
    """Compare the two chunks around the time. Only if S3 disagrees, search for the one that its times select."""
    end = archive_end(store, generation)
    if end is None or end.header is None:
        return ()

    @cache
    def read(number: int) -> _Dated | None:
        found = store.header(generation, number)
        if not isinstance(found, ChunkHeader):
            return None
        listed = next(store.listed(generation, number, 1), None)
        if listed is None or listed.stored_at is None:
            return None
        return _Dated(str(found), found.instance, found.revision, found.at, listed.stored_at)

    def dated(*numbers: int) -> list[_Dated]:
        return [*filter(None, map(read, sorted(numbers)))]

    def was_stored(chunk: ChunkHeader) -> bool:
        return (found := read(chunk.number)) is not None and found.was_stored_by(time)

    used = _number(last_or_oldest(store, end.header, lambda each: each.at <= time))
    if all(abs(each.delay) <= TOLERANCE for each in dated(used, used + 1)):
        return ()

    by_s3 = _number(last_or_oldest(store, end.header, was_stored))
    return _disagreement(time, dated(used, used + 1, by_s3, end.header.number), TOLERANCE)


def _number(found: ChunkHeader | int) -> int:
    return found.number if isinstance(found, ChunkHeader) else found


def _disagreement(time: datetime, backups: Sequence[_Dated], upload: timedelta) -> tuple[str, ...]:
    """`backups` are in the order of their writes. A delay up to `upload` is normal."""
    count = max((count for count, each in enumerate(backups, 1) if each.at <= time), default=0)
    used = backups[count - 1] if count else None
    later = backups[count:]
    by_s3 = max((backup.revision for backup in backups if backup.was_stored_by(time)), default=0)
    advice = "Name a revision instead" + (f": S3 had revision {by_s3} by then" if by_s3 else "")

    early = next((each for each in later if each.stored_at <= time and -each.delay > TOLERANCE), None)
    if early is not None:
        fact = f"by S3's time, {early.name} was stored {in_seconds(early.delay)} before the time that it states"
        return (
            f"{fact}, so the clock of {early.instance} was fast. WRITES FROM BEFORE YOUR TIME MAY BE MISSING. {advice}",
        )

    if used is None or used.was_stored_by(time) or used.delay <= upload:
        return ()

    was_put_back = any(each.stored_at < used.stored_at for each in later)
    if was_put_back or _were_copied_after(time, backups):
        return ()

    fact = f"by S3's time, {used.name} was stored {in_seconds(used.delay)} after the time that it states"
    effect = f"if the clock of {used.instance} was slow, THE STATE MAY HAVE WRITES FROM AFTER YOUR TIME"
    return (f"{fact}. A late upload or a copied object is harmless, but {effect}. {advice}",)


def _were_copied_after(time: datetime, backups: Sequence[_Dated]) -> bool:
    """A slow clock delays each backup alike. A copy delays the oldest most."""
    oldest = backups[0]
    newest = backups[-1]
    return not oldest.was_stored_by(time) and oldest.delay - newest.delay > ROUNDING
