"""Restore tests: restore a snapshot, start etcd on it on loopback, and compare its keys with the cluster's.

The cluster's side is the manifest's fingerprint, or else the local member's at the snapshot's revision. If the log
archive continues the snapshot, it is replayed too, and compared with the local member at the same revision.
S3 fills a copy of the bucket in any order, so there a replay may end at an object that has not arrived.

The database is written twice: by the download, and by etcd's restore tool. The replay then uses up the download. It
cannot use the restored copy, whose etcd may have let leases expire.

The result is stored in the bucket for all agents. A test fails only if the backup is at fault. A local problem
(permissions, disk, tools) is raised to the caller, and the test is tried again later.
"""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import partial
from pathlib import Path
from time import perf_counter
from typing import IO

from agent.archive.replay import Replay, Replayer
from agent.archive.search import archive_end, reach_finder
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt
from agent.etcd.fingerprints import compare_with_cluster, differences, fingerprint_at, is_brief_to_scan, read_into_cache
from agent.host.client import EtcdBinary
from agent.host.disk import DataRoot
from agent.host.etcd_restore import restore, restore_in_place, restore_tool
from agent.host.pacing import Pace
from agent.host.scratch import translate_copy_errors, working_folder
from agent.host.scratch_database import ScratchDatabase, require_room
from agent.host.scratch_etcd import scratch_etcd, timeout_for
from agent.interfaces import Clock
from agent.model.bucket.catalogue import undone_names
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.snapshot import (
    Fingerprint,
    ListedSnapshot,
    Manifest,
    Origin,
    RestoreTestRecord,
    RestoreTestResult,
    SnapshotName,
)
from agent.model.etcd.cluster import Membership
from agent.model.etcd.versions import is_newer_minor
from agent.model.faults import TRANSIENT_REASONS, CallError, Refused, Unavailable
from agent.model.host.needs import restore_space
from agent.model.ids import ClientUrl, ClusterId, PeerUrl
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.units import duration, size, timestamp
from agent.system import durable_files
from agent.tasks.context import TaskContext
from agent.tasks.replay import ArchiveTasks
from agent.tasks.runner import OnBytes
from agent.tasks.snapshot import SnapshotTasks

NAME = "drill"

CONCLUSIVE_REASONS = frozenset({UnknownReason.DENIED, UnknownReason.OURS})
"""Reasons for an unknown fingerprint that a retry cannot fix: the revision is absent, or authentication is on."""

NOT_ARRIVED = re.compile(r" is missing$|^no valid snapshot follows the gap")
"""Matches why a replay stopped, if it lacks an object and found none damaged."""

COMPACTED = Unknown(UnknownReason.DENIED, "the cluster has compacted that revision; test a new snapshot")
NO_FINGERPRINT = Unknown(UnknownReason.NOT_ASKED, "it has no fingerprint, and is not of the running cluster's history")


@dataclass(frozen=True, slots=True)
class _Expected:
    """What a test compares with. It is read first, because the cluster may soon compact these revisions."""

    manifest: Manifest
    at_snapshot: Fingerprint | Unknown
    last: ChunkHeader | None  # the end of the log archive; None: it does not continue the snapshot
    at_last: Fingerprint | Unknown
    listed: Sequence[ListedSnapshot]  # a later snapshot would make the replay download that one too

    @property
    def needs_new_snapshot(self) -> bool:
        """Whether the snapshot's keys cannot be compared, and the cause is not another history or authentication."""
        found = self.at_snapshot
        return isinstance(found, Unknown) and found.why not in (UnknownReason.NOT_ASKED, UnknownReason.OURS)


