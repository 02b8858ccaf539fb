"""Restore tests: compare a snapshot and its replay with a member's keys, and start etcd on the result.

1. Copy another member's database (see `reference`), and download the snapshot.
2. Compare the two files, and check the manifest's fingerprint if it has one.
3. Replay the log archive on this very snapshot, up to the last entry of the member's database, and compare again.
4. Restore the result with a recovery's steps, and start a temporary etcd on it that refuses every client (`rehearsal`).

Only step 1 writes whole databases: the later steps change the downloaded file in place. The comparisons read the files,
so they put no load on a member. The files stay in a private folder, which is deleted at the end.

A command can also test a bucket copy (`is_copy`). No member is compared then. S3 replicates objects in any order, so
a replay that ends at a missing object does not fail such a test.

A test ends in one of four ways:

- PASSED: no step has found a fault. That includes a test that could compare no member, and its findings say so.
- FAILED: the snapshot or its replay is unusable, or differs. The snapshot is not marked as bad, because a difference
  may be the member's fault. A test also fails if this machine cannot restore any snapshot, and its record says so.
- SKIPPED: this machine lacks the room or a new enough etcd, is overloaded, or may not read the log archive.
- An exception: a call has failed, or there is another local problem (permissions, disk). The test is tried again.

The first three are stored in the bucket, for all agents.
"""

import shutil
from collections.abc import Callable, Collection, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from datetime import datetime
from pathlib import Path
from time import perf_counter
from typing import IO

from agent.archive.replay import Replayer, Watch, unwatched
from agent.archive.search import archive_end, chunk_with, last_chunk, map_for_recovery, valid_manifests
from agent.archive.stages import Replay
from agent.bucket.client import S3Bucket
from agent.bucket.snapshot_download import InvalidSnapshot
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt
from agent.etcd.files.comparison import Comparison, compare, fingerprint_of
from agent.etcd.files.damage import Damage
from agent.host import scratch
from agent.host.disk import DataRoot
from agent.host.etcd_binary import installed_etcd
from agent.host.etcd_restore import restore_tool
from agent.host.pacing import Pace
from agent.host.scratch_database import ScratchDatabase
from agent.interfaces import ChunkStore, Clock
from agent.model.bucket.catalogue import newest_first, undone_names
from agent.model.bucket.log_archive import ChunkHeader
from agent.model.bucket.restore_results import with_earlier_failure
from agent.model.bucket.snapshot import Manifest, RestoreTestRecord, RestoreTestResult, SnapshotName
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import is_newer_minor
from agent.model.faults import NEEDS_REPAIR, CallError, Refused, Unavailable, Unusable
from agent.model.host.needs import Room, lack_for_restore_test
from agent.model.ids import MemberId
from agent.model.known import Unknown, UnknownReason
from agent.model.units import duration, timestamp
from agent.system import durable_files, heap, linux
from agent.tasks import rehearsal
from agent.tasks.context import TaskContext
from agent.tasks.reference import OTHER_HISTORY, Reference, copy_reference
from agent.tasks.replay import ArchiveTasks
from agent.tasks.runner import OnBytes

NAME = "drill"
"""The name of the working folder."""

