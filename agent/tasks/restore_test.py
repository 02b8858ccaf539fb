"""Restore tests: restore a snapshot, start etcd on it on loopback, and compare it with its manifest.

The result is stored in the bucket for all agents. A test fails only if the snapshot is at fault. A local problem
(permissions, disk, tools) is raised to the caller, and the test is tried again later.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from time import perf_counter

from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt
from agent.etcd.fingerprints import describe_match, differences, fingerprint_at
from agent.host.disk import DataRoot
from agent.host.etcd_restore import restore, restore_tool
from agent.host.scratch import working_folder
from agent.host.scratch_etcd import scratch_etcd
from agent.model.faults import Refused, Unavailable
from agent.model.ids import PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.snapshot import Manifest, RestoreTestRecord, RestoreTestResult, SnapshotName
from agent.tasks.context import TaskContext, translate_copy_errors
from agent.tasks.runner import TRANSIENT_REASONS, OnBytes

TEST_SPACE = 3
"""The snapshot sizes that a test uses: the snapshot, the restored database and its log. As much must stay free."""

CONCLUSIVE_REASONS = frozenset({UnknownReason.DENIED, UnknownReason.OURS})
"""Reasons for an unknown fingerprint that a retry cannot fix: the revision is absent, or authentication is on."""


class RestoreTests:
    """The restore test task."""

    def __init__(
        self, context: TaskContext, bucket: S3Bucket, store: SnapshotStore, etcd: EtcdClient, root: DataRoot
    ) -> None:
        self._context = context
        self._bucket = bucket
        self._store = store
        self._etcd = etcd
        self._root = root

    def run(self, name: SnapshotName, on_bytes: OnBytes) -> Manifest:
        """Test the snapshot, store the result in the bucket, and return the manifest."""
        manifest = self._bucket.manifest(name)
        if manifest is None:
            raise Unavailable(UnknownReason.FAILED, f"{name} has no manifest any more")
        began = perf_counter()
        result, detail = self._test(manifest, on_bytes)
        took = perf_counter() - began
        self._bucket.record_restore_test(RestoreTestRecord(name, self._context.instance, result, detail, took))
        return manifest

    def _test(self, manifest: Manifest, on_bytes: OnBytes) -> tuple[RestoreTestResult, str]:
        free = shutil.disk_usage(self._root.scratch.parent).free
        if free < TEST_SPACE * 2 * manifest.size_bytes:
            room = f"{free / 1e6:.0f} MB are free, and {TEST_SPACE * 2} times {manifest.size_bytes / 1e6:.0f} MB wanted"
            return RestoreTestResult.SKIPPED, f"there is no room to try a restore: {room}"
        try:
            with working_folder(self._root.scratch, "drill") as folder:
                return self._restore_and_compare(manifest, folder, on_bytes)
        except Refused as refused:
            if refused.unknown.why in TRANSIENT_REASONS:
                raise
            return RestoreTestResult.FAILED, str(refused)

    def _restore_and_compare(
        self, manifest: Manifest, folder: Path, on_bytes: OnBytes
    ) -> tuple[RestoreTestResult, str]:
        snapshot, data = folder / "snapshot.db", folder / "data"
        tool = restore_tool(self._context.binary)  # fail before the download if there is no tool
        self._store.fetch(manifest, snapshot, on_bytes)
        url = PeerUrl("http://127.0.0.1:2380")  # unused: a single member never dials itself
        restore(
            tool,
            snapshot,
            data,
            name="drill",
            peer_url=url,
            token=f"drill-{manifest.sha256[:8]}",
            initial_cluster=(("drill", url),),
            bump_revision=0,
        )
        with scratch_etcd(self._context.binary, data, "drill", force_new_cluster=False) as endpoint:
            fingerprint = fingerprint_at(self._etcd, endpoint, manifest.name.revision)
        if isinstance(fingerprint, Unknown) and fingerprint.why not in CONCLUSIVE_REASONS:
            raise Unavailable(fingerprint.why, f"reading the restored snapshot: {fingerprint.detail}")
        with translate_copy_errors("the restored snapshot"):
            revision = bolt.read(data / "member" / "snap" / "db").revision
        found = differences(manifest, revision, fingerprint)
        if found:
            return RestoreTestResult.FAILED, "; ".join(found)
        return RestoreTestResult.PASSED, describe_match(manifest, fingerprint)
