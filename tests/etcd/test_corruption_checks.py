"""etcd's two corruption checks find a changed value on every line, in the environment that the agent gives etcd.

etcd ignores a variable that it does not know, so only a real corruption shows that a check is on.
"""

import subprocess
from contextlib import closing
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from agent.host.etcd_launch import EtcdSettings, etcd_environment
from agent.model.decision.actions import Launch
from agent.model.ids import InstanceId
from tests.kit.etcd.cluster import PATIENCE_S, Cluster, Server, _free_block, wait_until
from tests.kit.etcd.files import end, put
from tests.kit.etcd.versions import EtcdVersion

pytestmark = [pytest.mark.etcd, pytest.mark.every_line]

WRITTEN, CHANGED = b"the written value", b"the changed value"


def start(version: EtcdVersion, cluster: Cluster, server: Server, *, compare: bool) -> subprocess.Popen[bytes]:
    """Start etcd as the agent does. The extra flags enable no check.

    One shortens the minute between two checks. 3.5 also needs a disk snapshot: without one it knows no peer at its
    start, and passes the check.
    """
    peers = tuple((each.name, each.peer_url) for each in cluster.servers)
    launch = Launch(InstanceId(server.name), server.peer_url, "new", "token", peers, compare=compare)
    extra = {"compact-hash-check-time": "200ms"}
    if version.number < (3, 6, 0):
        extra = {"experimental-compact-hash-check-time": "200ms", "snapshot-count": "3"}
    settings = EtcdSettings(server.data, server.address, extra=tuple(extra.items()))
    environment = etcd_environment(launch, settings, str(version))
    with server.log.open("wb") as log:
        server.process = subprocess.Popen([version.etcd], env=environment, stdout=log, stderr=log)
    return server.process


def test_a_changed_value_stops_a_start_and_raises_an_alarm_after_a_compaction(
    version: EtcdVersion, tmp_path: Path
) -> None:
    with Cluster(version.etcd, tmp_path, [], _free_block()) as cluster, closing(EtcdClient()) as client:
        cluster.servers = [cluster.new_server() for _ in range(3)]
        for server in cluster.servers:
            start(version, cluster, server, compare=True)
        cluster.settle()
        corrupt, sound, _ = cluster.servers
        put(corrupt.client_url, ["a", "b"], WRITTEN)
        cluster.settle()  # a linearizable read on each: all have applied the writes
        status = client.status(corrupt.client_url)
        end(corrupt)
        database = corrupt.data / "member" / "snap" / "db"
        database.write_bytes(database.read_bytes().replace(WRITTEN, CHANGED))

        assert start(version, cluster, corrupt, compare=True).wait(PATIENCE_S) != 0
        assert "found data inconsistency with peers" in corrupt.log.read_text()

        start(version, cluster, corrupt, compare=False)
        cluster.settle()
        assert client.alarms(sound.client_url) == ()
        client.compact(sound.client_url, status.revision)
        wait_until(lambda: any("CORRUPT" in each for each in client.status(sound.client_url).errors), "no alarm")
