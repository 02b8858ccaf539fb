"""A generation without a snapshot, on real etcd: a replay on its start equals the cluster, byte for byte."""

import shutil
from contextlib import closing
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.etcd.library import etcdrpc, grpc
from agent.host.etcd_restore import NewMember, restore_source
from agent.model.bucket.catalogue import replay_base
from agent.model.bucket.generation import Cause, GenerationRecord, SourceSnapshot
from agent.model.bucket.log_archive import AtRevision, OpeningEntry, ShippingState
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.tasks import ReplayArchive
from agent.model.etcd.versions import minor_of
from tests.kit.archive_rig import ArchiveRig, data_in
from tests.kit.etcd.calls import etcdctl
from tests.kit.etcd.cluster import Cluster, running
from tests.kit.etcd.files import client_of, put
from tests.kit.etcd.versions import EtcdVersion

pytestmark = [pytest.mark.etcd, pytest.mark.usefixtures("gateway")]

BUMP = 1_000_000_000


def record_of(cluster: Cluster, generation: int, source: Manifest | None) -> GenerationRecord:
    seed = source and SourceSnapshot(source.name.manifest_key, source.name.revision, source.sha256, "snapshot", BUMP)
    initial = {server.name: server.peer_url for server in cluster.servers}
    token = cluster.folder.name
    return GenerationRecord(
        generation, "c", token, "m1", datetime.now(UTC), "0", "n", initial, Cause("first", {}), seed
    )


def restore(cluster: Cluster, record: GenerationRecord, source: Path) -> None:
    """Replace each member's data as a recovery does."""
    for server in cluster.servers:
        server.kill()
        shutil.rmtree(server.data)
        copy = Path(shutil.copy(source, cluster.folder / "source.db"))
        member = NewMember(server.name, server.peer_url, record.token, sorted(record.founders.items()))
        restore_source(str(server.binary), copy, server.data, member, bump_revision=BUMP, raft_index=record.start_index)
        server.data.with_suffix(".keyless").unlink(missing_ok=True)
    cluster.start()


def replays_exactly(version: EtcdVersion, rig: ArchiveRig, record: GenerationRecord) -> Manifest:
    """Write, ship, and replay without a snapshot of the generation. Return the stored result."""
    url = rig.server.client_url
    assert rig.bucket.create_generation(replace(record, cluster=rig.where.cluster))
    with closing(client_of(url)) as etcd:
        early = etcd.put(f"early{record.generation}", "v", lease=etcd.lease(600)).header.revision
        put(url, ["a", "b"])
        # This write depends on the exact revisions, and so on the bump.
        unchanged = etcd.transactions.mod(f"early{record.generation}") == early
        assert etcd.transaction([unchanged], [etcd.transactions.put("swapped", str(early))], [])[0]
        etcd.delete("a")

    start = replay_base(record, None, rig.store.listed())
    assert {member.id for member in start.members} == {member.id for member in rig.etcd.membership(url).members}
    end = rig.ship(start, record.generation)
    live = rig.where.root / f"live{record.generation}.db"
    etcdctl(version, url, "snapshot", "save", str(live))

    with rig.archive.replayer(lambda _: None) as replayer:
        assert replayer.to_point(AtRevision(early)).database.revision == early
    made = rig.run(ReplayArchive(end, start.name))
    assert rig.has_counted_a_whole_replay
    assert data_in(rig.root.source_snapshot(made.sha256)) == data_in(live)
    assert (made.name.generation, made.name.revision) == (record.generation, early + 4)
    assert (made.replayed.is_on_start, made.replayed.stopped) == (True, "")
    assert minor_of(made.etcd_version) == version.number[:2]
    return made


@pytest.mark.every_line
def test_a_first_generation_and_the_one_restored_from_its_replay(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        rig = ArchiveRig(cluster.servers[0], tmp_path / "root")
        source = replays_exactly(version, rig, record_of(cluster, 1, None))

        second = record_of(cluster, 2, source)
        restore(cluster, second, rig.root.source_snapshot(source.sha256))
        rig.root.drop_source_snapshots()
        assert replays_exactly(version, rig, second).name.revision > BUMP


@pytest.mark.every_line
@pytest.mark.tier("release")
def test_what_a_single_initial_member_refused_stays_refused(version: EtcdVersion, tmp_path: Path) -> None:
    write = etcdrpc.RequestOp(request_put=etcdrpc.PutRequest(key=b"refused"))
    future = etcdrpc.RequestOp(request_range=etcdrpc.RangeRequest(key=b"a", revision=2 * BUMP))

    def refuse() -> None:
        with closing(client_of(rig.server.client_url)) as etcd, pytest.raises(grpc.RpcError, match="future"):
            etcd.kvstub.Txn(etcdrpc.TxnRequest(success=[write, future]))

    with running(version.etcd, tmp_path, 1) as cluster:
        rig = ArchiveRig(cluster.servers[0], tmp_path / "root")
        refuse()
        source = replays_exactly(version, rig, record_of(cluster, 1, None))

        second = record_of(cluster, 2, source)
        restore(cluster, second, rig.root.source_snapshot(source.sha256))
        refuse()
        replays_exactly(version, rig, second)


def test_a_shipper_waits_for_a_snapshot_if_it_cannot_trust_the_first_entries(
    version: EtcdVersion, tmp_path: Path
) -> None:
    with running(version.etcd, tmp_path, 1) as cluster:
        rig = ArchiveRig(cluster.servers[0], tmp_path / "root")
        record = record_of(cluster, 1, None)
        start = replay_base(record, None, ())
        began_below_its_index = replace(start, raft_index=record.start_index)
        may_have_run_3_4 = replay_base(replace(record, created_at=record.created_at - timedelta(hours=1)), None, ())

        for doubted in (began_below_its_index, may_have_run_3_4):
            rig.assign(doubted)
            rig.shipper.step()
            assert rig.shipper.state().state is ShippingState.WAITING

        # The snapshot that this agent begins takes the place of the start.
        rig.assign(began_below_its_index)
        job = rig.shipper.assignment
        rig.shipper.assignment = replace(
            job, begun=OpeningEntry(job.applied_index, datetime.now(UTC), job.etcd_version)
        )
        rig.shipper.step()
        assert rig.end.series.first_index == job.applied_index
