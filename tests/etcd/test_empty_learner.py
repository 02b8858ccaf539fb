"""A learner whose first snapshot never arrived, because its leader died during the transfer."""

import shutil
import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.metrics import leader_seen
from agent.host.etcd_restore import NewMember, restore, restore_tool
from agent.model.bucket.snapshot import Rescued
from agent.model.decision.tasks import RescueLog
from agent.model.faults import Refused
from tests.kit.etcd.calls import add_when_settled, etcdctl
from tests.kit.etcd.cluster import Server, running, wait_until
from tests.kit.etcd.files import end, inspected, put
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.task_rig import GENERATION, ME, rig_at

pytestmark = [pytest.mark.etcd, pytest.mark.tier("release")]


@pytest.fixture
def joiner(version: EtcdVersion, tmp_path: Path) -> Iterator[Server]:
    """A running learner with an empty log. Its leader had been restored from a snapshot, and is dead."""
    with running(version.etcd, tmp_path, 1) as cluster:
        (leader,) = cluster.servers
        put(leader.client_url, ["kept"])
        etcdctl(version, leader.client_url, "snapshot", "save", str(tmp_path / "source.db"))
        end(leader)
        shutil.rmtree(leader.data)
        into, alone = leader.data, ((leader.name, leader.peer_url),)
        tool = restore_tool(version.etcd)
        restore(tool, tmp_path / "source.db", into, NewMember(leader.name, leader.peer_url, "two", alone))
        leader.start([leader])
        wait_until(leader.healthy, "the restored one does not serve")
        newcomer = cluster.new_server()
        deaf = tmp_path / "deaf"  # only a snapshot needs the learner's peer port
        deaf.write_text(f'#!/bin/sh\nexec {version.etcd} "$@" --listen-peer-urls=http://{newcomer.address}:2399\n')
        deaf.chmod(0o755)
        newcomer.binary = deaf
        etcd = EtcdClient()
        add_when_settled(etcd, leader.client_url, newcomer.peer_url)
        etcd.close()
        newcomer.start([leader, newcomer], "existing")
        try:
            wait_until(lambda: "etcd_server_has_leader 1" in newcomer.metrics_page("/metrics"), "it sees no leader")
            leader.kill()
            yield newcomer
        finally:
            newcomer.kill()


def test_it_reports_its_last_leader_indefinitely(joiner: Server) -> None:
    """So `agent.loop.reads.local` must not trust its answer. The simulation behaves the same way."""
    time.sleep(5)  # five times what an election takes
    assert leader_seen(f"http://{joiner.address}:2381", timedelta(seconds=2))


@pytest.mark.usefixtures("gateway")
def test_nothing_is_rescued_from_it(joiner: Server, version: EtcdVersion, tmp_path: Path) -> None:
    """etcd serves an empty database on such a log, which would count as the most complete one."""
    end(joiner)
    rig = rig_at(tmp_path / "rig", version)
    shutil.copytree(joiner.data, rig.root.data)  # as after a reboot, or once it was stopped
    found = inspected(rig.root.data)
    assert found.position.last_index == 0
    with pytest.raises(Refused, match="never sent any data"):
        rig.run(RescueLog(GENERATION, Rescued(ME, found.member_id, found.position)))
