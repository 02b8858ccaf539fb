"""Warns if a time that an operator names, as in `--at 12:00`, may select the wrong state because a clock was wrong.

A backup is a snapshot, or a chunk of the log archive. The operator's time selects among the backups by the times that
they state, which come from the instances' clocks. S3 also dates each object. Those dates select nothing, because an
object that was copied or put back has a later one. But they show whether an instance's clock was wrong:

- A backup states 12:05, and S3 stored it at 11:59. The clock was fast, because nothing is stored before it is made.
  `--at 12:00` leaves this backup out, and so misses writes from before 12:00.
- A backup states 11:59, and S3 stored it at 12:05. The clock may have been slow, and `--at 12:00` then includes later
  writes. That is no proof: a late upload or a copied object looks the same.

This module never changes the selection. If a date cannot be compared, as with an unreadable chunk, it gives no warning.
Each function that returns warnings returns a tuple with one or none.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache
from typing import NamedTuple

from agent.archive.search import archive_end, last_or_oldest
from agent.cli.past.point_argument import reject_future_time
from agent.cli.shared.own_clock import TOLERANCE, in_seconds, own_clock_warnings
from agent.interfaces import ChunkStore, Clock
from agent.model.bucket.log_archive import AtTime, ChunkHeader, Point
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.ids import GenerationNumber

SNAPSHOT_UPLOAD = timedelta(seconds=30)
"""The longest normal delay from a snapshot's own time to S3's date.

A snapshot gets its time before etcd hashes its keys, and S3 dates it only when its upload begins.
"""

ROUNDING = timedelta(seconds=2)
"""How much two delays may differ only because the times have whole seconds."""


class WrongClock(NamedTuple):
    """A warning about the clock of an instance."""

    text: str
    leaves_writes_out: bool  # the clock was fast, so the selected state is older than the operator's time


@dataclass(frozen=True, slots=True)
class _Dated:
    """A chunk or a snapshot, with the time that it states and the time at which S3 stored it."""

    name: str
    instance: str  # whose clock gave `at`, for a message: an instance ID, or words if that is unknown
    revision: int  # 0: unknown
    at: datetime  # by the instance's clock
    stored_at: datetime  # by S3's, in whole seconds

    @property
    def delay(self) -> timedelta:
        """How much later than its own time S3 has dated it. Negative if the instance's clock was fast."""
        return self.stored_at - self.at

    def was_stored_by(self, time: datetime) -> bool:
        """Return whether S3 certainly had it at that time. A date in the same second leaves that open."""
        return self.stored_at < time.replace(microsecond=0)


def check_present(point: Point, clock: Clock, store: ChunkStore) -> tuple[str, ...]:
    """Raise Refused if the point is a time in the future. Return a warning if this machine's clock differs from S3's.

    This machine's clock decides what the future is, and what a relative time such as "10m" means. A revision needs no
    clock, and always passes.
    """
    doubts = own_clock_warnings(clock.wall, store.now) if isinstance(point, AtTime) else ()
    reject_future_time(point, clock.wall(), doubts)
    return doubts


def of_backups(
    point: Point, store: ChunkStore | None, listed: Iterable[ListedSnapshot], generation: GenerationNumber
) -> tuple[WrongClock, ...]:
    """Return a warning if S3's times would select another state than the backups' own, or else an empty tuple.

    The chunks of `generation` are compared first, unless `store` is None. If they give no warning, the `listed`
    snapshots of `generation` and of all later ones are compared.
    """
    if not isinstance(point, AtTime):
        return ()
    chunk_warnings = () if store is None else _of_chunks(point.time, store, generation)
    return chunk_warnings or _of_snapshots(point.time, listed, generation)


def _of_snapshots(time: datetime, listed: Iterable[ListedSnapshot], first_generation: int) -> tuple[WrongClock, ...]:
    """Return the warning about the valid snapshots of this generation and later ones, if there is one."""
    valid = sorted((snapshot for snapshot in listed if snapshot.sound), key=lambda snapshot: snapshot.name)
    dated = [
        _Dated(
            name=str(snapshot.name),
            instance="the machine that took it",
            revision=snapshot.name.revision,
            at=snapshot.name.taken_at,
            stored_at=snapshot.stored_at,
        )
        for snapshot in valid
        if snapshot.stored_at is not None and snapshot.name.generation >= first_generation
    ]
    return _disagreement(time, dated, SNAPSHOT_UPLOAD)


