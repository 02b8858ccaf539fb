"""The real shipper and the real replay, on real etcd and the S3 that the environment names. A test makes the steps."""

import itertools
from dataclasses import replace
from datetime import timedelta
from pathlib import Path

from agent.archive.search import archive_end
from agent.archive.shipper import Shipper
from agent.etcd.files.btree import Tree
from agent.etcd.files.tail import LogTail
from agent.model.bucket.log_archive import Assignment, ChunkHeader, Series
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.tasks import ReplayArchive
from agent.model.ids import GenerationNumber, InstanceId
from agent.system.clock import SystemClock
from tests.kit.etcd.cluster import Server, wait_until
from tests.kit.task_rig import GENERATION, Placement, TaskRig

names = (f"archive-{number}" for number in itertools.count(1))

OF_THE_CLUSTER = (b"members", b"members_removed", b"meta", b"cluster")
"""The buckets of etcd's database that a restore replaces."""


class ArchiveRig(TaskRig):
    """The tasks and the shipper of one member's agent."""

    def __init__(self, server: Server, root: Path, cluster: str = "", clock: SystemClock | None = None) -> None:
        super().__init__(
            Placement(root, cluster or next(names), server.binary, server.client_url, InstanceId(server.name))
        )
        root.mkdir(exist_ok=True)
        self.server = server
        self.shipper = self.new_shipper(clock)

    def new_shipper(self, clock: SystemClock | None = None) -> Shipper:
        log = LogTail(self.server.data)
        return Shipper(self.where.instance, timedelta(seconds=1), self.chunks, self.etcd, log, clock or SystemClock())

    def assign(self, snapshot: Manifest | None = None, generation: GenerationNumber = GENERATION) -> None:
        """Tell the shipper what a round would."""
        status = self.etcd.status(self.server.client_url)
        self.shipper.assignment = Assignment(
            generation, status.cluster_id, self.server.client_url, status.version, status.applied_index, 0, 1, snapshot
        )

    def begin(self) -> Manifest:
        """Take a snapshot, and begin the archive there."""
        manifest = self.take()
        self.ship(manifest)
        return manifest

    def ship(self, snapshot: Manifest | None = None, generation: GenerationNumber = GENERATION) -> ChunkHeader:
        """Make steps until the archive has all that the cluster has committed, and return its last header."""
        self.etcd.membership(self.server.client_url)
        self.assign(snapshot, generation)
        assert self.shipper.assignment is not None
        applied = self.shipper.assignment.applied_index

        def has_all() -> bool:
            self.shipper.step()
            state = self.shipper.state()
            assert state.trouble is None, state
            return state.newest is not None and state.newest.end.index >= applied

        wait_until(has_all, "the archive stays behind")
        return self.end_of(generation)

    def show_a_rollback(self) -> None:
        """Begin a new series, as the shipper does once it has noticed a rollback of all disks."""
        last = self.end
        (chunk,) = self.chunks.chunks(last.generation, [last.number])
        series = Series(last.number + 1, last.first_index, last.series.cluster_id, last.series.etcd_version, last.at)
        first = replace(last, number=last.number + 1, series=series, at=last.at + timedelta(milliseconds=1))
        assert self.chunks.put(replace(chunk, header=first))

    def replay(self, end: ChunkHeader) -> Manifest | None:
        return self.run(ReplayArchive(end, max(each.name for each in self.store.listed())))

    @property
    def end(self) -> ChunkHeader:
        return self.end_of(GENERATION)

    def end_of(self, generation: GenerationNumber) -> ChunkHeader:
        found = archive_end(self.chunks, generation)
        assert found is not None
        assert found.header is not None
        return found.header

    def with_stages_of(self, stage_bytes: int) -> None:
        self.archive = replace(self.archive, etcd=replace(self.archive.etcd, stage_bytes=stage_bytes))


def data_in(database: Path) -> dict[bytes, dict[bytes, bytes]]:
    """Return every key and value that etcd stores about keys, leases, users, roles and alarms, as bytes."""
    with database.open("rb", buffering=0) as file:
        opened = Tree(file.fileno())
        found = {name: dict(opened.pairs(each)) for name, each in opened.buckets().items()}
    return {name: pairs for name, pairs in found.items() if name not in OF_THE_CLUSTER}
