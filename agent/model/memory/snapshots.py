"""What an agent remembers of the snapshots in the bucket, and of their restore tests."""

from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ShippingState
from agent.model.bucket.rollback import is_current
from agent.model.bucket.snapshot import ListedSnapshot, Manifest, RestoreTestRecord, RestoreTestResult, SnapshotName
from agent.model.copying import replace
from agent.model.decision.tasks import RestoreTest, TaskEnded
from agent.model.etcd.cluster import MemberStatus
from agent.model.known import Unknown
from agent.model.observation import Observation, is_settled


@dataclass(frozen=True)
class SnapshotMemory:
    """The snapshots as last listed."""

    listed: tuple[ListedSnapshot, ...] | None = None
    read_at: datetime | None = None  # when they were listed

    # The manifests as last read. A manifest never changes, so a round does not read one of these again.
    manifest: Manifest | None = None  # of the newest snapshot that the generation could be restored from
    source_manifest: Manifest | None = None  # of the generation's source, read for an initial member's start
    served_manifest: Manifest | None = None  # of the last snapshot that a serving member took, read for a proof of loss

    # When the next snapshot is needed
    behind_since: datetime | None = None
    """Since when the local etcd has had other data than the snapshot of `manifest`."""
    archive_protected_at: datetime | None = None
    """When the log archive last protected every write. If it never has, when this member began to serve without that
    protection. None: the archive is off, or this member does not serve."""
    full_at_revision: int | None = None
    """The local etcd's revision when it first reported the present NOSPACE alarm. Before the history is compacted, a
    snapshot should reach this revision."""

    # Restore tests
    restore_test_at: datetime | None = None
    """When the last restore test ran, by its result in the bucket. An attempt here that failed for good counts too."""
    restore_test_failed_at: datetime | None = None  # when this agent last failed to run one
    restore_test_in_doubt: bool = False
    """Whether the last result that was read says that the test failed or was skipped. The agent then keeps reading the
    results."""

    def stored_at(self, name: SnapshotName) -> datetime | None:
        """Return the monotonic time at which S3 stored this snapshot, or None if the last listing does not show it."""
        age_seconds = next((listed.age_seconds for listed in self.listed or () if listed.name == name), None)
        if age_seconds is None or self.read_at is None:
            return None
        return self.read_at - timedelta(seconds=age_seconds)

    def after(self, observed: Observation, head: GenerationRecord | None, ended: TaskEnded | None) -> SnapshotMemory:
        """Return the memory after this round: what was read about snapshots, and a restore test that failed to run."""
        updated = self
        if not isinstance(observed.snapshots, Unknown):
            updated = replace(updated, listed=observed.snapshots, read_at=observed.now)
        if isinstance(observed.manifest, Manifest):
            updated = replace(updated, manifest=observed.manifest)
        if isinstance(observed.source_manifest, Manifest):
            updated = replace(updated, source_manifest=observed.source_manifest)
        if isinstance(observed.served_manifest, Manifest):
            updated = replace(updated, served_manifest=observed.served_manifest)

        local = observed.local
        if isinstance(local, MemberStatus):
            behind = _is_behind(updated, head, local)
            updated = replace(updated, behind_since=(self.behind_since or observed.now) if behind else None)

            # A full etcd still deletes keys, so its revision goes on rising. Keep the first revision of the alarm, or
            # the present one if that is lower.
            full_at = min(self.full_at_revision or local.revision, local.revision) if local.is_full else None
            updated = replace(updated, full_at_revision=full_at)

        # `last_drill` is the newest result of a restore test in the bucket, from any agent.
        if isinstance(observed.last_drill, RestoreTestRecord):
            ran_at = observed.now - timedelta(seconds=observed.last_drill.age_seconds)
            latest = max(ran_at, self.restore_test_at or ran_at)
            in_doubt = observed.last_drill.result is not RestoreTestResult.PASSED
            updated = replace(updated, restore_test_at=latest, restore_test_in_doubt=in_doubt)

        # This agent's own test has ended with an error. If it has proven the data unusable (`final`), it counts as a
        # test that ran. After any other error, `restore_test_at` stays as it was.
        if ended is not None and isinstance(ended.task, RestoreTest) and ended.trouble is not None:
            tested_at = ended.at if ended.final else updated.restore_test_at
            updated = replace(updated, restore_test_failed_at=ended.at, restore_test_at=tested_at)

        return replace(updated, archive_protected_at=_archive_protected_at(updated, observed))


def _is_behind(snapshots: SnapshotMemory, head: GenerationRecord | None, local: MemberStatus) -> bool:
    """Return whether the newest snapshot has other data than the local etcd: it lacks writes, or has undone ones.

    It is also true if no snapshot is known. Raft indexes can be compared only within a generation, so a snapshot of
    another generation always counts as behind.
    """
    manifest = snapshots.manifest
    if manifest is None or head is None or manifest.name.generation != head.generation:
        return True
    return not is_current(manifest, local)


def _archive_protected_at(snapshots: SnapshotMemory, observed: Observation) -> datetime | None:
    """Return `archive_protected_at`. The archive protects writes only while its series continues the newest snapshot.

    The result is a time, so that the rules can see for how long writes have been unprotected. The shipper's state
    `failing` would not show that: a mere election causes that state, and a shipper that hangs or lags never reaches it.
    """
    shipping = observed.shipping
    manifest = snapshots.manifest
    if shipping.state is ShippingState.OFF:
        return None

    # `newest` is the newest chunk. `saved_at` is the time before which the archive has every write.
    if shipping.newest is not None and manifest is not None and shipping.newest.series.continues(manifest):
        return shipping.saved_at

    # The archive protects nothing at present, so the time stands still for as long as this member serves.
    return (snapshots.archive_protected_at or observed.now) if is_settled(observed) else None
