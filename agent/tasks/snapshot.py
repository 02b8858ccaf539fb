"""Uploads snapshots to the bucket: of the running local etcd, or rescued from the whole raft log of a stopped one.

`take` streams a snapshot from etcd, and `rescue` makes one from the member's files. `take` can serve as a rescue too,
if the running etcd has applied its whole raft log.

The member's data directory is only read. `rescue` replays the log on a copy of the database.
"""

import logging
import math
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager
from datetime import timedelta
from itertools import chain
from pathlib import Path
from typing import Any

from agent.archive.replay import Watch, unwatched
from agent.bucket.snapshot_store import SnapshotStore
from agent.bucket.snapshot_stream import Uploaded
from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt, keyless_leases, rescuable
from agent.etcd.files.damage import Damage
from agent.etcd.files.data_directory import database_in
from agent.etcd.files.inspection import SegmentCache, inspect_files
from agent.etcd.files.snapshot_digest import SnapshotDigest
from agent.etcd.fingerprints import fingerprint_at, read_into_cache
from agent.host.disk import DataRoot
from agent.host.etcd_binary import EtcdBinary
from agent.host.rescue import DamagedRecords, rescued_database
from agent.host.scratch import translate_copy_errors, working_folder
from agent.host.scratch_database import ReplayEtcd, require_room
from agent.host.source_copy import SourceCopy
from agent.interfaces import Clock
from agent.model.bucket import rollback
from agent.model.bucket.snapshot import Fingerprint, ListedSnapshot, Manifest, Origin, Rescued, SnapshotName
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.key_hash import is_brief_to_scan
from agent.model.etcd.members import Damaged, DataInspection
from agent.model.etcd.versions import version_needed
from agent.model.faults import Refused, Unavailable, Unusable, try_read
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId
from agent.model.known import Unknown, UnknownReason, known_or
from agent.model.limits import clipped
from agent.system import durable_files
from agent.tasks.comparison import compare_with, refuse_if_it_differs
from agent.tasks.context import TaskContext
from agent.tasks.free_name import under_a_free_name
from agent.tasks.replay import ArchiveTasks
from agent.tasks.rescue_on_backup import rescue_on_backup
from agent.tasks.runner import OnBytes

log = logging.getLogger(__name__)


