"""Inspection, rescue and restore of data that an older line of etcd wrote. The kit stores that of 3.4."""

import itertools
import json
import lzma
import subprocess
from pathlib import Path

import pytest

from agent.etcd.files import bolt
from agent.etcd.files.comparison import fingerprint_of
from agent.etcd.files.v2_requests import v2_requests_to_replay
from agent.model.bucket.snapshot import RestoreTestResult
from agent.model.etcd.members import LogEnd
from agent.model.etcd.versions import minor_of
from tests.kit.checkout import ROOT
from tests.kit.etcd import files
from tests.kit.etcd.calls import hash_by_etcdctl
from tests.kit.etcd.cluster import running
from tests.kit.etcd.data_of_3_4.generator import DATA, FACTS, IN_SNAPSHOT, KEYS, SNAPSHOT
from tests.kit.etcd.versions import LINES, EtcdVersion, of_line
from tests.kit.selection import only
from tests.kit.task_rig import moved_in, rig_at, run_restore_test, served_again

pytestmark = [pytest.mark.etcd, pytest.mark.usefixtures("gateway")]

OF_3_4 = json.loads(FACTS.read_text())


def rescued_keys(version: EtcdVersion, data: Path, folder: Path) -> list[str]:
    """Rescue the data with this etcd, restore the result, and return its keys."""
    rig, original = rig_at(folder / "root", version), files.inspected(data)
    task, _ = moved_in(rig, data)
    manifest = rig.run(task)
    assert manifest is not None
    assert manifest.cluster_id == original.cluster_id
    assert minor_of(manifest.etcd_version) == minor_of(bolt.read(rig.root.data / "member/snap/db").cluster_version)
    with served_again(rig, version, manifest, folder) as endpoint:
        return sorted(key.decode() for key in files.keys(endpoint))


@pytest.fixture
def data_of_3_4(tmp_path: Path) -> Path:
    data = tmp_path / "old"
    data.mkdir()
    subprocess.run(["tar", "-xf", "-", "-C", data], input=lzma.decompress(DATA.read_bytes()), check=True)
    return data


def test_the_inspection_of_3_4_matches_what_3_4_reported(data_of_3_4: Path) -> None:
    found, raft = files.inspected(data_of_3_4), OF_3_4["raft"]
    assert (found.cluster_id, found.member_id) == (OF_3_4["cluster_id"], OF_3_4["member_id"])
    assert {each.name: each.id for each in found.members if not each.is_learner} == OF_3_4["members"]
    assert found.position.end == LogEnd(raft["lastterm"], raft["lastindex"])
    assert (found.position.ends[0].index, found.position.committed_index) == (raft["applied"], raft["commit"])
    assert bolt.read(data_of_3_4 / "member" / "snap" / "db").cluster_version == "3.4.0"


def test_3_5_rescues_every_acknowledged_write_of_3_4(data_of_3_4: Path, tmp_path: Path) -> None:
    assert rescued_keys(of_line("3.5"), data_of_3_4, tmp_path) == KEYS


@pytest.mark.tier("release")
def test_the_distributions_etcd_rescues_them_too(data_of_3_4: Path, tmp_path: Path) -> None:
    """That is 3.4 on Debian 12 and Ubuntu 24.04. It stores its applied index only with a key or a raft snapshot."""
    old = EtcdVersion((3, 4, 0), ROOT / ".cache/distribution-etcd/usr/bin")
    assert old.etcdctl.exists(), "run `make distribution-etcd`"
    assert rescued_keys(old, data_of_3_4, tmp_path) == KEYS


def test_a_snapshot_of_3_4_is_restored_with_the_same_hash(version: EtcdVersion, tmp_path: Path) -> None:
    snapshot = tmp_path / "snapshot.db"
    snapshot.write_bytes(lzma.decompress(SNAPSHOT.read_bytes()))
    data = files.restore_as_one_of_three(version, snapshot, tmp_path / "data")
    with files.serving(version, data) as endpoint:
        assert files.keys(endpoint) == {key.encode() for key in KEYS[:IN_SNAPSHOT]}
        assert hash_by_etcdctl(version, endpoint, IN_SNAPSHOT + 1)[0] == OF_3_4["snapshot_hash"]
    assert fingerprint_of(snapshot, IN_SNAPSHOT + 1, -1).hash_kv == OF_3_4["snapshot_hash"]


@pytest.mark.parametrize(("older", "newer"), only(itertools.pairwise(LINES), LINES[:2]))
def test_the_next_line_rescues_a_voter_and_passes_the_restore_test_of_its_snapshot(
    older: str, newer: str, tmp_path: Path
) -> None:
    with running(of_line(older).etcd, tmp_path, 3, ETCD_SNAPSHOT_COUNT="25") as cluster:
        server = cluster.servers[0]
        files.await_cluster_version(server, of_line(older))
        files.put(server.client_url, KEYS)
        rig = rig_at(tmp_path, of_line(newer), server.client_url)
        manifest = rig.take()
    result, detail = run_restore_test(rig, manifest)
    assert result is RestoreTestResult.PASSED
    assert detail.startswith("revision, key count and HashKV are as the manifest says")
    assert rescued_keys(of_line(newer), server.data, tmp_path) == KEYS


def test_3_7_rescues_a_log_of_3_6_that_still_holds_the_v2_requests_of_3_5(tmp_path: Path) -> None:
    with running(of_line("3.5").etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        files.put(server.client_url, ["a"])
        files.await_cluster_version(server, of_line("3.5"))
        files.restart_on(of_line("3.6"), server)
        files.put(server.client_url, ["b"])
    assert v2_requests_to_replay(server.data) > 0
    assert rescued_keys(of_line("3.7"), server.data, tmp_path) == ["a", "b"]


def test_3_6_rescues_a_log_with_a_v2_request_that_it_would_panic_at(tmp_path: Path) -> None:
    with running(of_line("3.5").etcd, tmp_path, 1, ETCD_ENABLE_V2="true") as cluster:
        (server,) = cluster.servers
        files.await_cluster_version(server, of_line("3.5"))
        files.put_v2(server)
        files.put(server.client_url, ["a"])
    assert rescued_keys(of_line("3.6"), server.data, tmp_path) == ["a"]
