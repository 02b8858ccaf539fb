"""Finds the snapshots that have vanished between two listings."""

from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.bucket.retention import KEEP_UNUSABLE_FOR, certainly_kept
from agent.model.bucket.snapshot import CLEARLY_LATER, ListedSnapshot, SnapshotName
from agent.model.policy import Policy
from agent.summary.problems.vanished.retention import counted_by_retention

AGE_TOLERANCE = timedelta(minutes=1)
"""The error allowed in an object's age. S3's times have whole seconds, and come from other clocks than the agent's."""

DELETION_TAKES = timedelta(minutes=5)
"""How long before a snapshot's loss the chunks may have been deleted. The time for `--as-of` is this much earlier.

A recursive deletion empties `log/` before it reaches `snapshots/`. If that takes longer than this, the shipper notices
the missing chunks first, and its finding gives the time.
"""


@dataclass(frozen=True, slots=True)
class Listing:
    """The snapshots that one round listed."""

    snapshots: tuple[ListedSnapshot, ...]
    began: datetime  # the start of that round, by the monotonic clock
    ended: datetime  # its end; S3 answered somewhere in between
    wall: datetime  # `began` by the wall clock
    generation: int  # the highest that the agent has ever seen; the bucket's records may have been deleted too

    @property
    def backups(self) -> list[ListedSnapshot]:
        """The valid (`sound`) snapshots whose loss would count.

        A snapshot of a future generation or time is left out, because an operator is meant to remove it.
        """
        valid = (
            snapshot for snapshot in self.snapshots if snapshot.sound and snapshot.name.generation <= self.generation
        )
        return [snapshot for snapshot in valid if snapshot.name.taken_at < self.wall + CLEARLY_LATER]


def lost_snapshots(before: Listing, after: Listing, policy: Policy) -> list[SnapshotName]:
    """Return the kept snapshots that were deleted, overwritten or marked as bad between the listings, oldest first."""
    # In this much time, a rollback may mark a snapshot as undone, and retention then delete it. Neither listing would
    # show the mark, so the deletion would look like a loss.
    if after.ended - before.began >= KEEP_UNUSABLE_FOR:
        return []

    # 1. The backups that are no longer there as they were. An untouched snapshot has aged by at least `least_passed`.
    least_passed = (after.began - before.ended - AGE_TOLERANCE).total_seconds()
    valid = {snapshot.name: snapshot for snapshot in after.snapshots if snapshot.sound}
    changed = {
        snapshot.name
        for snapshot in before.backups
        if not _is_unchanged(snapshot, valid.get(snapshot.name), least_passed)
    }

    # 2. A rollback marks snapshots as undone on purpose. But it stores a new snapshot first, so such a mark is
    # believed only if its generation still has a valid snapshot.
    with_valid_snapshot = {name.generation for name in valid}
    undone = {
        snapshot.name
        for snapshot in after.snapshots
        if snapshot.undone and snapshot.name.generation in with_valid_snapshot
    }
    lost = changed - undone
    if not lost:
        return []

    # 3. Of the rest, only those count that retention cannot have expired.
    return sorted(lost & certainly_kept(counted_by_retention((*before.snapshots, *after.snapshots)), policy))


def time_before_loss(before: Listing, lost: SnapshotName, policy: Policy) -> datetime:
    """Return a time for `--as-of` at which the bucket had the snapshot `lost`, and probably its chunks too.

    `before` is the last listing that showed the snapshot. For a listing at 12:00:00, the time is:

        12:00:01  without a log archive
        11:55:00  with a log archive, if the snapshot was stored an hour before
        11:59:02  with a log archive, if it was stored a minute before
    """
    # `--as-of` shows only what was stored before the second that it names. So each limit is a second later.
    second = timedelta(seconds=1)
    listed_at = before.wall + second

    # The latest time at which the snapshot can have been stored, with another second for the clocks' difference.
    age = next(timedelta(seconds=snapshot.age_seconds) for snapshot in before.snapshots if snapshot.name == lost)
    stored_by = before.wall + (before.ended - before.began) - age + 2 * second

    # A deletion may have begun with the chunks before that listing. Go back that far, but not before the snapshot.
    before_deletion = max(before.wall - DELETION_TAKES, stored_by)
    return min(before_deletion, listed_at) if policy.archive_interval else listed_at


def _is_unchanged(was: ListedSnapshot, now: ListedSnapshot | None, passed_seconds: float) -> bool:
    """Return whether a snapshot is still the same object. `now` is None if it is gone, or no longer valid.

    `passed_seconds` is the least time that has passed between the two listings.
    """
    if now is None or now.stored_bytes != was.stored_bytes:
        return False
    # An object that is overwritten gets a new date, so its snapshot is younger than it should be by now.
    return now.age_seconds >= was.age_seconds + passed_seconds
