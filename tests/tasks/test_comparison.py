"""The comparison of real members, and the snapshot task beside one that differs."""

from dataclasses import replace

import pytest

from agent.etcd.client import EtcdClient
from agent.model.bucket.snapshot import RestoreTestResult
from agent.model.decision.tasks import RestoreTest
from agent.model.etcd.comparison import Comparison
from agent.model.faults import Refused
from agent.tasks.comparison import compare_with
from tests.kit.etcd import files
from tests.kit.etcd.cluster import Cluster, Server, running, wait_until
from tests.kit.etcd.differing import database_at, skip_writes_since
from tests.kit.load import flooding
from tests.kit.task_rig import rig_at, run_restore_test

pytestmark = pytest.mark.etcd


def compared(etcd: EtcdClient, through: Server) -> Comparison:
    url = through.client_url
    return compare_with(etcd, etcd.local_members(url), url, etcd.status(url))


def skip_five_writes(etcd: EtcdClient, cluster: Cluster, odd: Server) -> None:
    files.put(odd.client_url, ["first"])
    older = database_at(odd.data, etcd.status(odd.client_url).revision)
    files.put(odd.client_url, list("abcde"))
    database_at(odd.data, etcd.status(odd.client_url).revision)
    cluster.kill(odd)
    skip_writes_since(older, odd.data)
    odd.start(cluster.servers)
    cluster.settle()
    wait_until(lambda: compared(etcd, odd).differing() == {etcd.status(odd.client_url).member_id: -5}, "it agrees")


@pytest.mark.usefixtures("gateway")
def test_a_member_that_differs_stores_no_snapshot_and_marks_none(version, etcd, tmp_path) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        sound, odd, other = cluster.servers
        skip_five_writes(etcd, cluster, odd)
        rig = rig_at(tmp_path, version, sound.client_url)
        taken = rig.take()
        rig = type(rig)(replace(rig.where, endpoint=odd.client_url))
        with pytest.raises(Refused, match="has other data than the majority"):
            rig.take()
        assert [each.name for each in rig.bucket.snapshots() if each.sound] == [taken.name]

        cluster.kill(other)
        wait_until(lambda: sound.healthy() and odd.healthy(), "no leader")
        unjudged = rig.take()
        assert [each.name for each in rig.bucket.snapshots() if each.sound] == [unjudged.name, taken.name]


@pytest.mark.usefixtures("gateway")
def test_a_member_that_differs_is_no_reference_for_a_restore_test(version, etcd, tmp_path) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        leader, odd, follower = sorted(cluster.servers, key=lambda each: not etcd.status(each.client_url).leads)
        skip_five_writes(etcd, cluster, odd)
        rig = rig_at(tmp_path, version, follower.client_url)
        taken = rig.take()
        result, detail = run_restore_test(rig, taken)
        assert result is RestoreTestResult.PASSED
        assert f"are as on {leader.name}" in detail

        rig.run(RestoreTest(taken.name, differing=(etcd.status(leader.client_url).member_id,)))
        assert "no member was compared" in rig.bucket.last_restore_test().detail


@pytest.mark.every_line
@pytest.mark.tier("release")
def test_no_sound_member_differs_under_load_lag_a_compaction_or_a_restart(version, etcd, tmp_path) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        leader, follower, _ = sorted(cluster.servers, key=lambda each: not etcd.status(each.client_url).leads)

        def none_differs_until_all_have_answered(times: int) -> None:
            while times:
                comparison = compared(etcd, leader)
                assert not comparison.differing(), comparison
                times -= len(comparison.readings) == 3

        with flooding([leader.client_url]):
            none_differs_until_all_have_answered(50)
            follower.freeze()
            behind = etcd.status(leader.client_url).revision + 300
            wait_until(lambda: etcd.status(leader.client_url).revision > behind, "no writes")
            etcd.compact(leader.client_url, behind)
            follower.thaw()
            none_differs_until_all_have_answered(50)
            follower.kill()
            follower.start(cluster.servers)
            none_differs_until_all_have_answered(50)
