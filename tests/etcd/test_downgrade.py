"""What `upgrade back` and a joining agent rely on in etcd's downgrade."""

from itertools import pairwise
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.files.tail import LogTail
from agent.model.faults import Refused
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.versions import LINES, of_line

pytestmark = [pytest.mark.tier("push"), pytest.mark.etcd]


@pytest.mark.parametrize(("older", "newer"), list(pairwise(LINES)))
def test_the_older_line_joins_only_after_the_downgrade_is_cancelled(older: str, newer: str, tmp_path: Path) -> None:
    client, target = EtcdClient(), of_line(older).number[:2]
    with running(of_line(newer).etcd, tmp_path, 1) as cluster:
        url = cluster.servers[0].client_url
        wait_until(lambda: client.status(url).storage_version == f"{newer}.0", "no cluster version")
        with pytest.raises(Refused, match="invalid downgrade target"):
            client.enable_downgrade(url, (3, 4))
        client.enable_downgrade(url, target)
        assert client.status(url).downgrade_to == f"{older}.0"
        wait_until(lambda: client.status(url).storage_version == f"{older}.0", "the data is not converted")

        joiner = cluster.new_server()
        joiner.binary = of_line(older).etcd
        client.add_learner(url, joiner.peer_url)
        cluster.join(joiner)
        assert joiner.process is not None
        assert joiner.process.wait(60) != 0
        assert "incompatible with current running cluster" in joiner.log.read_text()

        client.cancel_downgrade(url)
        cluster.join(joiner)
        wait_until(lambda: all(each.name for each in client.local_member_list(url)), "it does not join")
        status = client.status(url)
        assert (status.storage_version, status.downgrade_to) == (f"{older}.0", "")
    client.close()


@pytest.mark.tier("night")
def test_3_5_hides_a_downgrade_and_cancels_it_without_a_reply(tmp_path: Path) -> None:
    client = EtcdClient()
    with running(of_line("3.6").etcd, tmp_path, 1) as cluster:
        (server,), joiner = cluster.servers, cluster.new_server()
        url = server.client_url
        wait_until(lambda: client.status(url).storage_version == "3.6.0", "no cluster version")
        client.enable_downgrade(url, (3, 5))
        wait_until(lambda: client.status(url).storage_version == "3.5.0", "the data is not converted")
        client.add_learner(url, joiner.peer_url)  # keeps etcd from ending the downgrade by itself
        assert server.process is not None
        server.process.terminate()
        server.process.wait(60)
        server.binary = joiner.binary = of_line("3.5").etcd
        cluster.start()
        assert not client.status(url).downgrade_to
        cluster.join(joiner)
        assert joiner.process is not None
        assert joiner.process.wait(60) != 0

        client.cancel_downgrade(url)
        cluster.join(joiner)
        wait_until(lambda: all(each.name for each in client.local_member_list(url)), "it does not join")
    client.close()


@pytest.mark.tier("night")
def test_the_shipper_sees_the_cluster_version_change_in_a_database_that_it_has_read(tmp_path: Path) -> None:
    client = EtcdClient()
    with running(of_line("3.6").etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        tail = LogTail(server.data)
        wait_until(lambda: tail.cluster_version() == "3.6.0", "no cluster version")
        client.enable_downgrade(server.client_url, (3, 5))
        wait_until(lambda: tail.cluster_version() == "3.5.0", "the old version is still read")
    client.close()
