"""Which snapshots hold a state that was undone, because all disks were put back to an older copy. Pure.

After such a rollback one generation has two histories, and neither revision, index nor term tells which one lives.
The order of arrival in the bucket does not either: a slow upload arrives late, and a copied bucket has new dates.

The proof needs no clock: list the snapshots, make a linearizable read, then ask that member for its revision. A
listed snapshot with a higher revision holds writes that the cluster has given up. The snapshot task stores the living
state and then marks those as undone. Among the rest the highest revision is the newest again.

The marking may be interrupted. So a snapshot stays due while `beyond` finds any, even those that `standing` leaves out.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import timedelta
from math import inf

from agent.model.cluster import MemberStatus
from agent.model.ids import GenerationNumber
from agent.model.snapshot import ELSEWHERE, Listed, Manifest, SnapshotName

CLEARLY_LATER = timedelta(minutes=15)
"""S3 rejects the requests of an instance whose clock is off by more."""


def is_ahead(manifest: Manifest, status: MemberStatus) -> bool:
    """Whether the snapshot has entries that this member lacks: the member lags, or its disk was put back."""
    end = manifest.end
    return manifest.name.revision > status.revision or end.index > status.applied_index or end.term > status.raft_term


def is_current(manifest: Manifest, status: MemberStatus) -> bool:
    """Whether the snapshot holds what this member has applied, and nothing else."""
    return manifest.raft_index >= status.applied_index and not is_ahead(manifest, status)


def beyond(listed: Iterable[Listed], generation: GenerationNumber, revision: int) -> list[SnapshotName]:
    """The sound snapshots of a generation with a higher revision. Those made elsewhere share no history."""
    names = (each.name for each in listed if each.usable and each.name.generation == generation != ELSEWHERE)
    return sorted(name for name in names if name.revision > revision)


def standing(listed: Iterable[Listed]) -> list[Listed]:
    """The sound snapshots, without those that were undone and have no mark: `snapshot take` of older agents sets none.

    The last one stored counts against a higher revision only if S3's clock and the instances' both call it clearly
    later. A slow upload or a copy changes the first, a wrong clock the second.
    """
    sound = [each for each in listed if each.usable]
    last = {each.name.generation: each for each in sorted(sound, key=lambda each: (-each.age_seconds, each.name))}
    return [each for each in sound if not _undoes(last[each.name.generation], each)]


def _undoes(last: Listed, other: Listed) -> bool:
    if last.name.revision >= other.name.revision or last.name.generation == ELSEWHERE:
        return False
    stored_later = timedelta(seconds=other.age_seconds - last.age_seconds)
    return min(stored_later, last.name.taken_at - other.name.taken_at) >= CLEARLY_LATER


def revisions_undone(listed: Iterable[Listed], source: SnapshotName) -> int:
    """How far the undone history went beyond this snapshot. Clients have seen those revisions, too."""
    undone = (each.name.revision for each in listed if each.undone and each.name.generation == source.generation)
    return max(0, max(undone, default=0) - source.revision)


def seconds_since(listed: Iterable[Listed], generation: GenerationNumber) -> float:
    """How long ago the last rollback of this generation was marked, by S3's clock. Infinite without one."""
    return min((each.age_seconds for each in listed if each.undone and each.name.generation == generation), default=inf)