MOST_ENTRIES = 1_000_000
MOST_CHUNKS = 7200
"""The most to replay on a snapshot that is not the newest. The archive may have days of writes after it.

So many chunks are two hours, if clients write in each second.
"""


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
        is_copy: bool = False,  # the bucket is a copy that S3 replicates from another site
        paced_by: Clock | None = None,  # for pauses that spare the local member's disk; None: there is no such member
    ) -> None:
        self._tools = _Tools(context, store, etcd, archive, is_copy, paced_by)
        self._bucket = bucket
        self._root = root

    def run(
        self, name: SnapshotName, on_bytes: OnBytes, differing: Collection[MemberId] = (), watch: Watch = unwatched
    ) -> Manifest:
        """Test the snapshot, store the result, and return the manifest. It is not compared with `differing` members."""
        manifest = self._manifest(name)
        record = self.result_for(manifest, on_bytes, differing, watch)
        if record.result is RestoreTestResult.FAILED:
            # Retention may have deleted the snapshot during the test. This raises then, so no failure is recorded.
            self._manifest(name)
        self._bucket.record_restore_test(record)
        return manifest

    def _manifest(self, name: SnapshotName) -> Manifest:
        """Return the snapshot's manifest. Raise Unavailable if it has been deleted."""
        manifest = self._bucket.manifest(name)
        if manifest is None:
            raise Unavailable(UnknownReason.FAILED, f"{name} has no manifest any more")
        return manifest

    def result_for(
        self, manifest: Manifest, on_bytes: OnBytes, differing: Collection[MemberId] = (), watch: Watch = unwatched
    ) -> RestoreTestRecord:
        """Test the snapshot and return the result, without storing it."""
        began = perf_counter()
        context = self._tools.context
        earlier = self._bucket.restore_tests_of(manifest.name)

        # `heap.trimming` returns the memory that the test frees to the system.
        with scratch.working_folder(self._root.scratch, NAME) as folder, heap.trimming():
            test = _Test(self._tools, manifest, folder, differing)
            result = test.run(on_bytes, watch)

        detail = "; ".join(test.findings)
        took = perf_counter() - began
        record = RestoreTestRecord(
            name=manifest.name,
            instance=context.instance,
            result=result,
            detail=detail,
            duration_seconds=took,
            age_seconds=0.0,  # it is not stored: a reader takes the age from S3
            compared_keys=test.compared_keys,
            instance_at_fault=test.instance_at_fault,
        )
        # An earlier failure of this snapshot stays in force until a test has compared all its keys.
        return with_earlier_failure(record, earlier, is_complete=test.is_complete)


@dataclass(frozen=True, slots=True)
class _Tools:
    """What all tests share: the arguments of `RestoreTests`."""

    context: TaskContext
    store: SnapshotStore
    etcd: EtcdClient
    archive: ArchiveTasks | None
    is_copy: bool
    paced_by: Clock | None

    @property
    def is_beside_member(self) -> bool:
        """Whether this machine also runs a member, whose disk and memory the test must spare."""
        return self.paced_by is not None


class _Ended(Exception):
    """A test's end before its last step. `str()` of it says why."""

    def __init__(self, result: RestoreTestResult, why: str) -> None:
        super().__init__(why)
        self.result = result


