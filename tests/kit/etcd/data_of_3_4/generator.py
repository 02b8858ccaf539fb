"""Generates the stored data of etcd 3.4 beside this file. The tests run no cluster of 3.4.

    python -m tests.kit.etcd.data_of_3_4.generator FOLDER_WITH_ETCD_3_4_23

- data.tar.xz: the data directory of one of three voters, with disk snapshots. It was killed when its log held the last
  acknowledged write, and before it learned that this write was committed.
- snapshot.db.xz: a snapshot of the same cluster, before the last ten writes.
- facts.json: what etcd 3.4 itself reported about both.
"""

import json
import lzma
import sys
import tarfile
import tempfile
from contextlib import closing
from pathlib import Path

from agent.etcd.client import EtcdClient
from tests.kit.etcd.calls import by_leadership, hash_by_etcdctl
from tests.kit.etcd.cluster import running
from tests.kit.etcd.files import await_cluster_version, boot, put
from tests.kit.etcd.unmarked_commit import killed_at_the_last_acknowledgement
from tests.kit.etcd.versions import EtcdVersion

HERE = Path(__file__).parent
DATA, SNAPSHOT, FACTS = HERE / "data.tar.xz", HERE / "snapshot.db.xz", HERE / "facts.json"
KEYS = [f"k{number:02d}" for number in range(40)]
IN_SNAPSHOT = 30


def generate(version: EtcdVersion, folder: Path) -> None:
    with running(version.etcd, folder, 3, ETCD_SNAPSHOT_COUNT="20") as cluster, closing(EtcdClient()) as client:
        leader, survivor, behind = by_leadership(cluster)
        await_cluster_version(survivor, version)
        status = client.status(survivor.client_url)
        assert status.version == str(version)
        put(leader.client_url, KEYS[:IN_SNAPSHOT])
        SNAPSHOT.write_bytes(lzma.compress(b"".join(client.snapshot(leader.client_url))))
        facts = {
            "cluster_id": status.cluster_id,
            "member_id": status.member_id,
            "members": {each.name: each.id for each in client.local_member_list(leader.client_url)},
            "snapshot_hash": hash_by_etcdctl(version, leader.client_url, IN_SNAPSHOT + 1)[0],
        }
        behind.freeze()
        killed_at_the_last_acknowledgement(leader, survivor, KEYS[IN_SNAPSHOT:])
    with tarfile.open(DATA, "w:xz") as archive:
        archive.add(
            survivor.data / "member", "member", filter=lambda each: None if each.name.endswith(".tmp") else each
        )
    raft = boot(version.etcd, survivor.data).raft
    assert 0 < raft["applied"] < raft["commit"] < raft["lastindex"], "killed at another moment: run this again"
    FACTS.write_text(json.dumps({**facts, "raft": raft}, indent=2) + "\n")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        generate(EtcdVersion((3, 4, 23), Path(sys.argv[1])), Path(scratch))
