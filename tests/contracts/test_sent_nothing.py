"""A learner whose first snapshot never came, because its leader ended while it was under way: against real etcd."""

from __future__ import annotations

import shutil
import time
from collections.abc import Iterator
from datetime import timedelta
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.files.inspection import survey
from agent.etcd.metrics import leader_seen
from agent.host.etcd_restore import restore, restore_tool
from agent.model.faults import Refused
from agent.model.members import DataInspection
from agent.model.snapshot import Rescued
from agent.model.work import RescueLog
from tests.contracts.errand_desk import ME
from tests.contracts.etcd_cluster import Server, running, wait_until
from tests.contracts.etcd_files import end, put
from tests.contracts.test_errands import GENERATION, desk_at, silently, told
from tests.contracts.test_etcd import add_when_settled
from tests.etcd_versions import EtcdVersion

pytestmark = [pytest.mark.etcd, pytest.mark.long]


@pytest.fixture
def joiner(version: EtcdVersion, tmp_path: Path) -> Iterator[Server]:
    """It runs, and has a log without entries. Who led it was restored from a snapshot, and is gone for good."""
    with running(version.etcd, tmp_path, 1) as cluster:
        (leader,) = cluster.servers
        put(leader.client_url, ["kept"])
        told(version, leader.client_url, "snapshot", "save", str(tmp_path / "seed.db"))
        end(leader)
        shutil.rmtree(leader.folder / leader.name)
        into, alone = leader.folder / leader.name, ((leader.name, leader.peer_url),)
        tool = restore_tool(version.etcd)
        restore(
            tool, tmp_path / "seed.db", into, name=leader.name, peer_url=leader.peer_url, token="two",
            initial_cluster=alone, bump_revision=0,
        )  # fmt: skip
        leader.start([leader])
        wait_until(leader.healthy, 10, "the restored one does not serve")
        newcomer = cluster.spare()
        deaf = tmp_path / "deaf"  # a snapshot is sent to the peer port; all else by the newcomer's own connection
        deaf.write_text(f'#!/bin/sh\nexec {version.etcd} "$@" --listen-peer-urls=http://{newcomer.address}:2399\n')
        deaf.chmod(0o755)
        newcomer.binary = deaf
        door = EtcdClient()
        add_when_settled(door, leader.client_url, newcomer.peer_url)
        door.close()
        newcomer.start([leader, newcomer], "existing")
        try:
            wait_until(lambda: "etcd_server_has_leader 1" in newcomer._told("/metrics"), 10, "it heard of no leader")
            leader.kill()
            yield newcomer
        finally:
            newcomer.kill()


def test_it_names_its_last_leader_for_ever(joiner: Server) -> None:
    """So nobody may ask it (`agent.loop.observe`), and the simulation's says so, too."""
    time.sleep(5)  # five times what an election takes
    assert leader_seen(f"http://{joiner.address}:2381", timedelta(seconds=2))


@pytest.mark.usefixtures("gateway")
def test_nothing_is_rescued_from_it(joiner: Server, version: EtcdVersion, tmp_path: Path) -> None:
    """etcd serves an empty database on such a log, which would pass for the most complete there is."""
    end(joiner)
    desk = desk_at(tmp_path / "desk", version)
    shutil.copytree(joiner.folder / joiner.name, desk.root.data)  # as after a reboot, or once it was stopped
    found = survey(desk.root.data)
    assert isinstance(found, DataInspection)
    assert found.position.last_index == 0
    with pytest.raises(Refused, match="never sent any data"):
        desk.errands.run(RescueLog(GENERATION, Rescued(ME, found.member_id, found.position)), silently)
