"""The rescue of a member whose database is damaged, and whose raft log is intact, on real etcd."""

import shutil
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.cli.recover.operators_data import copy_member
from agent.etcd.files import bolt
from agent.etcd.files.data_directory import database_in
from agent.host.scratch_database import ReplayEtcd
from agent.model.bucket.snapshot import Origin
from agent.model.decision.tasks import TakeSnapshot
from agent.model.faults import Refused, Unusable
from agent.model.ids import ClusterId
from tests.kit.archive_rig import ArchiveRig, data_in
from tests.kit.etcd import files
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.task_rig import GENERATION, moved_in, rescue_of

pytestmark = [pytest.mark.etcd, pytest.mark.usefixtures("gateway"), pytest.mark.every_line, pytest.mark.tier("release")]


@pytest.fixture
def rig(version: EtcdVersion, tmp_path: Path) -> Iterator[ArchiveRig]:
    """A single voter, whose first record has the key `first`."""
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        files.await_cluster_version(server, version)
        files.put(server.client_url, ["first"])
        files.put(server.client_url, ["last"] * 8, bytes(2000))  # etcd then no longer writes to that record's page
        yield ArchiveRig(server, tmp_path / "root")


def stop(rig: ArchiveRig) -> Path:
    """Write the key `last`, which no backup has. Stop the member, and return its database."""
    files.put(rig.server.client_url, ["last"])
    files.end(rig.server)
    return database_in(rig.server.data)


def rescued(rig: ArchiveRig) -> Path:
    task, before = moved_in(rig, rig.server.data)
    manifest = rig.run(task)
    assert files.file_digests(rig.root.data) == before
    assert rig.keeps_only(manifest)
    assert manifest.end == task.rescued.position.end
    return rig.root.source_snapshot(manifest.sha256)


@pytest.mark.parametrize("etcd_runs", [True, False], ids=["etcd runs", "etcd fails"])
def test_the_backups_and_the_raft_log_give_every_write(rig: ArchiveRig, etcd_runs: bool) -> None:
    rig.begin()
    files.put(rig.server.client_url, ["archived"])
    rig.ship()
    database = stop(rig)
    sound = data_in(database)

    if etcd_runs:
        files.drop_the_first_value(database)
    else:
        database.write_bytes(database.read_bytes().replace(b"\x0a\x05first", b"\x0a\x7ffirst"))
    assert data_in(rescued(rig)) == sound
    assert len(rig.replays) == 2, "of the raft log, and then of the log archive"
    assert rig.has_counted_a_whole_replay


def test_a_rescue_counts_the_entries_that_the_database_lacks(rig: ArchiveRig, tmp_path: Path) -> None:
    lagging = shutil.copy(stop(rig), tmp_path / "lagging.db")
    rig.server.start([rig.server])
    wait_until(rig.server.healthy, "etcd does not serve")
    shutil.copy(lagging, stop(rig))
    rescued(rig)
    assert rig.has_counted_a_whole_replay


def test_a_snapshot_that_has_inherited_the_damage_is_passed_over(rig: ArchiveRig) -> None:
    """No chunk follows either snapshot, so the raft log has to reach back to the older one."""
    rig.take()
    files.put(rig.server.client_url, ["second"])
    restart_with_damage(rig)
    rig.take()
    stop(rig)
    assert files.values_in(rescued(rig)) == {"first": b"v", "second": b"v", "last": b"v"}


def restart_with_damage(rig: ArchiveRig) -> None:
    files.end(rig.server)
    files.drop_the_first_value(database_in(rig.server.data))
    rig.server.start([rig.server])
    wait_until(rig.server.healthy, "it does not serve again")


def test_a_stream_with_damage_does_not_become_a_source(rig: ArchiveRig) -> None:
    """No initial member would restore it. After Unusable, the rule stops etcd, and rescues its files."""
    restart_with_damage(rig)
    files.copied(rig.server.data, rig.root.data)
    with pytest.raises(Unusable, match="do not match their headers"):
        rig.run(TakeSnapshot(GENERATION, Origin.RESCUE, rescue_of(rig).rescued))
    assert rig.left_in_scratch == []
    assert not any(snapshot.sound for snapshot in rig.store.listed())


@pytest.mark.parametrize("backup", ["none", "of another cluster", "beyond the log"])
def test_without_a_fitting_backup_the_disk_is_not_given_up(rig: ArchiveRig, tmp_path: Path, backup: str) -> None:
    """Unusable would let a recovery go on without the key `last`."""
    data = rig.server.data
    if backup == "of another cluster":
        other = rig.take()
        rig.store.fetch(other, tmp_path / "other.db")
        name = replace(other.name, revision=other.name.revision + 1)
        uploaded = rig.store.upload_database(name, tmp_path / "other.db", lambda _: None)
        rig.store.commit(replace(other, name=name, cluster_id=ClusterId(7), stored_bytes=uploaded.stored_bytes))
        rig.store.mark_undone(other.name, name)
    stop(rig)
    if backup == "beyond the log":
        data = files.copied(data, tmp_path / "earlier")
        rig.server.start([rig.server])
        wait_until(rig.server.healthy, "it does not serve again")
        rig.take()

    files.drop_the_first_value(database_in(data))
    task, _ = moved_in(rig, data)
    with pytest.raises(Refused, match=r"do not match their headers.*no backup can replace it") as refusal:
        rig.run(task)
    assert not isinstance(refusal.value, Unusable)


def test_an_operator_can_accept_the_data_as_etcd_reads_it(
    version: EtcdVersion, rig: ArchiveRig, tmp_path: Path
) -> None:
    """The refusal and the runbook give these steps."""
    files.drop_the_first_value(stop(rig))
    etcd = ReplayEtcd(str(version.etcd))
    (folder := tmp_path / "work").mkdir()
    with pytest.raises(Refused, match="etcdutl defrag --data-dir COPY"):
        copy_member(rig.server.data / "member", folder, etcd)

    shutil.rmtree(folder)
    folder.mkdir()
    copy = files.copied(rig.server.data, tmp_path / "copy")
    subprocess.run([version.etcdutl, "defrag", "--data-dir", copy], check=True)
    accepted = copy_member(copy / "member", folder, etcd).path
    bolt.check_pages(accepted)
    assert files.values_in(accepted) == {"first": b"", "last": b"v"}