@dataclass(frozen=True, slots=True)
class _Outcome:
    result: RestoreTestResult
    detail: str
    compared_keys: bool = False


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
        paced_by: Clock | None = None,  # None: no member shares the disk
    ) -> None:
        self._paced_by = paced_by
        self._archive = archive
        self._is_copy = is_copy
        self._context = context
        self._bucket = bucket
        self._store = store
        self._etcd = etcd
        self._root = root

    def run(self, name: SnapshotName, on_bytes: OnBytes, snapshots: SnapshotTasks | None = None) -> Manifest:
        """Test the snapshot, store the result in the bucket, and return the manifest.

        With `snapshots`, go on to a new one if the member gives no fingerprint for this one, as after a compaction.
        """
        manifest = self._manifest(name)
        record = self.result_for(manifest, on_bytes, snapshots)
        if record.result is RestoreTestResult.FAILED:
            self._manifest(record.name)  # retention may have deleted it during the test
        self._bucket.record_restore_test(record)
        return manifest

    def _manifest(self, name: SnapshotName) -> Manifest:
        manifest = self._bucket.manifest(name)
        if manifest is None:
            raise Unavailable(UnknownReason.FAILED, f"{name} has no manifest any more")
        return manifest

    def result_for(
        self, manifest: Manifest, on_bytes: OnBytes, snapshots: SnapshotTasks | None = None
    ) -> RestoreTestRecord:
        """Do as `run`, but do not store the result."""
        began = perf_counter()
        with working_folder(self._root.scratch, "drill") as folder:
            free, needed = shutil.disk_usage(folder).free, restore_space(manifest.size_bytes, replays=False)
            if free < needed:
                room = f"{size(free)} are free, and it takes {size(needed)}"
                found = _Outcome(RestoreTestResult.SKIPPED, f"there is no room to try a restore: {room}")
            else:
                restore_tool(self._context.binary)  # fail before any work if there is no tool
                expected, file = self._expected(manifest, folder), folder / "snapshot.db"
                found = self._test(expected, file, on_bytes)
                renews = expected.needs_new_snapshot and found.result is not RestoreTestResult.FAILED
                if snapshots is not None and renews and (new := self._new_snapshot(snapshots, manifest, on_bytes)):
                    file.unlink(missing_ok=True)
                    manifest, found = new, self._test(self._expected(new, folder), file, on_bytes)
        me, took = self._context.instance, perf_counter() - began
        return RestoreTestRecord(manifest.name, me, found.result, found.detail, took, compared_keys=found.compared_keys)

    # ---- the cluster's side ------------------------------------------------------------------------------------------

    def _expected(self, manifest: Manifest, folder: Path) -> _Expected:
        last, revision = self._last_chunk(manifest), manifest.name.revision
        listed = () if last is None else self._store.listed()
        is_a_members = manifest.is_of_a_running_member and manifest.origin is not Origin.IMPORT
        of_snapshot = {revision} if manifest.fingerprint is None and is_a_members else set()
        of_replay = {last.revision} if last is not None and last.end.index > manifest.raft_index else set()
        wanted = of_snapshot | of_replay
        try:
            living = self._living_fingerprints(manifest.cluster_id, wanted, folder) if wanted else {}
        except (Unavailable, Refused) as trouble:
            living = dict.fromkeys(wanted, trouble.unknown)
        at_last = NO_FINGERPRINT if last is None else living.get(last.revision, NO_FINGERPRINT)
        return _Expected(manifest, manifest.fingerprint or living.get(revision, NO_FINGERPRINT), last, at_last, listed)

    def _new_snapshot(self, snapshots: SnapshotTasks, old: Manifest, on_bytes: OnBytes) -> Manifest | None:
        """Take none after a recovery during the test, or while a member has no name yet: see `upkeep.snapshots`."""
        members = self._etcd.membership(self._context.endpoint)
        if members.cluster_id != old.cluster_id or not all(each.started for each in members.members):
            return None
        may_scan = not self._has_followers(members)
        return snapshots.take(old.name.generation, Origin.SCHEDULE, None, on_bytes, for_test=may_scan)

    def _has_followers(self, members: Membership) -> bool:
        return len(members.voters) > 1 and self._etcd.status(self._context.endpoint).leads

    def _last_chunk(self, manifest: Manifest) -> ChunkHeader | None:
        """In a copy an earlier series counts too: the snapshot that begins the last one may not have arrived."""
        if self._archive is None:
            return None
        end = archive_end(self._archive.chunks, manifest.name.generation)
        if end is None or end.header is None:
            return None
        if self._is_copy:
            return None if reach_finder(self._archive.chunks, end.header)(manifest) is None else end.header
        return end.header if end.header.series.continues(manifest) else None

    def _living_fingerprints(
        self, cluster_id: ClusterId | None, revisions: set[int], folder: Path
    ) -> dict[int, Fingerprint | Unknown]:
        """Return the member's fingerprints. If a scan would block it for long, or it has followers, scan a copy."""
        etcd, endpoint = self._etcd, self._context.endpoint
        if not endpoint:
            raise Unavailable(UnknownReason.UNREACHABLE, "no member is compared from this machine")
        members = etcd.membership(endpoint)  # linearizable: the member catches up here
        if members.cluster_id != cluster_id:
            raise Unavailable(UnknownReason.NOT_ASKED, "the running etcd is of another generation")
        keyspace = etcd.keyspace(endpoint)
        if max(revisions) < keyspace.compact_revision:
            return dict.fromkeys(revisions, COMPACTED)
        if is_brief_to_scan(keyspace, self._context.memory_bytes) and not self._has_followers(members):
            read_into_cache(self._root.data)
            return {each: self._unless_compacted(endpoint, each, timedelta(0)) for each in sorted(revisions)}
        copy = folder / "member.db"
        require_room(folder, keyspace.size_bytes)
        try:
            with self._writing(copy) as (file, pause), closing(etcd.snapshot(endpoint)) as blobs:
                for blob in blobs:
                    durable_files.write_fully(file, blob)
                    pause()
            extra = timeout_for(copy)
            with self._restored(copy, in_place=True) as data, self._serving(data) as scratch:
                return {each: self._unless_compacted(scratch, each, extra) for each in revisions}
        finally:
            copy.unlink(missing_ok=True)

    def _unless_compacted(self, endpoint: ClientUrl, revision: int, extra: timedelta) -> Fingerprint | Unknown:
        found = fingerprint_at(self._etcd, endpoint, revision, extra)
        is_refused = isinstance(found, Unknown) and found.why is UnknownReason.DENIED
        return COMPACTED if is_refused and revision <= self._etcd.keyspace(endpoint).compact_revision else found

    # ---- the backup's side -------------------------------------------------------------------------------------------

    def _test(self, expected: _Expected, file: Path, on_bytes: OnBytes) -> _Outcome:
        try:
            self._fetch(expected.manifest, file, on_bytes)
            first = self._test_snapshot(expected, file)
        except Refused as refused:
            if refused.unknown.why in TRANSIENT_REASONS:
                raise
            return _Outcome(RestoreTestResult.FAILED, str(refused))
        if first.result is not RestoreTestResult.PASSED or self._archive is None:
            return first
        try:
            second = self._test_archive(self._archive, expected, file, on_bytes)
        except Refused as refused:
            if refused.unknown.why in TRANSIENT_REASONS:
                second = _Outcome(RestoreTestResult.SKIPPED, f"the log archive was not replayed: {refused}")
            else:
                second = _Outcome(RestoreTestResult.FAILED, f"the log archive cannot be replayed: {refused}")
        detail = "; ".join(filter(None, (first.detail, second.detail)))
        return _Outcome(second.result, detail, first.compared_keys or second.compared_keys)

    def _test_snapshot(self, expected: _Expected, file: Path) -> _Outcome:
        manifest, wanted = expected.manifest, expected.at_snapshot
        stored, installed = bolt.format_version(file), EtcdBinary(self._context.binary).version()
        if stored is not None and is_newer_minor(stored, installed):
            why = f"etcd {installed} is installed here, and the snapshot needs {stored}"
            return _Outcome(RestoreTestResult.SKIPPED, why)
        with self._restored(file, in_place=False) as data:
            revision = bolt.read(data / "member" / "snap" / "db").revision
            seen = self._fingerprint(data, manifest.name.revision, wanted)
        if found := differences(manifest, revision, seen):
            return _Outcome(RestoreTestResult.FAILED, "; ".join(found), _both_known(seen, manifest.fingerprint))
        if _both_known(seen, manifest.fingerprint):
            return _Outcome(RestoreTestResult.PASSED, "revision, key count and HashKV are as the manifest says", True)
        if _both_known(seen, wanted) and seen != wanted and manifest.name in undone_names(self._store.listed()):
            wanted = NO_FINGERPRINT
        return _compared("the revision is as the manifest says, and", seen, wanted)

    def _test_archive(self, archive: ArchiveTasks, expected: _Expected, file: Path, on_bytes: OnBytes) -> _Outcome:
        """Replay the log archive as a recovery would, and compare the result with the local member."""

        fetched = [expected.manifest]

        def load(base: Manifest) -> ScratchDatabase:
            if not fetched or fetched.pop() != base:
                file.unlink(missing_ok=True)
                require_room(file.parent, base.size_bytes)
                self._fetch(base, file, on_bytes)
            return ScratchDatabase.open(replace(archive.etcd, in_place=True), file, base.etcd_version)

        last = expected.last
        replay = (
            None if last is None else Replayer(archive.chunks, expected.listed, archive.manifest, load).to_end(last)
        )
        if last is None or replay is None:
            return _Outcome(RestoreTestResult.PASSED, "the log archive adds nothing to it" if self._is_copy else "")
        reach = _describe_reach(replay, archive.clock.wall())
        if replay.stopped:
            is_in_transit = self._is_copy and NOT_ARRIVED.search(replay.stopped)
            result = RestoreTestResult.PASSED if is_in_transit else RestoreTestResult.FAILED
            return _Outcome(result, f"{reach}, and ends early: {replay.stopped}")
        with self._restored(replay.database.path, in_place=True) as data:
            replayed = self._fingerprint(data, last.revision, expected.at_last)
        if self._is_copy:
            return _Outcome(RestoreTestResult.PASSED, f"{reach}, where the copy ends")
        return _compared(f"{reach}, and at revision {last.revision}", replayed, expected.at_last)

    def _fingerprint(self, data: Path, at: int, like: Fingerprint | Unknown) -> Fingerprint | Unknown:
        """Return the fingerprint of a restored directory. HashKV needs it compacted as far as the other side."""
        extra = timeout_for(data)
        with self._serving(data) as endpoint:
            read = partial(fingerprint_at, self._etcd, endpoint, at, extra)
            found = read()
            if (
                isinstance(found, Fingerprint)
                and isinstance(like, Fingerprint)
                and found.compact_revision < like.compact_revision
            ):
                with suppress(CallError):  # HashKV need not wait for the end of a compaction
                    self._etcd.compact(endpoint, like.compact_revision)
                found = known_or(read(), found)
        if isinstance(found, Unknown) and found.why not in CONCLUSIVE_REASONS:
            raise Unavailable(found.why, f"reading the restored snapshot: {found.detail}")
        return found

    # ---- files -------------------------------------------------------------------------------------------------------

    def _fetch(self, manifest: Manifest, into: Path, on_bytes: OnBytes) -> None:
        with self._writing(into) as (file, pause):

            def after_piece(done: int) -> None:
                on_bytes(done)
                pause()

            self._store.fetch_into(manifest, file, after_piece)

    @contextmanager
    def _writing(self, path: Path) -> Iterator[tuple[IO[bytes], Callable[[], None]]]:
        """Provide a new file, and the function to call after each write to it."""
        pace = self._pace(path)
        with durable_files.refusing(f"writing {path}"), path.open("wb", buffering=0) as file:
            yield file, (lambda: None) if pace is None else pace.wait

    def _pace(self, path: Path) -> Pace | None:
        return None if self._paced_by is None else Pace(path, self._paced_by)

    @contextmanager
    def _restored(self, snapshot: Path, *, in_place: bool) -> Iterator[Path]:
        """Provide a data directory beside the snapshot, and delete it afterwards."""
        data, tool = snapshot.with_name("data"), restore_tool(self._context.binary)
        url = PeerUrl("http://127.0.0.1:2380")  # unused: a single member never dials itself
        run = restore_in_place if in_place else partial(restore, pace=self._pace(data / "member" / "snap" / "db"))
        try:
            with translate_copy_errors("the restored snapshot"):
                run(
                    tool, snapshot, data, name=NAME, peer_url=url, token=data.parent.name, initial_cluster=[(NAME, url)]
                )
                yield data
        finally:
            shutil.rmtree(data, ignore_errors=True)

    def _serving(self, data: Path) -> AbstractContextManager[ClientUrl]:
        return scratch_etcd(self._context.binary, data, NAME, force_new_cluster=False)


def _both_known(*sides: Fingerprint | Unknown | None) -> bool:
    return all(isinstance(each, Fingerprint) for each in sides)


def _compared(before: str, seen: Fingerprint | Unknown, wanted: Fingerprint | Unknown) -> _Outcome:
    agrees, what = compare_with_cluster(seen, wanted)
    result = RestoreTestResult.PASSED if agrees else RestoreTestResult.FAILED
    return _Outcome(result, f"{before} {what}", _both_known(seen, wanted))


def _describe_reach(replay: Replay[ScratchDatabase], now: datetime) -> str:
    at = replay.facts.at
    when = f"{timestamp(at)} ({duration(max(now, at) - at)} before this test)"
    return f"the log archive replays to revision {replay.database.revision} (entry {replay.index}), as of {when}"
