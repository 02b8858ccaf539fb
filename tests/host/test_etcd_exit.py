"""The evidence after a crash of real etcd: its last words, and a damaged page that the usual inspection misses."""

from pathlib import Path

import pytest

from agent.host.disk import DataRoot
from agent.model.decision.actions import Launch
from agent.model.etcd.members import Damaged, DataInspection
from agent.model.host.disk import Data, EtcdStopped
from agent.model.ids import InstanceId
from agent.system.clock import SystemClock
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.files import a_host, copied, end, put, spoil_first_leaf_of_the_keys
from tests.kit.etcd.versions import LINES, of_line

pytestmark = [pytest.mark.etcd, pytest.mark.tier("release")]


@pytest.mark.parametrize("line", LINES)
def test_a_damaged_page_is_named_by_etcd_and_found_without_it(tmp_path: Path, line: str) -> None:
    with running(of_line(line).etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        put(server.client_url, [f"key-{number}" for number in range(30)], b"v" * 1000)
        end(server)
        disk = DataRoot(tmp_path / "root", SystemClock(), boot_id="")
        copied(server.data, disk.data)
        host = a_host(disk, of_line(line).etcd, server.address)
        assert host.inspect_pages() is None
        spoil_first_leaf_of_the_keys(disk.data / "member" / "snap" / "db")
        assert isinstance(host.inspect_data(), DataInspection)
        assert isinstance(host.inspect_pages(), Damaged)
        (disk.root / "etcd.log").write_text("panic: of an earlier run\n")
        name = InstanceId("i-1")
        host.start(Launch(name, server.peer_url, "existing", "", ((name, server.peer_url),)))
        try:
            wait_until(lambda: isinstance(host.process(), EtcdStopped), "etcd runs on a damaged page")
            ended = host.process()
        finally:
            host.stop()
    assert ended.found_damage, ended


@pytest.mark.parametrize("line", LINES)
def test_a_joining_etcd_says_that_it_reached_no_peer(tmp_path: Path, line: str) -> None:
    with running(of_line(line).etcd, tmp_path, 2) as cluster:
        joiner, member = cluster.servers
        end(joiner)
        end(member)
        disk = DataRoot(tmp_path / "root", SystemClock(), boot_id="")
        disk.data.mkdir(parents=True)
        host = a_host(disk, of_line(line).etcd, joiner.address)
        name = InstanceId("i-1")
        host.start(Launch(name, joiner.peer_url, "existing", "", ((name, joiner.peer_url), ("i-2", member.peer_url))))
        try:
            wait_until(lambda: isinstance(host.process(), EtcdStopped), "etcd runs without a peer")
            ended = host.process()
        finally:
            host.stop()
    assert ended.reached_no_peer, ended
    assert disk.read().data is Data.EMPTY
