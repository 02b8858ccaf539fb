"""Finds the snapshots that a rollback has undone. In a rollback, all disks are replaced by older copies.

After a rollback, one generation has two histories, and neither revision, index nor term shows which one is current. Nor
does the order of arrival in the bucket: a slow upload arrives late, and a copied bucket has new dates.

The proof of a rollback needs no clock:

1. List the snapshots, make a linearizable read, then ask the voters for their revisions.
2. A listed snapshot with a higher revision than a majority of the voters holds writes that the cluster no longer has.
   One member proves nothing, because its own data may be wrong.
3. The snapshot task stores the current state, and then marks such snapshots as undone. Among the remaining snapshots,
   the one with the highest revision is the newest again.

Only a mark makes a snapshot undone. The task may be interrupted before it has marked all. So a new snapshot, whose task
marks the rest, is due for as long as `undone_by` returns any.

`is_ahead` and `is_current` compare a snapshot with one member. The rules use them to judge whether a new one is needed.
"""

from collections.abc import Iterable
from datetime import datetime
from math import inf

from agent.model.bucket.snapshot import IMPORTED_GENERATION, ListedSnapshot, Manifest, SnapshotName
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.comparison import Comparison
from agent.model.ids import GenerationNumber


def is_ahead(manifest: Manifest, status: MemberStatus) -> bool:
    """Return whether the snapshot has raft entries that this member lacks: it lags, or its disk was rolled back."""
    return manifest.end.index > status.applied_index or manifest.end.term > status.raft_term


def is_current(manifest: Manifest, status: MemberStatus) -> bool:
    """Return whether the snapshot holds exactly what this member has applied."""
    has_every_entry = manifest.raft_index >= status.applied_index
    # Compare the revision too: a snapshot of a member that differs may lack writes at the same raft index.
    return has_every_entry and manifest.name.revision == status.revision and not is_ahead(manifest, status)


def above_revision(listed: Iterable[ListedSnapshot], generation: GenerationNumber, revision: int) -> list[SnapshotName]:
    """Return a generation's valid snapshots whose revision is above `revision`, oldest first.

    For `IMPORTED_GENERATION` return none: imports may be of different clusters, so their revisions do not compare.
    """
    names = (
        snapshot.name
        for snapshot in listed
        if snapshot.sound and snapshot.name.generation == generation and generation != IMPORTED_GENERATION
    )
    return sorted(name for name in names if name.revision > revision)


def undone_by(
    comparison: Comparison, status: MemberStatus, listed: Iterable[ListedSnapshot], generation: GenerationNumber
) -> list[SnapshotName]:
    """Return the snapshots that are still to be marked as undone: none, unless a majority of the voters has answered.

    `status` is the local member's, and `comparison` has the voters' revisions. A snapshot is undone if its revision is
    above this member's, and also above the highest that a majority can have at this member's committed index.

    That limit allows for voters that only lag, because each raft entry adds at most one revision. For example, a voter
    with revision 50 at index 100 can have up to revision 53 at index 103.
    """
    of_majority = comparison.highest_revision(status.committed_index)
    return [] if of_majority is None else above_revision(listed, generation, max(of_majority, status.revision))


def seconds_since_rollback(listed: Iterable[ListedSnapshot], generation: GenerationNumber) -> float:
    """Return how long ago this generation's last rollback was marked, by S3's clock. Infinite if there was none."""
    # The newest object of an undone snapshot is its `.bad` mark, so the snapshot has the age of that mark.
    return min(
        (snapshot.age_seconds for snapshot in listed if snapshot.undone and snapshot.name.generation == generation),
        default=inf,
    )


def present_since(
    listed: Iterable[ListedSnapshot], generation: GenerationNumber, noticed_at: datetime | None
) -> datetime | None:
    """Return the time before which the generation's snapshots may be of an abandoned history. None: no rollback.

    `noticed_at` is the last rollback that the log archive shows. That may be off or late, so the marks count too.
    A snapshot without a mark proves nothing: the cluster may have passed its revision again before the marking.
    """
    undone = (snapshot.name for snapshot in listed if snapshot.undone)
    times = (name.taken_at for name in undone if name.generation == generation)
    return max(filter(None, (noticed_at, *times)), default=None)
