"""Finds the snapshots that a rollback has undone. In a rollback, all disks are replaced by older copies.

After a rollback, one generation has two histories, and neither revision, index nor term shows which one is current. Nor
does the order of arrival in the bucket: a slow upload arrives late, and a copied bucket has new dates.

The proof needs no clock: list the snapshots, make a linearizable read, then ask that member for its revision. A listed
snapshot with a higher revision holds writes that the cluster no longer has. The snapshot task stores the current state
and then marks such snapshots as undone. Among the rest, the highest revision is the newest again.

Marking may be interrupted. So a snapshot stays due while `above_revision` finds any, even those that `not_undone`
omits.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import timedelta
from math import inf

from agent.model.bucket.snapshot import IMPORTED_GENERATION, ListedSnapshot, Manifest, SnapshotName
from agent.model.etcd.cluster import MemberStatus
from agent.model.ids import GenerationNumber

CLEARLY_LATER = timedelta(minutes=15)
"""More than any clock error: S3 rejects requests from an instance whose clock is off by more than this."""


def is_ahead(manifest: Manifest, status: MemberStatus) -> bool:
    """Return whether the snapshot has entries that this member lacks: it lags, or its disk was rolled back."""
    end = manifest.end
    return manifest.name.revision > status.revision or end.index > status.applied_index or end.term > status.raft_term


def is_current(manifest: Manifest, status: MemberStatus) -> bool:
    """Return whether the snapshot holds exactly what this member has applied."""
    return manifest.raft_index >= status.applied_index and not is_ahead(manifest, status)


def above_revision(listed: Iterable[ListedSnapshot], generation: GenerationNumber, revision: int) -> list[SnapshotName]:
    """Return a generation's valid snapshots with a higher revision. Imported ones share no history, so never count."""
    names = (each.name for each in listed if each.sound and each.name.generation == generation != IMPORTED_GENERATION)
    return sorted(name for name in names if name.revision > revision)


def not_undone(listed: Iterable[ListedSnapshot]) -> list[ListedSnapshot]:
    """Return the valid snapshots, except undone ones without a mark (`snapshot take` of older agents sets none).

    The last stored snapshot overrides a higher revision only if it is clearly later by both S3's clock and the
    instances' clocks. A slow upload or a copy distorts the former, a wrong clock the latter.
    """
    usable = [each for each in listed if each.sound]
    last = {each.name.generation: each for each in sorted(usable, key=lambda each: (-each.age_seconds, each.name))}
    return [each for each in usable if not _undoes(last[each.name.generation], each)]


def _undoes(last: ListedSnapshot, other: ListedSnapshot) -> bool:
    if last.name.revision >= other.name.revision or last.name.generation == IMPORTED_GENERATION:
        return False
    stored_later = timedelta(seconds=other.age_seconds - last.age_seconds)
    return min(stored_later, last.name.taken_at - other.name.taken_at) >= CLEARLY_LATER


def seconds_since_rollback(listed: Iterable[ListedSnapshot], generation: GenerationNumber) -> float:
    """Return how long ago this generation's last rollback was marked, by S3's clock. Infinite if there was none."""
    return min((each.age_seconds for each in listed if each.undone and each.name.generation == generation), default=inf)
