"""The v2 data found in a member's files, against what etcd 3.6 and 3.7 do when they load those files."""

import subprocess
from pathlib import Path

import pytest

from agent.etcd.files import wal
from agent.etcd.files.damage import Damage
from agent.etcd.files.v2_requests import v2_data_to_load, v2_requests_to_replay
from agent.host.etcd_exit import fatal_message
from agent.model.etcd.v2_data import V2Data
from agent.model.faults import Refused
from agent.model.host.disk import EtcdStopped
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.files import await_cluster_version, copied, end, put, put_v2, restart_on, serving
from tests.kit.etcd.versions import of_line

pytestmark = [pytest.mark.tier("push"), pytest.mark.etcd]


def dropped_by_3_7(data: Path, copy: Path) -> int:
    """Start etcd 3.7 on a copy, and count the requests that it drops. Before 3.7.4 it panics at the first."""
    with serving(of_line("3.7"), copied(data, copy), alone=False):
        return copy.with_suffix(".log").read_text().count("dropping legacy v2 WAL request")


def test_the_requests_of_3_5_are_replayed_until_a_disk_snapshot(tmp_path: Path) -> None:
    with running(of_line("3.5").etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        put(server.client_url, ["a", "b", "c"])
        await_cluster_version(server, of_line("3.5"))
        restart_on(of_line("3.6"), server)
        end(server)
        assert v2_requests_to_replay(server.data) == dropped_by_3_7(server.data, tmp_path / "before") > 0
        restart_on(of_line("3.6"), server, ETCD_SNAPSHOT_COUNT="1")
        wait_until(lambda: any(server.data.glob("member/snap/*.snap")), "no disk snapshot")
        end(server)
        assert v2_requests_to_replay(server.data) == dropped_by_3_7(server.data, tmp_path / "after") == 0


def test_a_clients_v2_request_is_counted_and_makes_3_7_panic(tmp_path: Path) -> None:
    with running(of_line("3.5").etcd, tmp_path, 1, ETCD_ENABLE_V2="true") as cluster:
        (server,) = cluster.servers
        await_cluster_version(server, of_line("3.5"))
        put(server.client_url, ["a"])
        before = v2_requests_to_replay(server.data)
        put_v2(server)
        end(server)
    assert v2_requests_to_replay(server.data) > before
    with pytest.raises(Refused, match=r"etcd exited \(2\): .*legacy v2 request"):
        dropped_by_3_7(server.data, tmp_path / "copy")


def test_a_missing_log_is_not_counted_as_zero(tmp_path: Path) -> None:
    with pytest.raises(Damage):
        v2_requests_to_replay(tmp_path)


def last_words_of_3_6(data: Path, copy: Path) -> EtcdStopped:
    """Start etcd 3.6 on a copy, and return its exit. Without one, it served."""
    try:
        with serving(of_line("3.6"), copied(data, copy), alone=False):
            return EtcdStopped()
    except Refused:
        return EtcdStopped(2, fatal_message(copy.with_suffix(".log")))


@pytest.mark.tier("night")
def test_v2_data_is_found_exactly_as_long_as_3_6_exits_on_it(tmp_path: Path) -> None:
    """The last steps are those of docs/tasks/upgrade.md."""
    old = of_line("3.5")

    def expect(found: V2Data, name: str) -> None:
        end(server)
        assert v2_data_to_load(server.data) == found
        assert last_words_of_3_6(server.data, tmp_path / name).met_v2_data == (found != V2Data())

    def force_a_disk_snapshot() -> None:
        before = wal.read(server.data).last_index
        restart_on(old, server, ETCD_SNAPSHOT_COUNT="1")
        wait_until(lambda: wal.read(server.data).start.index > before, "no disk snapshot")

    with running(old.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        await_cluster_version(server, old)
        expect(V2Data(), "never-used")
        restart_on(old, server, ETCD_ENABLE_V2="true")
        put_v2(server)
        assert v2_data_to_load(server.data).requests > 0
        end(server)
        assert last_words_of_3_6(server.data, tmp_path / "in-the-log").met_v2_data
        force_a_disk_snapshot()
        expect(V2Data(keys=True), "in-the-snapshot")
        restart_on(old, server, ETCD_ENABLE_V2="true")
        delete = [old.folder / "etcdctl", "--endpoints", server.client_url, "rm", "--recursive", "/old"]
        subprocess.run(delete, env={"ETCDCTL_API": "2"}, check=True, timeout=60)
        end(server)
        force_a_disk_snapshot()
        expect(V2Data(), "removed")
