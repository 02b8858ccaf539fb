"""The rescue of a member's files, by the agents and by `recover --from`, after rare crashes of real etcd.

A crash between two writes is staged: a file from before the second write is put back.
"""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from agent.cli.recover.operators_data import copy_member
from agent.etcd.client import EtcdClient
from agent.etcd.files import bolt, records
from agent.etcd.files.inspection import inspect_files
from agent.etcd.library import etcdrpc
from agent.etcd.protobuf_fields import int_fields
from agent.host.scratch_database import ReplayEtcd
from agent.model.etcd.members import Damaged
from agent.model.host.needs import HEADROOM_BYTES
from tests.kit.etcd import files
from tests.kit.etcd.calls import add_when_settled, by_leadership, etcdctl, succeeds
from tests.kit.etcd.cluster import Cluster, Server, raise_alarm, running, wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.task_rig import moved_in, rig_at

pytestmark = [pytest.mark.etcd, pytest.mark.usefixtures("gateway"), pytest.mark.every_line, pytest.mark.tier("release")]

DB = "member/snap/db"


def by_the_agents(version: EtcdVersion, data: Path) -> dict[str, bytes]:
    rig = rig_at(data.with_name("root"), version)
    task, _ = moved_in(rig, data)
    return files.values_in(rig.root.source_snapshot(rig.run(task).sha256))


def by_an_operator(version: EtcdVersion, data: Path) -> dict[str, bytes]:
    (folder := data.with_name("by-hand")).mkdir()
    return files.values_in(copy_member(data / "member", folder, ReplayEtcd(str(version.etcd))).path)


def deposed_leader(version: EtcdVersion, cluster: Cluster, unanswered: int) -> tuple[Server, Server]:
    """Return a stopped former leader with uncommitted values of `owner`, and a member that acknowledged another."""
    old, *others = by_leadership(cluster)
    files.await_cluster_version(old, version)
    files.put(old.client_url, ["owner"], b"first")
    client = files.client_of(old.client_url)
    client.get("owner")  # connects
    for each in others:
        each.kill()
    request = etcdrpc.PutRequest(key=b"owner", value=b"never acknowledged")
    calls = [client.kvstub.Put.future(request, timeout=3) for _ in range(unanswered)]
    assert all(each.exception() for each in calls)
    old.kill()
    client.close()
    for each in others:
        each.start(cluster.servers)
    wait_until(lambda: all(each.healthy() for each in others), "no new leader")
    files.put(others[0].client_url, ["owner"], b"acknowledged")
    return old, others[0]


def catch_up(cluster: Cluster, server: Server, revision: int) -> Path:
    """Run the member until its database has this revision, and return a copy of its files from before."""
    before = files.copied(server.data, server.folder / "before")
    server.start(cluster.servers)
    wait_until(lambda: bolt.read(server.data / DB).revision == revision, "it does not catch up")
    return before


@pytest.mark.parametrize("unanswered", [30, 0], ids=["a deposed leader", "a follower"])
def test_a_database_that_is_ahead_of_its_log(version: EtcdVersion, tmp_path: Path, unanswered: int) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        old, _ = deposed_leader(version, cluster, unanswered)
        before = catch_up(cluster, old, 3)
    shutil.rmtree(old.data / "member/wal")
    (before / "member/wal").rename(old.data / "member/wal")
    assert by_an_operator(version, old.data) == {"owner": b"acknowledged"}
    found = inspect_files(old.data)
    assert isinstance(found, Damaged)
    assert len(found.readable.members) == 3


def test_a_received_snapshot_that_no_hard_state_commits(version: EtcdVersion, tmp_path: Path) -> None:
    few = f"ETCD_{'EXPERIMENTAL_' * (version.line == '3.5')}SNAPSHOT_CATCHUP_ENTRIES"
    with running(version.etcd, tmp_path, 3, ETCD_SNAPSHOT_COUNT="20", **{few: "5"}) as cluster:
        old, other = deposed_leader(version, cluster, 200)
        files.put(other.client_url, ["other"] * 50)
        before = catch_up(cluster, old, 53)
    index = cut_after_the_received_snapshot(files.segments(old.data)[-1])
    (old.data / DB).rename(old.data / f"member/snap/{index:016x}.snap.db")
    (before / DB).rename(old.data / DB)
    assert by_an_operator(version, old.data) == {"owner": b"acknowledged", "other": b"v"}
    assert by_the_agents(version, old.data) == {"owner": b"acknowledged", "other": b"v"}