class _Test:
    """One test of one snapshot, and what it has found so far."""

    def __init__(self, tools: _Tools, manifest: Manifest, folder: Path, differing: Collection[MemberId]) -> None:
        self._tools = tools
        self._differing = differing
        self._manifest = manifest
        self._folder = folder

        # The two databases that are compared.
        self._backup = folder / "snapshot.db"  # the snapshot; after a replay, the replay's result
        self._copy = folder / "member.db"  # the copy of a member's database
        # `_copy_member` sets this to the member that it has copied, or to the reason why no member is compared.
        self._member: Reference | Unknown = OTHER_HISTORY

        self._leaves_out_entries = False  # the replay ends at the limit for an old snapshot

        # The outcome so far.
        self.findings: list[str] = []  # phrases for the operator
        self.compared_keys = False  # some keys were compared, with a member or with the fingerprint
        # Whether all keys were compared with a member, in the snapshot and in its replay. Only such a test can clear an
        # earlier failure. A fingerprint does not count, because it comes from the snapshot's own member.
        self.is_complete = False
        self.instance_at_fault = False  # the test has failed because this machine cannot restore any snapshot

    def run(self, on_bytes: OnBytes, watch: Watch) -> RestoreTestResult:
        """Run the steps, and return the result. `findings` then says what was compared, or why the test ended."""
        context = self._tools.context
        try:
            with self._checking_the_instance():  # without the two programs, end before any work
                restore_tool(context.binary)
                installed = installed_etcd(context.binary).version()

            self._require_room()
            self._copy_member()
            with _judging():
                self._download(on_bytes)
                self._check_snapshot(installed)

            # The snapshot has been compared by now. So a local problem in the replay gives a result, and no exception.
            with (
                _judging(fails="the log archive cannot be replayed: ", skips="the log archive was not replayed: "),
                self._checking_the_instance(),
            ):
                self._check_replay(on_bytes, watch)

            self._copy.unlink(missing_ok=True)  # nothing more is compared
            self._require_room()
            with _judging(), self._checking_the_instance():
                rehearsal.restore_and_start(context, self._backup, self._manifest.name.taken_at)
        except _Ended as end:
            self.findings.insert(0, str(end))
            return end.result

        return RestoreTestResult.PASSED

    @contextmanager
    def _checking_the_instance(self) -> Iterator[None]:
        """If the block fails, find out whether this machine is at fault. Then end the test, and blame no snapshot."""
        try:
            yield
        except Unusable:
            raise  # that is a proof against the backup, whatever else is wrong
        except (CallError, Damage, OSError) as error:
            tools = self._tools
            replays = None if tools.archive is None else tools.archive.etcd
            taken_at = self._manifest.name.taken_at
            fault = rehearsal.fault_of_instance(tools.context, replays, self._folder / "empty", taken_at)
            if fault is None:
                raise

            # A timeout, a killed program or a full disk may pass by itself, and does not show that a recovery fails.
            why = f"{tools.context.instance} cannot restore even an empty database: {fault}"
            if isinstance(fault, Unavailable):
                raise _Ended(RestoreTestResult.SKIPPED, why) from error

            self.instance_at_fault = True
            raise _Ended(RestoreTestResult.FAILED, why) from error

    # ---- the two files -----------------------------------------------------------------------------------------------

    def _require_room(self, member_bytes: int = 0) -> None:
        """Skip the test unless this machine has the disk space and memory for the largest of the test's databases.

        `member_bytes` is the size of a copy that is about to be written. Each step calls this again, because a replay
        may grow the database. The need is that of the whole test, so the test's own files count as free space.
        """
        with durable_files.refusing(f"reading {self._folder}"):
            sizes = [path.stat().st_size for path in (self._backup, self._copy) if path.exists()]
            free_bytes = shutil.disk_usage(self._folder).free + scratch.used_bytes(self._folder)

        context = self._tools.context
        room = Room(free_bytes, context.memory_bytes, linux.available_memory_bytes())
        database_bytes = max(self._manifest.size_bytes, member_bytes, *sizes)
        lack = lack_for_restore_test(room, database_bytes, beside_member=self._tools.is_beside_member)
        if lack is not None:
            why = f"there is no room to try a restore: {lack.describe(context.instance)}"
            raise _Ended(RestoreTestResult.SKIPPED, why)

    def _copy_member(self) -> None:
        """Copy a member's database to `_copy`. If none can be copied, `_member` says why, and the test goes on."""

        def store(member: Reference, blobs: Iterator[bytes]) -> None:
            self._require_room(member.size_bytes)
            with self._writing(self._copy) as (file, pause):
                for blob in blobs:
                    durable_files.write_fully(file, blob)
                    pause()

        tools = self._tools
        with durable_files.refusing(f"writing {self._copy}"):
            self._member = copy_reference(tools.etcd, tools.context.endpoint, self._manifest, store, self._differing)
            if isinstance(self._member, Unknown):
                self._copy.unlink(missing_ok=True)

    def _download(self, on_bytes: OnBytes) -> None:
        """Download the snapshot to `_backup`."""
        self._require_room()
        with durable_files.refusing(f"writing {self._backup}"), self._writing(self._backup) as (file, pause):

            def after_piece(done: int) -> None:
                on_bytes(done)
                pause()

            self._tools.store.fetch_into(self._manifest, file, after_piece)

    @contextmanager
    def _writing(self, path: Path) -> Iterator[tuple[IO[bytes], Callable[[], None]]]:
        """Provide a new file, and a function to call after each write. That function pauses for the member's disk."""
        clock = self._tools.paced_by
        with path.open("wb", buffering=0) as file:
            pause = (lambda: None) if clock is None else Pace(path, clock).wait
            yield file, pause

    # ---- the snapshot ------------------------------------------------------------------------------------------------

    def _check_snapshot(self, installed: str) -> None:
        """Check the snapshot's version, revision and fingerprint, and compare its keys with the member's.

        `installed` is the version of this machine's etcd.
        """
        manifest = self._manifest
        contents = bolt.read(self._backup)
        stored = contents.format_version

        if stored is not None and is_newer_minor(stored, installed):
            why = f"etcd {installed} is installed here, and the snapshot needs {stored}"
            raise _Ended(RestoreTestResult.SKIPPED, why)
        if contents.revision < manifest.name.revision:  # a higher one is fine: writes may have gone on
            why = f"its revision is {contents.revision}, expected at least {manifest.name.revision}"
            raise _Ended(RestoreTestResult.FAILED, why)

        has_fingerprint = self._check_fingerprint()

        # An undone snapshot has writes that the cluster has abandoned, so it would differ from a healthy member.
        # `consistent_index` is the last raft entry that a database has applied.
        if isinstance(self._member, Reference) and self._is_undone(contents.consistent_index):
            self._member = OTHER_HISTORY

        if isinstance(self._member, Reference):
            comparison = self._compare("the snapshot", contents.consistent_index, self._member)
            self.is_complete = comparison.is_complete
            self.findings.append(_describe(comparison, self._member))
        elif has_fingerprint:
            self.findings.append(f"no member was compared: {self._member.detail}")
        else:
            self.findings.append(f"no keys were compared: {self._member.detail}")

    def _is_undone(self, index: int) -> bool:
        """Return whether a rollback has undone the snapshot, whose last entry has this index."""
        # A rollback may not be marked yet. The member was copied after the snapshot was taken, so only a rollback
        # explains a snapshot with entries that the member lacks.
        is_ahead = index > bolt.read(self._copy).consistent_index
        return is_ahead or self._manifest.name in undone_names(self._tools.store.listed())

    def _check_fingerprint(self) -> bool:
        """Fail the test if the snapshot contradicts its manifest's fingerprint. Return whether the manifest has one."""
        wanted = self._manifest.fingerprint
        if wanted is None:
            return False

        # HashKV depends on what has been compacted, so it is computed for the fingerprint's own compact revision.
        computed = fingerprint_of(self._backup, self._manifest.name.revision, wanted.compact_revision)
        self.compared_keys = True
        if computed.key_count != wanted.key_count:
            raise _Ended(
                RestoreTestResult.FAILED, f"its key count is {computed.key_count}, expected {wanted.key_count}"
            )
        if computed.hash_kv != wanted.hash_kv:
            raise _Ended(RestoreTestResult.FAILED, f"its hash kv is {computed.hash_kv}, expected {wanted.hash_kv}")

        self.findings.append("revision, key count and HashKV are as the manifest says")
        return True

    def _compare(self, what: str, index: int, member: Reference) -> Comparison:
        """Return the comparison of the backup with the member, or fail the test if they differ.

        `what` names the backup in the message. `index` is that of the backup's last entry.
        """
        headline = f"{what} of {_member_of(self._manifest)} differs from the member {member.name}"
        try:
            comparison = compare(self._backup, self._copy)
            ours, theirs = bolt.read(self._backup), bolt.read(self._copy)
        except Damage as damage:
            raise _Ended(RestoreTestResult.FAILED, f"{headline}: one of the two has a damaged {damage}") from damage

        # `ours` is the backup, and `theirs` the member's database, which is the later of the two. So the backup must
        # not have a higher revision. A lower one is normal, unless the backup has applied all the member's entries.
        difference = comparison.difference
        is_behind = ours.revision < theirs.revision and index >= theirs.consistent_index
        if is_behind or ours.revision > theirs.revision:
            difference = difference or f"it has revision {ours.revision}, and the member {theirs.revision}"

        self.compared_keys |= comparison.compared_keys
        if difference:
            raise _Ended(RestoreTestResult.FAILED, f"{headline}: {difference}")

        return comparison

    # ---- the log archive ---------------------------------------------------------------------------------------------

    def _check_replay(self, on_bytes: OnBytes, watch: Watch) -> None:
        """Replay the log archive on the snapshot as a recovery would, and compare the result with the member."""
        archive = self._tools.archive
        manifest = self._manifest
        if archive is None:
            return

        # A later snapshot must not stand in for this one, so the replayer is given only the tested one.
        usable = newest_first(self._tools.store.listed(), manifest.name.generation)
        tested = [snapshot for snapshot in usable if snapshot.name == manifest.name]
        last = None
        if tested:  # otherwise this snapshot is no longer valid, and nothing is replayed
            last = self._last_chunk(archive, is_newest=tested == usable[:1])

        def load(_: Manifest) -> ScratchDatabase:
            if not self._backup.exists():  # the replay is repeated, and its first attempt has used the file up
                self._download(on_bytes)
            self._require_room()
            opened = ScratchDatabase.open(replace(archive.etcd, in_place=True), self._backup, manifest.etcd_version)
            return opened.with_promotions(manifest.members)

        replayer = Replayer(archive.chunks, tested, archive.manifest, load, watch=watch)
        replay = None if last is None else replayer.to_end(last)
        if replay is None:
            if self._tools.is_copy:  # the test of a copy always says how far its log archive leads
                self.findings.append("the log archive adds nothing to it")
            return

        # From here on, the replay's result is the backup. A replay that ends early fails the test, unless it has only
        # met a missing object that may still be in transit, or may have expired.
        self._backup = replay.database.path
        reach = _describe_reach(replay, archive.clock.wall())
        if replay.stopped:
            reach = f"{reach}, and ends early: {replay.stopped}"
            is_harmless = replay.lacks_a_chunk and self._may_lack_chunks(archive, replay.index)
            if not is_harmless:
                raise _Ended(RestoreTestResult.FAILED, reach)
        elif self._leaves_out_entries:
            reach = f"{reach}; later writes were not replayed on this old snapshot: `snapshot drill` tests a later one"
        elif self._tools.is_copy:
            reach = f"{reach}, where the copy ends"

        self.findings.append(reach)
        if isinstance(self._member, Reference):
            comparison = self._compare("the log archive's replay on the snapshot", replay.index, self._member)
            self.is_complete &= comparison.is_complete
            self.findings.append(f"after the replay, {_describe(comparison, self._member)}")

    def _last_chunk(self, archive: ArchiveTasks, *, is_newest: bool) -> ChunkHeader | None:
        """Return the header at which the replay ends, or None if there is nothing to replay.

        The header's `end` may be moved to an earlier index, which stops the replay there. If the archive's end cannot
        be read, that is noted as a finding, and the test counts as incomplete.
        """
        manifest = self._manifest
        end = archive_end(archive.chunks, manifest.name.generation)
        if end is None:
            return None

        last = end.header
        if last is None:
            self.is_complete = False
            self.findings.append("the log archive was not replayed: its newest chunks are damaged or archived")
            return None

        # Only the newest series is tested. If that series does not continue this snapshot, it normally has a later
        # snapshot of its own, which a recovery would use. So there is nothing to replay here.
        # In a bucket copy, that later snapshot may not have arrived. So a copy is replayed if an earlier series
        # continues this snapshot. The replayer finds the same series from `last`.
        own_end = last if last.series.continues(manifest) else None
        if own_end is None and self._tools.is_copy:
            own_end = map_for_recovery(archive.chunks, last).end_from(manifest)
        if own_end is None:
            return None

        # Stop at the member's last entry. A later entry could compact away the revision that is to be compared.
        index = own_end.end.index
        if isinstance(self._member, Reference):
            index = min(index, bolt.read(self._copy).consistent_index)
        if not is_newest and (limit := limit_for_old_snapshot(archive.chunks, manifest, own_end)) < index:
            self._leaves_out_entries = True
            self.is_complete = False  # an earlier failure may lie in the entries that it leaves out
            index = limit

        return last if index == own_end.end.index else replace(own_end, end=LogEnd(own_end.end.term, index))

    def _may_lack_chunks(self, archive: ArchiveTasks, after_index: int) -> bool:
        """Return whether chunks after this entry may be missing without a fault.

        In a bucket copy they may be in transit. Elsewhere they may have expired, if a later snapshot has their entries.
        """
        usable = newest_first(self._tools.store.listed(), self._manifest.name.generation)
        newest = valid_manifests(archive.manifest, (snapshot.name for snapshot in usable[:1]))  # at most one
        return self._tools.is_copy or any(manifest.raft_index > after_index for manifest in newest)


