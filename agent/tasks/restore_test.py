"""Restore tests: restore a snapshot, start etcd on it on loopback, and compare it with its manifest.

If the log archive continues the snapshot, it is replayed too, and compared with the local member at the same revision.
S3 fills a copy of the bucket in any order, so there a replay may end at an object that has not arrived.

The result is stored in the bucket for all agents. A test fails only if the backup is at fault. A local problem
(permissions, disk, tools) is raised to the caller, and the test is tried again later.
"""

from __future__ import annotations

import re
import shutil
from datetime import datetime
from pathlib import Path
from time import perf_counter

from agent.archive.replay import Replay
from agent.archive.search import archive_end, reach_finder
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt
from agent.etcd.fingerprints import compare_replay, describe_match, differences, fingerprint_at
from agent.host.client import EtcdBinary
from agent.host.disk import DataRoot
from agent.host.etcd_restore import restore, restore_tool
from agent.host.scratch import translate_copy_errors, working_folder
from agent.host.scratch_database import ScratchDatabase
from agent.host.scratch_etcd import scratch_etcd
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import Fingerprint, Manifest, RestoreTestRecord, RestoreTestResult, SnapshotName
from agent.model.etcd.versions import is_newer_minor
from agent.model.faults import TRANSIENT_REASONS, Refused, Unavailable
from agent.model.ids import PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.units import duration, size, timestamp
from agent.tasks.context import TaskContext
from agent.tasks.replay import ArchiveTasks
from agent.tasks.runner import OnBytes

TEST_SPACE = 3
"""The snapshot sizes that a test uses: the snapshot, the restored database and its log. As much must stay free."""

CONCLUSIVE_REASONS = frozenset({UnknownReason.DENIED, UnknownReason.OURS})
"""Reasons for an unknown fingerprint that a retry cannot fix: the revision is absent, or authentication is on."""

NOT_ARRIVED = re.compile(r" is missing$|^no sound snapshot follows the gap")
"""Matches why a replay stopped, if it lacks an object and found none damaged."""