def cut_after_the_received_snapshot(segment: Path) -> int:
    content, at = segment.read_bytes(), 0
    for kind, record in records.records(content):
        at = records._frame(content, at)[1]
        if kind == records.SNAPSHOT and (index := int_fields(record).get(1, 0)) > 50:
            os.truncate(segment, at)
            return index
    pytest.fail("it was sent no snapshot")


def test_a_member_that_has_applied_its_own_removal(version: EtcdVersion, tmp_path: Path) -> None:
    """Only a leader surely does. The orderly client would wait for the next one."""
    with running(version.etcd, tmp_path, 3) as cluster, closing(EtcdClient()) as etcd:
        leader, other, _ = by_leadership(cluster)
        files.put(leader.client_url, ["owner"], b"acknowledged")
        member = etcd.status(leader.client_url).member_id
        wait_until(lambda: succeeds(lambda: etcd.remove(other.client_url, member), "unhealthy"), "not removed")
        leader.process.wait(60)
    assert by_the_agents(version, leader.data) == {"owner": b"acknowledged"}


def test_no_lease_expires_however_long_the_rescue_takes(version: EtcdVersion, tmp_path: Path) -> None:
    """The temporary etcd first runs for 6 s where nothing reaches it."""
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        client = files.client_of(server.client_url)
        client.put("lock", "held", lease=client.lease(2))
        server.kill()
        client.close()
    elsewhere = " ".join(f"ETCD_LISTEN_{each}_URLS=http://127.0.0.1:0" for each in ("PEER", "CLIENT"))
    script = f'[ "$1" ] || {elsewhere} timeout 6 {version.etcd}; exec {version.etcd} "$@"'
    (tmp_path / "etcdutl").symlink_to(version.etcdutl)
    slow = replace(version, folder=files.a_tool_that("etcd", script, tmp_path).parent)
    assert by_the_agents(slow, server.data) == {"lock": b"held"}


def test_a_learners_disk(version: EtcdVersion, tmp_path: Path, etcd) -> None:
    with running(version.etcd, tmp_path, 1) as cluster:
        voter, learner = cluster.servers[0].client_url, cluster.new_server()
        add_when_settled(etcd, voter, learner.peer_url)
        cluster.join(learner)
        files.put(voter, ["a", "b"])
        url = learner.client_url
        wait_until(lambda: getattr(etcd.statuses([url])[url], "revision", 0) == 3, "the learner lags")
    assert by_the_agents(version, learner.data) == {"a": b"v", "b": b"v"}


def test_a_full_database_still_refuses_what_it_refused(version: EtcdVersion, tmp_path: Path, etcd) -> None:
    """The database is from before the alarm, so the alarm and all later requests are replayed."""
    with running(version.etcd, tmp_path, 1, ETCD_BACKEND_BATCH_INTERVAL="1h") as cluster:
        (server,) = cluster.servers
        early = shutil.copy(server.data / DB, tmp_path / "early.db")
        files.put(server.client_url, ["kept", "deleted"])
        raise_alarm(server.client_url, etcd.status(server.client_url).member_id, "NOSPACE")
        with pytest.raises(AssertionError, match="space exceeded"):
            etcdctl(version, server.client_url, "put", "refused", "v")
        etcdctl(version, server.client_url, "del", "deleted")
    shutil.copy(early, server.data / DB)
    assert by_the_agents(version, server.data) == {"kept": b"v"}


@contextmanager
def small_disk(folder: Path) -> Iterator[Path]:
    folder.mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", folder], check=True)
    try:
        yield folder
    finally:
        subprocess.run(["umount", "--lazy", folder], check=True)


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
@pytest.mark.root
def test_room_for_one_copy_suffices(version: EtcdVersion, tmp_path: Path) -> None:
    """The database is larger than the headroom, so a second copy would not fit."""
    keys = [f"key-{number}" for number in range(280)]
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        files.put(server.client_url, keys, bytes(1 << 20))
    with small_disk(tmp_path / "disk") as disk:
        data = files.copied(server.data, disk / "data")
        surplus = shutil.disk_usage(disk).free - bolt.size_bytes(data / DB) - HEADROOM_BYTES - (1 << 20)
        with (disk / "other files").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, surplus)
        assert by_the_agents(version, data).keys() == set(keys)
