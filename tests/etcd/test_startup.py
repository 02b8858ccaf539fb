"""What etcd's metrics port says of a learner's start, and that a restart after its snapshot transfers nothing again."""

from pathlib import Path

import pytest

from agent.interfaces import Etcd
from agent.model.etcd.cluster import MemberStatus
from agent.model.etcd.startup import Startup
from agent.model.faults import try_read
from tests.kit.etcd.cluster import running, wait_until
from tests.kit.etcd.versions import EtcdVersion

pytestmark = [pytest.mark.etcd, pytest.mark.tier("release")]


def test_a_learner_shows_its_snapshot_and_keeps_it_over_a_restart(
    etcd: Etcd, version: EtcdVersion, line: str, tmp_path: Path
) -> None:
    catch_up = f"ETCD_{'EXPERIMENTAL_' * (line == '3.5')}SNAPSHOT_CATCHUP_ENTRIES"
    with running(version.etcd, tmp_path, 1, ETCD_SNAPSHOT_COUNT="10", **{catch_up: "10"}) as cluster:
        (leader,), learner = cluster.servers, cluster.new_server()
        for _ in range(40):
            etcd.probe(leader.client_url, ())
        etcd.add_learner(leader.client_url, learner.peer_url)
        url = f"http://{learner.address}:2381"

        def shows(condition) -> bool:
            found = try_read(lambda: etcd.startup(url))
            return isinstance(found, Startup) and condition(found)

        cluster.join(learner)
        wait_until(lambda: shows(lambda it: it.applied_index > 40 and not it.snapshots_under_way), "no snapshot")
        assert etcd.startup(url).snapshots_received >= 1
        wait_until(lambda: isinstance(try_read(lambda: etcd.status(learner.client_url)), MemberStatus), "silent")
        origin = etcd.metrics(learner.client_url).origin
        assert origin.databases_received >= 1
        assert etcd.metrics(learner.client_url).origin == origin
        assert etcd.metrics(leader.client_url).origin.databases_received == 0, "its own raft snapshots do not count"
        learner.process.terminate()
        learner.process.wait()
        cluster.join(learner)
        wait_until(lambda: isinstance(try_read(lambda: etcd.status(learner.client_url)), MemberStatus), "silent")
        assert etcd.metrics(learner.client_url).origin.started_at > origin.started_at
        serving = etcd.startup(url)
        assert serving == Startup(
            serving.applied_index, pending_proposals=0, snapshots_received=0, snapshots_under_way=0
        )