class RestoreTests:
    """The restore test task."""

    def __init__(
        self,
        context: TaskContext,
        bucket: S3Bucket,
        store: SnapshotStore,
        etcd: EtcdClient,
        root: DataRoot,
        archive: ArchiveTasks | None,
        *,
        is_copy: bool = False,
    ) -> None:
        self._archive = archive
        self._is_copy = is_copy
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
        self._bucket.record_restore_test(self.result_for(manifest, on_bytes))
        return manifest

    def result_for(self, manifest: Manifest, on_bytes: OnBytes) -> RestoreTestRecord:
        """Test the snapshot, and store nothing."""
        began = perf_counter()
        result, detail = self._test(manifest, on_bytes)
        if result is RestoreTestResult.PASSED and self._archive is not None:
            result, replayed = self._test_archive(self._archive, manifest, on_bytes)
            detail = "; ".join(filter(None, (detail, replayed)))
        return RestoreTestRecord(manifest.name, self._context.instance, result, detail, perf_counter() - began)

    def _test(self, manifest: Manifest, on_bytes: OnBytes) -> tuple[RestoreTestResult, str]:
        free = shutil.disk_usage(self._root.scratch.parent).free
        if free < TEST_SPACE * 2 * manifest.size_bytes:
            room = f"{size(free)} are free, and {TEST_SPACE * 2} times {size(manifest.size_bytes)} wanted"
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
        restore_tool(self._context.binary)  # fail before the download if there is no tool
        self._store.fetch(manifest, folder / "snapshot.db", on_bytes)
        stored, installed = bolt.format_version(folder / "snapshot.db"), EtcdBinary(self._context.binary).version()
        if stored is not None and is_newer_minor(stored, installed):
            return RestoreTestResult.SKIPPED, f"etcd {installed} is installed here, and the snapshot needs {stored}"
        revision, fingerprint = self._restored_fingerprint(folder / "snapshot.db", manifest.name.revision)
        found = differences(manifest, revision, fingerprint)
        if found:
            return RestoreTestResult.FAILED, "; ".join(found)
        return RestoreTestResult.PASSED, describe_match(manifest, fingerprint)

    def _test_archive(
        self, archive: ArchiveTasks, manifest: Manifest, on_bytes: OnBytes
    ) -> tuple[RestoreTestResult, str]:
        """Replay the log archive as a recovery would, and compare the result with the local member."""
        end = archive_end(archive.chunks, manifest.name.generation)
        last = None if end is None else end.header
        adds_nothing = RestoreTestResult.PASSED, "the log archive adds nothing to it" if self._is_copy else ""
        if last is None or not self._is_continued(archive, manifest, last):
            return adds_nothing
        living = self._living_fingerprint(last)  # now, because the revision may be compacted soon
        try:
            with archive.replayer(on_bytes) as replayer:
                replay = replayer.to_end(last)
                if replay is None:
                    return adds_nothing
                reach = _describe_reach(replay, archive.clock.wall())
                if replay.stopped:
                    is_in_transit = self._is_copy and NOT_ARRIVED.search(replay.stopped)
                    result = RestoreTestResult.PASSED if is_in_transit else RestoreTestResult.FAILED
                    return result, f"{reach}, and ends early: {replay.stopped}"
                _, replayed = self._restored_fingerprint(replay.database.path, last.revision)
        except Refused as refused:
            if refused.unknown.why in TRANSIENT_REASONS:
                return RestoreTestResult.SKIPPED, f"the log archive was not replayed: {refused}"
            return RestoreTestResult.FAILED, f"the log archive cannot be replayed: {refused}"
        if self._is_copy:
            return RestoreTestResult.PASSED, f"{reach}, where the copy ends"
        agrees, compared = compare_replay(replayed, living)
        detail = f"{reach}, and at revision {last.revision} {compared}"
        return RestoreTestResult.PASSED if agrees else RestoreTestResult.FAILED, detail

    def _is_continued(self, archive: ArchiveTasks, manifest: Manifest, last: ChunkHeader) -> bool:
        """In a copy an earlier series counts too: the snapshot that begins the last one may not have arrived."""
        if self._is_copy:
            return reach_finder(archive.chunks, last)(manifest) is not None
        return last.series.continues(manifest)

    def _living_fingerprint(self, last: ChunkHeader) -> Fingerprint | Unknown:
        endpoint = self._context.endpoint
        if not endpoint:
            return Unknown(UnknownReason.UNREACHABLE, "no member answers this machine")
        try:
            cluster_id = self._etcd.membership(endpoint).cluster_id  # linearizable: the member catches up here
        except (Unavailable, Refused) as trouble:
            return trouble.unknown
        if cluster_id != last.series.cluster_id:
            return Unknown(UnknownReason.FAILED, "the local etcd is of another generation")
        return fingerprint_at(self._etcd, endpoint, last.revision)

    def _restored_fingerprint(self, snapshot: Path, at: int) -> tuple[int, Fingerprint | Unknown]:
        """Restore the snapshot beside itself, and return its revision and its fingerprint at the given one."""
        data = snapshot.with_name("data")
        url = PeerUrl("http://127.0.0.1:2380")  # unused: a single member never dials itself
        restore(
            restore_tool(self._context.binary),
            snapshot,
            data,
            name="drill",
            peer_url=url,
            token=snapshot.parent.name,
            initial_cluster=(("drill", url),),
            bump_revision=0,
        )
        with scratch_etcd(self._context.binary, data, "drill", force_new_cluster=False) as endpoint:
            fingerprint = fingerprint_at(self._etcd, endpoint, at)
        if isinstance(fingerprint, Unknown) and fingerprint.why not in CONCLUSIVE_REASONS:
            raise Unavailable(fingerprint.why, f"reading the restored snapshot: {fingerprint.detail}")
        with translate_copy_errors("the restored snapshot"):
            return bolt.read(data / "member" / "snap" / "db").revision, fingerprint


def _describe_reach(replay: Replay[ScratchDatabase], now: datetime) -> str:
    at = replay.facts.at
    when = f"{timestamp(at)} ({duration(max(now, at) - at)} before this test)"
    return f"the log archive replays to revision {replay.database.revision} (entry {replay.index}), as of {when}"