def _of_chunks(time: datetime, store: ChunkStore, generation: GenerationNumber) -> tuple[WrongClock, ...]:
    """Return the warning about the log archive, if there is one. Each chunk costs requests, so only a few are read."""
    end = archive_end(store, generation)
    if end is None or end.header is None:
        return ()

    @cache
    def read(number: int) -> _Dated | None:
        """Return the chunk with this number, or None if it is missing or unreadable."""
        header = store.header(generation, number)
        if not isinstance(header, ChunkHeader):
            return None
        listed = next(store.listed(generation, number, 1), None)  # S3's date, from a listing of just this chunk
        if listed is None or listed.stored_at is None:
            return None
        return _Dated(str(header), header.instance, header.revision, header.at, listed.stored_at)

    def dated(*numbers: int) -> list[_Dated]:
        """Return those of these chunks that can be read, oldest first."""
        return [*filter(None, map(read, sorted(numbers)))]

    def was_stored(chunk: ChunkHeader) -> bool:
        return (read_chunk := read(chunk.number)) is not None and read_chunk.was_stored_by(time)

    # `selected` is the last chunk that states no later time than the operator's. If S3 has dated that chunk and the
    # next one close to their own times, the clock was right around that time, and nothing more needs to be read.
    selected = _number(last_or_oldest(store, end.header, lambda chunk: chunk.at <= time))
    if all(abs(chunk.delay) <= TOLERANCE for chunk in dated(selected, selected + 1)):
        return ()

    # Add the chunk that S3's times would select, whose revision the warning offers. Add the newest one too, to tell
    # a copied bucket from a slow clock.
    selected_by_s3 = _number(last_or_oldest(store, end.header, was_stored))
    return _disagreement(time, dated(selected, selected + 1, selected_by_s3, end.header.number), TOLERANCE)


def _number(result: ChunkHeader | int) -> int:
    """Return the chunk number in a result of `last_or_oldest`. That is the oldest one's number if no chunk fits."""
    return result.number if isinstance(result, ChunkHeader) else result


def _disagreement(time: datetime, backups: Sequence[_Dated], upload: timedelta) -> tuple[WrongClock, ...]:
    """Return a warning about a fast or a slow clock, or an empty tuple.

    `backups` are in the order of the cluster's history, oldest first. A delay of up to `upload` is normal.
    """
    # The time selects the last backup that states no later time. `included` counts the backups up to that one.
    included = max((count for count, backup in enumerate(backups, start=1) if backup.at <= time), default=0)
    used = backups[included - 1] if included else None
    later = backups[included:]
    s3_revision = max((backup.revision for backup in backups if backup.was_stored_by(time)), default=0)
    advice = "Name a revision instead" + (f": S3 had revision {s3_revision} by then" if s3_revision else "")

    # A fast clock: a backup is left out although S3 may have had it at that time, well before the time that it states.
    early = next((backup for backup in later if backup.stored_at <= time and backup.delay < -TOLERANCE), None)
    if early is not None:
        fact = f"by S3's time, {early.name} was stored {in_seconds(early.delay)} before the time that it states"
        effect = f"so the clock of {early.instance} was fast. WRITES FROM BEFORE YOUR TIME MAY BE MISSING"
        return (WrongClock(f"{fact}, {effect}. {advice}", leaves_writes_out=True),)

    # A slow clock matters only if the selected backup reached S3 after that time, and later than an upload explains.
    if used is None or used.was_stored_by(time) or used.delay <= upload:
        return ()

    # Two harmless causes of such a delay can be recognised, and get no warning. An object that was put back has a
    # later date than its successors. And the whole bucket may have been copied.
    was_put_back = any(backup.stored_at < used.stored_at for backup in later)
    if was_put_back or _were_copied_after(time, backups):
        return ()

    fact = f"by S3's time, {used.name} was stored {in_seconds(used.delay)} after the time that it states"
    effect = f"if the clock of {used.instance} was slow, THE STATE MAY HAVE WRITES FROM AFTER YOUR TIME"
    text = f"{fact}. A late upload or a copied object is harmless, but {effect}. {advice}"
    return (WrongClock(text, leaves_writes_out=False),)


def _were_copied_after(time: datetime, backups: Sequence[_Dated]) -> bool:
    """Return whether S3's dates look like those of a copy that was made after that time.

    A slow clock delays each backup alike. A copy dates all of them at once, so it delays the oldest most: copied at
    15:00, the backups of 12:00 and 14:00 have delays of three hours and of one.
    """
    oldest = backups[0]
    newest = backups[-1]
    return not oldest.was_stored_by(time) and oldest.delay - newest.delay > ROUNDING