@contextmanager
def _judging(*, fails: str = "", skips: str = "") -> Iterator[None]:
    """Turn a `Refused` from the block into the test's result. `fails` and `skips` are the beginnings of the message.

    - If the backup itself is refused, the test fails.
    - If this instance or its permissions are at fault (`NEEDS_REPAIR`), the error is raised. With `skips`, the test is
      skipped instead.
    - `Unavailable`, such as a timeout, passes through, so that the test is tried again.
    """
    try:
        with scratch.translate_copy_errors("the snapshot"):
            yield
    except InvalidSnapshot as invalid:  # without its advice: a cluster that runs a test serves, and needs no restore
        raise _Ended(RestoreTestResult.FAILED, f"{fails}the snapshot is unusable: {invalid.fault}") from invalid
    except Refused as refused:
        if refused.unknown.why not in NEEDS_REPAIR:
            raise _Ended(RestoreTestResult.FAILED, f"{fails}{refused}") from refused
        if skips:
            raise _Ended(RestoreTestResult.SKIPPED, f"{skips}{refused}") from refused
        raise


def limit_for_old_snapshot(store: ChunkStore, base: Manifest, end: ChunkHeader) -> int:
    """Return the index of the last entry to replay on it. `end` is the last chunk of the series that continues it."""
    last_number = chunk_with(store, end, base.raft_index) + MOST_CHUNKS
    last = last_chunk(store, end, lambda chunk: chunk.number <= last_number) or end
    return min(last.end.index, base.raft_index + MOST_ENTRIES)


def _member_of(manifest: Manifest) -> str:
    """Return the name of the member that the snapshot was taken from.

    `instance` is only the second choice, because it may be the operator's machine that took the snapshot.
    """
    return next((member.name for member in manifest.members if member.id == manifest.member_id), manifest.instance)


def _describe(comparison: Comparison, member: Reference) -> str:
    """Return a phrase that says which keys were found equal."""
    if comparison.is_complete:
        return f"all keys and values at revision {comparison.revision} are as on {member.name}"
    if comparison.compared_keys:
        return f"the keys that have not changed since revision {comparison.revision} are as on {member.name}"
    return f"no keys were compared: every key has changed since revision {comparison.revision}, which is compacted"


def _describe_reach(replay: Replay[ScratchDatabase], now: datetime) -> str:
    """Return a phrase that says how far the replay got, and how old that state is."""
    at = replay.facts.at
    when = f"{timestamp(at)} ({duration(max(now, at) - at)} before this test)"
    return f"the log archive replays to revision {replay.database.revision} (entry {replay.index}), as of {when}"
