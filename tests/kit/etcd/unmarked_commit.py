"""The data of a follower that was killed before it learned of the last commit."""

import os
import signal
from pathlib import Path

from agent.etcd.library import etcdrpc
from tests.kit.etcd.calls import by_leadership
from tests.kit.etcd.cluster import Server, running
from tests.kit.etcd.files import client_of, inspected
from tests.kit.etcd.versions import EtcdVersion


def follower_with_an_unmarked_commit(version: EtcdVersion, folder: Path) -> tuple[Path, set[bytes]]:
    """A follower's data, whose last entry was acknowledged and is not marked as committed; and the acknowledged keys.

    The follower may learn of the commit before it is killed. The long batch interval keeps that off its disk.
    """
    with running(version.etcd, folder, 3, ETCD_BACKEND_BATCH_INTERVAL="1h") as cluster:
        leader, survivor, behind = by_leadership(cluster)
        behind.freeze()
        acknowledged = killed_at_the_last_acknowledgement(leader, survivor, [f"k{number:02d}" for number in range(40)])
    found = inspected(survivor.data)
    assert found.position.last_index > found.position.committed_index
    return survivor.data, acknowledged


def killed_at_the_last_acknowledgement(leader: Server, survivor: Server, names: list[str]) -> set[bytes]:
    client = client_of(leader.client_url)
    for name in names:
        client.kvstub.Put(etcdrpc.PutRequest(key=name.encode(), value=b"v"), timeout=20)
    for server in (leader, survivor):
        assert server.process is not None
        os.kill(server.process.pid, signal.SIGKILL)
    leader.kill()
    survivor.kill()
    client.close()
    return {name.encode() for name in names}
