"""Makes snapshots out of the log archive: for a recovery, or of a point in time. Also expires the archive.

A recovery calls `replay_to_end`. A command that wants a point in time takes the steps itself: `replayer`,
`finish`, `measure` and `store_snapshot`.

`agent.archive.replay` does the replay itself. It loads a stored snapshot, the *base*, and applies the archived entries
in *stages*. Each stage is one run of a temporary etcd. A stage works on a copy of the database, so that it can be
undone, or else *in place*, which saves the space for that copy.
"""

import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from agent.archive.expiry import expired_chunks
from agent.archive.replay import Replayer, Watch, unwatched
from agent.archive.search import valid_manifests
from agent.archive.stages import Replay
from agent.bucket.snapshot_download import partial_of
from agent.bucket.snapshot_store import SnapshotStore
from agent.etcd.files import bolt, keyless_leases, space_alarms
from agent.etcd.files.empty_database import empty_database
from agent.host.defragmentation import defragment_copy
from agent.host.disk import DataRoot
from agent.host.scratch import translate_copy_errors, working_folder
from agent.host.scratch_database import ReplayEtcd, ScratchDatabase, require_room
from agent.interfaces import ChunkStore, Clock
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ChunkHeader, UnreadEnd
from agent.model.bucket.snapshot import IMPORTED_GENERATION, BackupInspection, Manifest, Origin, SnapshotName
from agent.model.faults import Refused, Unavailable, Unusable
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import Unknown
from agent.model.policy import Policy
from agent.system.durable_files import Syncs
from agent.tasks.free_name import under_a_free_name
from agent.tasks.runner import OnBytes

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class ArchiveTasks:
    """The work on the log archive. It needs the bucket, an etcd binary and a folder, but no running member."""

    policy: Policy
    instance: InstanceId
    clock: Clock
    store: SnapshotStore
    chunks: ChunkStore
    manifest: Callable[[SnapshotName], Manifest | None]  # reads a snapshot's manifest; None: it has none
    records: Callable[[], Sequence[GenerationRecord | Unknown]]  # for commands, which find the generation of a time
    record: Callable[[GenerationNumber], GenerationRecord | None]  # reads one record, or raises; None: there is none
    etcd: ReplayEtcd  # how to run the temporary etcd
    scratch: Path  # the working folders are made below it

    @contextmanager
    def replayer(
        self, on_bytes: OnBytes, root: DataRoot | None = None, watch: Watch = unwatched
    ) -> Iterator[Replayer[ScratchDatabase]]:
        """Provide a replayer. Its databases are deleted at the end.

        `root` is this instance's data root, if the caller has one. If the base snapshot has already been fetched to
        there, the replayer takes that file over instead of downloading it. Otherwise the download patches a file
        that is there, such as the base that was fetched during another agent's turn.
        """
        listed = self.store.listed()
        extra_copies = 0 if self.etcd.in_place else 1  # the room for a stage's copy of the database
        with working_folder(self.scratch, "replay") as folder:
            path = folder / "snapshot.db"

            def fetch(snapshot: Manifest) -> None:
                """Put the verified snapshot at `path`. Raise Unusable if it is damaged: an older one is then tried."""
                if root is not None and root.take_source(snapshot.sha256, path):
                    require_room(folder, extra_copies * snapshot.size_bytes)
                else:
                    reused_bytes = 0 if root is None else root.reuse_for_download(partial_of(path))
                    require_room(folder, (1 + extra_copies) * snapshot.size_bytes - reused_bytes)
                    self.store.fetch(snapshot, path, on_bytes, is_checked=snapshot.is_checked)

            def load(base: Manifest) -> ScratchDatabase:
                """Put the base into the folder, and open it. The replayer may try several bases."""
                self._await_syncs()  # an earlier base keeps its space until its sync has ended
                if base.start is None:
                    fetch(base)
                    snapshot = ScratchDatabase.open(self.etcd, path, base.etcd_version, is_checked=True)
                    return snapshot.with_promotions(base.members)

                # A generation's start is made as its initial members made it.
                if base.start.source is None:
                    with translate_copy_errors("the database to replay on"):
                        path.write_bytes(empty_database())
                    return ScratchDatabase.open(self.etcd, path, base.etcd_version)

                fetch(self._source(base.start.source, base.sha256))
                source = ScratchDatabase.open(self.etcd, path, base.etcd_version, is_checked=True)
                return source.as_restored(base.start.bump_revision, base.raft_index, base.members)

            yield Replayer(self.chunks, listed, self.manifest, load, self.record, watch)

    def _await_syncs(self) -> None:
        """Wait for the syncs that the stages have only begun. Raise Refused if one has failed."""
        if self.etcd.syncs is not None:
            with translate_copy_errors("the replayed database"):
                self.etcd.syncs.wait()

    def _source(self, name: SnapshotName, sha256: str) -> Manifest:
        """Return the manifest of a generation's source. Raise Unusable unless it has the digest from the record."""
        source = next(valid_manifests(self.manifest, [name]), None)
        if source is None or source.sha256 != sha256:
            raise Unusable(f"{name} is no longer the snapshot that the generation began from")
        return source

    def replay_to_end(
        self, end: ChunkHeader | UnreadEnd, on_bytes: OnBytes, root: DataRoot | None = None, watch: Watch = unwatched
    ) -> Manifest | None:
        """Store the newest state that the archive reaches as a snapshot. Return None if a snapshot has it already.

        `end` is the archive's newest chunk. It is an `UnreadEnd` if that chunk's header is not known, and the replayer
        then searches for the last intact chunk.
        """
        # A replay to the end undoes no stage, and uploads its result while that is still being synced.
        syncs = Syncs()
        in_place = replace(self, etcd=replace(self.etcd, in_place=True, syncs=syncs))
        with syncs, in_place.replayer(on_bytes, root, watch) as replayer:
            replay = replayer.to_end(end)
            if replay is None:
                return None

            # `header` is that of the last replayed chunk. It is None if the replay has stopped before it got beyond
            # the stored snapshots. `Unusable` lets the recovery go on with another source.
            if replay.header is None:
                raise Unusable(f"a replay on {replay.base.in_words} adds nothing: {replay.stopped}")

            # A result that stopped early, or that may differ from the cluster's data, is still the best that there is.
            # The manifest states both.
            if replay.stopped:
                log.warning("the replay ends early, at revision %d: %s", replay.database.revision, replay.stopped)
            if replay.doubt:
                log.warning("the replay may differ from the cluster: %s", replay.doubt)

            # The archive is replayed only if no disk has all its entries. It may then lack the last writes itself.
            self.finish(replay, may_lack_writes=True)

            # The origin RESCUE covers whatever is saved without a quorum: a member's raft log, or the log archive.
            manifest = in_place.store_snapshot(replay, end.generation, Origin.RESCUE, on_bytes)
            if root is not None:
                root.keep_as_source(replay.database.path, manifest.sha256)  # saves the download before a restore
            return manifest

    def finish(self, replay: Replay[ScratchDatabase], *, may_lack_writes: bool = False) -> None:
        """Defragment a result and check its pages. Raise DamagedCopy, which proves nothing against the backups.

        A result that `may_lack_writes` also loses its leases without keys. The check comes last, and so covers that.
        """
        # etcd counts free pages against its quota. Each initial member would download them, and then rewrite the file.
        is_rewritten = defragment_copy(self.etcd.binary, replay.database.path, self.policy.quota_bytes)
        if may_lack_writes:
            with translate_copy_errors("the replayed database"):
                is_rewritten |= keyless_leases.drop(replay.database.path) > 0

        # A replay without a stage leaves the snapshot as it was downloaded, and so checked.
        is_the_download = replay.header is None and replay.base.start is None and not is_rewritten
        if not is_the_download:
            with translate_copy_errors("the replayed database"):
                bolt.check_pages(replay.database.path)

    def measure(self, replay: Replay[ScratchDatabase]) -> tuple[int, BackupInspection]:
        """Return the size of the result's upload in bytes, and the inspection of its contents."""
        path = replay.database.path
        revision = replay.database.revision
        with translate_copy_errors("the replayed database"):
            return bolt.size_bytes(path), replace(bolt.backup_inspection(path), revision=revision)

    def store_snapshot(
        self, replay: Replay[ScratchDatabase], generation: GenerationNumber, origin: Origin, on_bytes: OnBytes
    ) -> Manifest:
        """Upload the replayed database, then write and return its manifest. The caller has called `finish`.

        `generation` is the one in the snapshot's name. A command passes `IMPORTED_GENERATION` for a point in time,
        which makes the result an import. The manifest's cluster ID and members are those of the base snapshot.
        """
        try:
            # A new cluster starts from an import, and should accept puts at once, so its NOSPACE alarms go.
            # A generation's own snapshot keeps them: without the alarms, a later replay on that snapshot would
            # apply puts that the cluster refused.
            if generation == IMPORTED_GENERATION:
                with translate_copy_errors("the replayed database"):
                    space_alarms.drop(replay.database.path)
            return under_a_free_name(self.clock, lambda: self._store(replay, generation, origin, on_bytes))
        except Refused as refused:
            # A refusal may be `Unusable`, which would make a recovery skip the archive. But even a damaged result
            # proves nothing against the archive. After Unavailable, the rules try again.
            raise Unavailable(refused.unknown.why, str(refused)) from refused

    def _store(
        self, replay: Replay[ScratchDatabase], generation: GenerationNumber, origin: Origin, on_bytes: OnBytes
    ) -> Manifest:
        base = replay.base
        name = SnapshotName(generation, replay.database.revision, self.clock.wall().replace(microsecond=0))
        with translate_copy_errors("the replayed database"):
            uploaded = self.store.upload_database(name, replay.database.path, on_bytes)

        # After a failed write to the disk, the upload may have read other bytes than etcd wrote.
        self._await_syncs()

        manifest = Manifest(
            name=name,
            cluster=self.policy.cluster,
            origin=origin,
            instance=self.instance,
            agent=self.policy.agent_version,
            etcd_version=replay.database.etcd_version,
            size_bytes=uploaded.size_bytes,
            sha256=uploaded.sha256,
            stored_bytes=uploaded.stored_bytes,
            cluster_id=base.cluster_id,
            raft_term=base.raft_term if replay.header is None else replay.header.end.term,
            raft_index=replay.index,
            members=base.members,
            replayed=replay.facts,
            checked_sha256="" if generation == IMPORTED_GENERATION else uploaded.sha256,  # an import loses alarms
        )
        self.store.commit(manifest)
        return manifest

    def expire(self, generation: GenerationNumber) -> None:
        """Delete the chunks that no kept point in time needs, after a snapshot of this generation."""
        for expired in expired_chunks(self.chunks, self.store.listed(), self.manifest, generation, self.policy):
            self.chunks.delete(expired.generation, expired.numbers)