class SnapshotTasks:
    """The snapshot and rescue tasks. Both upload the data first and write the manifest last."""

    def __init__(
        self,
        context: TaskContext,
        clock: Clock,
        store: SnapshotStore,
        etcd: EtcdClient,
        root: DataRoot | None,
        archive: ArchiveTasks | None = None,  # None: the log archive is off, or the caller rescues nothing
    ) -> None:
        self._archive = archive
        self._context = context
        self._clock = clock
        self._store = store
        self._etcd = etcd
        self._root = root  # None: on an operator's machine, which rescues nothing
        self._binary = EtcdBinary(context.binary)

    def take(
        self,
        generation: GenerationNumber,
        origin: Origin,
        rescued: Rescued | None,
        on_bytes: OnBytes,
        *,
        commit: bool = True,
    ) -> Manifest:
        """Store a snapshot of the running local etcd, then mark the snapshots that a rollback has undone.

        `rescued` is set if the snapshot is a rescue, for which no quorum answers. With `commit` false, the data is
        uploaded, but the manifest is only returned: `prepared_rescue` writes it later.
        """
        return under_a_free_name(self._clock, lambda: self._take(generation, origin, rescued, on_bytes, commit=commit))

    def _take(
        self, generation: GenerationNumber, origin: Origin, rescued: Rescued | None, on_bytes: OnBytes, *, commit: bool
    ) -> Manifest:
        """Make one attempt at `take`. Raise AlreadyExists if another snapshot has got its name meanwhile."""
        endpoint = self._context.endpoint

        # 1. Look for a rollback, and for wrong data. Both need a quorum, so a rescue skips them.
        # The order matters: list the snapshots, make a linearizable read, then ask the voters for their revisions. The
        # cluster must then have every write of a listed snapshot, so only a rollback explains one that is ahead of it.
        listed: Sequence[ListedSnapshot] = ()
        undone: list[SnapshotName] = []
        if rescued is None:
            listed = self._store.listed()
            has_valid_snapshots = bool(rollback.above_revision(listed, generation, 0))  # above revision 0: all of them
            if has_valid_snapshots:
                self._etcd.membership(endpoint)  # linearizable: a member that only lags catches up here, or fails
            undone = self._ask_the_majority(listed, generation)

        # 2. Read what the manifest says of the member. The member list is read after the status, because a proof of
        # loss needs the list to have every change up to the status's raft index. Writes may go on until the stream
        # opens, so the snapshot has at least the revision and the index that its manifest states.
        status = self._etcd.status(endpoint)
        members = self._etcd.local_member_list(endpoint)
        name = self._new_name(generation, status.revision)
        if any(snapshot.name == name for snapshot in listed):  # names have whole seconds
            self._clock.sleep(timedelta(seconds=1))
            name = self._new_name(generation, status.revision)

        # 3. Upload. Only an operator's snapshot (DEMAND) gets a fingerprint, because etcd applies no writes while it
        # computes one.
        version_before = self._version_needed(status)
        fingerprint = self._fingerprint(endpoint, status.revision) if origin is Origin.DEMAND else None
        stream = self._stream_without_keyless_leases if rescued and rescued.may_lack_writes else self._stream
        with stream(endpoint) as (blobs, compact_revision):
            # If the cluster's version changed as the stream opened, the snapshot may have either format. The member's
            # own version reads both.
            is_same_version = version_before == self._version_needed(status)
            etcd_version = version_before if is_same_version else status.version

            if rescued is None:
                uploaded, is_checked = self._store.upload(name, blobs, on_bytes), False
            else:
                uploaded, is_checked = self._upload_and_check(status.db_size_bytes, name, blobs, on_bytes)

        # 4. Write the manifest. The fingerprint is left out unless the compact revision is known to be unchanged: after
        # a compaction, the snapshot's hash would not match, and its restore test would fail.
        manifest = Manifest(
            **self._common_fields(name, origin, uploaded),
            etcd_version=etcd_version,
            cluster_id=status.cluster_id,
            member_id=status.member_id,
            raft_term=status.raft_term,
            raft_index=status.applied_index,
            members=members,
            fingerprint=fingerprint if fingerprint and fingerprint.compact_revision == compact_revision else None,
            compact_revision=compact_revision,
            rescued=rescued,
            checked_sha256=uploaded.sha256 if is_checked else "",
        )
        if commit:
            self._store.commit(manifest)

        # 5. Mark the undone snapshots only now, when the current state is stored. Snapshots rank by revision, so the
        # mark is needed only on those that would outrank the new snapshot.
        self._mark_undone([earlier for earlier in undone if earlier.revision > name.revision], name)
        return manifest

    def _ask_the_majority(self, listed: Sequence[ListedSnapshot], generation: GenerationNumber) -> list[SnapshotName]:
        """Return the snapshots that a rollback has undone. Raise Refused if this member's data differs."""
        endpoint = self._context.endpoint
        own = self._etcd.status(endpoint)
        comparison = compare_with(self._etcd, self._etcd.local_members(endpoint), endpoint, own)
        refuse_if_it_differs(comparison, own)
        return rollback.undone_by(comparison, own, listed, generation)

    def _upload_and_check(
        self, size_bytes: int, name: SnapshotName, blobs: Iterator[bytes], on_bytes: OnBytes
    ) -> tuple[Uploaded, bool]:
        """Upload a streamed rescue. Return it, and whether these very bytes were checked. Raise Unusable for damage.

        etcd streams its pages unread, and this agent will name the snapshot in a record without downloading it. So it
        checks a copy on this disk, which it then keeps as the source snapshot.
        """
        assert self._root is not None
        try:
            with SourceCopy(self._root, size_bytes) as copy:
                uploaded = self._store.upload(name, map(copy.write, blobs), on_bytes)
                is_checked = copy.check_and_keep(uploaded.sha256)

            # A full disk has no room for the copy. The member's own database has the same pages, and is idle while
            # there is no leader.
            if not is_checked:
                database = database_in(self._root.data)
                with durable_files.refusing(f"reading {database}"), bolt.unchanged(database):
                    damage = bolt.damage_in_pages(database, math.inf)
                if damage is not None:
                    raise damage
        except Damage as found:
            raise Unusable(f"the snapshot that etcd has sent is damaged: {found}") from found

        return uploaded, is_checked

    def _version_needed(self, status: MemberStatus) -> str:
        """Return the oldest etcd version that is known to read this member's data, at worst the member's own.

        On an instance, the local database states its format. An operator's machine has only the member's status.
        """
        if self._root is None:
            return version_needed(status.version, status.storage_version)
        try:
            local = bolt.read(self._root.data / "member" / "snap" / "db")
        except Damage, OSError, Unavailable:
            return status.version

        # The local database says nothing about the format unless it is of the same cluster: it must list the member.
        same_cluster = any(member.id == status.member_id for member in local.members)
        return version_needed(status.version, local.format_version if same_cluster else None)

    def _mark_undone(self, names: list[SnapshotName], by: SnapshotName) -> None:
        """Mark these snapshots as undone in the bucket. `by` is the new snapshot, which has the current history."""
        for name in names:
            self._store.mark_undone(name, by)
        if names:
            log.warning("the disks were rolled back: recovery uses %s, and %s is marked as undone", by, names[-1])

    def _new_name(self, generation: GenerationNumber, revision: int) -> SnapshotName:
        return SnapshotName(generation, revision, self._clock.wall().replace(microsecond=0))

    def _common_fields(self, name: SnapshotName, origin: Origin, uploaded: Uploaded) -> dict[str, Any]:
        """Return the manifest fields that identify this agent and the uploaded data."""
        return {
            "name": name,
            "cluster": self._context.cluster,
            "origin": origin,
            "instance": self._context.instance,
            "agent": self._context.agent,
            "size_bytes": uploaded.size_bytes,
            "sha256": uploaded.sha256,
            "stored_bytes": uploaded.stored_bytes,
        }

    def _fingerprint(self, endpoint: ClientUrl, revision: int) -> Fingerprint | None:
        """Return the member's fingerprint, which is valid until the next compaction.

        Return None if computing it would block the member for long, or fails.
        """
        keyspace = try_read(lambda: self._etcd.keyspace(endpoint))
        if isinstance(keyspace, Unknown) or not is_brief_to_scan(keyspace, self._context.memory_bytes):
            return None
        if self._root is not None:
            read_into_cache(self._root.data)  # HashKV would read the file page by page, and block etcd far longer
        return known_or(fingerprint_at(self._etcd, endpoint, revision), None)

    @contextmanager
    def _stream(self, endpoint: ClientUrl) -> Iterator[tuple[Iterator[bytes], int | None]]:
        """Open the snapshot stream, and yield it with the member's compact revision, if that can be read.

        etcd reads a snapshot in one transaction, which is open once the first chunk arrives. The compact revision is
        read after that chunk, so the snapshot's own compact revision is not higher.
        """
        with closing(self._etcd.snapshot(endpoint)) as blobs:  # else a retained exception keeps the transaction open
            first = next(blobs, b"")
            compact_revision = try_read(lambda: self._etcd.keyspace(endpoint).compact_revision)
            yield chain((first,), blobs), known_or(compact_revision, None)

    @contextmanager
    def _stream_without_keyless_leases(self, endpoint: ClientUrl) -> Iterator[tuple[Iterator[bytes], int | None]]:
        """Like `_stream`, but by way of a file from which those leases are dropped, if the member has any lease.

        A full or failing disk must not block the rescue of its writes, so etcd's own stream is the fallback.
        """
        assert self._root is not None
        with ExitStack() as files, translate_copy_errors("the rescued database"):
            changed = None
            try:
                if keyless_leases.may_drop(database_in(self._root.data)):
                    copy = files.enter_context(working_folder(self._root.scratch, "rescue")) / "snapshot.db"
                    compact_revision = self._stream_into(copy, endpoint)
                    keyless_leases.drop(copy)
                    changed = bolt.as_snapshot(copy), compact_revision
            except (Refused, Damage, OSError) as trouble:
                log.warning("the leases without keys stay in the streamed snapshot: %s", trouble)
                files.close()

            yield changed or files.enter_context(self._stream(endpoint))

    def _stream_into(self, copy: Path, endpoint: ClientUrl) -> int | None:
        """Write etcd's snapshot to a file, check its digest, and return the compact revision of `_stream`."""
        require_room(copy.parent, self._etcd.status(endpoint).db_size_bytes)
        digest = SnapshotDigest()
        with self._stream(endpoint) as (blobs, compact_revision), copy.open("wb") as file:
            for blob in blobs:
                digest.update(blob)
                file.write(blob)
        if not digest.agrees:
            raise Refused("etcd's snapshot does not match its digest", UnknownReason.MALFORMED)
        return compact_revision

    def rescue(
        self,
        generation: GenerationNumber,
        rescued: Rescued,
        on_bytes: OnBytes,
        watch: Watch = unwatched,
        *,
        commit: bool = True,
    ) -> Manifest:
        """Store a snapshot of the member's whole raft log, including its uncommitted entries.

        The snapshot has no fingerprint, because its temporary etcd never serves.

        `rescued` names the member, and the end of its raft log as it was reported. The member must be stopped, unless
        `commit` is false. Then the manifest is only returned, and `prepared_rescue` writes it if the log is unchanged.
        """
        assert self._root is not None
        what = f"the data of {rescued.instance}"
        with working_folder(self._root.scratch, "rescue") as folder, translate_copy_errors(what):
            files, inspection = _usable_files(self._root.data, rescued.instance)

            # During a preparation etcd still runs. If its raft log has moved on, the upload could never be used.
            if not commit and not rescued.is_in(inspection):
                raise Unavailable(UnknownReason.FAILED, f"the raft log has changed since {what} was reported")

            database = self._apply_log(generation, files, folder, on_bytes, watch)
            if rescued.may_lack_writes:
                keyless_leases.drop(database)
            bolt.check_pages(database)  # a temporary etcd has written to it, and a record will name these bytes
            contents = bolt.read(database)

            def upload() -> tuple[SnapshotName, Uploaded]:
                name = self._new_name(generation, contents.revision)
                return name, self._store.upload_database(name, database, on_bytes)

            name, uploaded = under_a_free_name(self._clock, upload)
            self._root.keep_as_source(database, uploaded.sha256)  # saves the download before a restore

        # The temporary etcd had IDs and raft indexes of its own. The manifest has those of the member's files,
        # because a recovery compares them with the other sources.
        manifest = Manifest(
            **self._common_fields(name, Origin.RESCUE, uploaded),
            etcd_version=version_needed(self._binary.version(), contents.format_version),
            cluster_id=inspection.cluster_id,
            member_id=inspection.member_id,
            raft_term=inspection.position.last_term,
            raft_index=inspection.position.last_index,
            members=inspection.members,
            compact_revision=contents.compact_revision,
            rescued=rescued,
            checked_sha256=uploaded.sha256,
        )
        if commit:
            self._store.commit(manifest)
        return manifest

    def _apply_log(
        self, generation: GenerationNumber, files: rescuable.Rescuable, folder: Path, on_bytes: OnBytes, watch: Watch
    ) -> Path:
        """Apply the raft log to a copy of the database or, if that is damaged, to a backup. Return the result."""
        etcd = ReplayEtcd(self._context.binary, self._context.timing_flags)
        try:
            with watch(max(0, files.end.index - files.database.index)) as on_entries:
                return rescued_database(files, folder, etcd, on_entries).path
        except (DamagedRecords, Unusable) as damage:
            if self._archive is None:
                raise

            result = folder / "on-backup.db"
            try:
                rescue_on_backup(self._archive, generation, files, result, on_bytes, watch)
            except Refused as failure:
                # The kind of damage decides whether the recovery goes on without this disk, or waits for an operator.
                why = f"{damage}, and no backup can replace it ({failure})"
                raise (Unusable(clipped(why)) if isinstance(damage, Unusable) else DamagedRecords(why)) from failure

            log.warning("the database is damaged, so its raft log was applied to a backup: %s", damage)
            return result


def _usable_files(data: Path, instance: InstanceId) -> tuple[rescuable.Rescuable, DataInspection]:
    """Return the member's files and their inspection. Raise Unusable if they are damaged, or the raft log is empty."""
    segments = SegmentCache()  # shared by both reads, so that the raft log is parsed once
    inspection = inspect_files(data, segments)
    if isinstance(inspection, Damaged):
        raise Unusable(f"the data of {instance} cannot be rescued: {inspection.why}")
    if not inspection.position.last_index:
        raise Unusable(f"{instance} was never sent any data: its log is empty")

    # The inspection supplies the manifest's position, and `files` the entries to replay. Both must be of the same log.
    files = rescuable.read(data, segments)
    if files.end != inspection.position.end:
        raise Unavailable(UnknownReason.FAILED, f"the raft log in {data} changed while it was read")
    return files, inspection
