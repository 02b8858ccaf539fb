"""The probe and the metrics of a real etcd, also while its disk is slow or hangs."""

from contextlib import closing
from dataclasses import replace
from datetime import timedelta
from itertools import count

import pytest

from agent.etcd.auth import Login
from agent.etcd.client import Deadlines, EtcdClient
from agent.etcd.probe import probe_members
from agent.model.faults import Unavailable
from tests.kit.etcd.calls import PASSWORD, enable_auth
from tests.kit.etcd.cluster import raise_alarm, running, wait_until
from tests.kit.etcd.slow_syncs import FOR_EVER, syncs_take
from tests.kit.examples.cluster import A, status

MINUTE = timedelta(minutes=1)
PATIENT = Deadlines(status=MINUTE, probe=MINUTE, metrics=MINUTE)


@pytest.mark.etcd
def test_a_probe_moves_the_log_but_no_revision_with_authentication_and_a_full_database(version, tmp_path):
    (tmp_path / "password").write_text(PASSWORD)
    (tmp_path / "password").chmod(0o600)
    login = Login("root", tmp_path / "password")
    with running(version.etcd, tmp_path, 1) as cluster, closing(EtcdClient(deadlines=PATIENT, login=login)) as etcd:
        url = cluster.servers[0].client_url
        raise_alarm(url, etcd.status(url).member_id, "NOSPACE")
        enable_auth(version, url)
        before = etcd.status(url)
        after = etcd.probe(url, [url])[url]
        assert after.works
        assert after.due_index > before.committed_index
        assert (after.revision, after.errors) == (before.revision, before.errors)
        assert etcd.metrics(url).applied_index >= before.applied_index


@pytest.mark.tier("night")
@pytest.mark.etcd
def test_only_a_probe_shows_a_hung_follower_of_an_idle_cluster(version, tmp_path):
    deadlines = replace(
        PATIENT, status=timedelta(seconds=10), probe=timedelta(seconds=15)
    )  # the probe waits this long for the hung member
    with running(version.etcd, tmp_path, 3) as cluster, closing(EtcdClient(deadlines=deadlines)) as etcd:
        urls = [each.client_url for each in cluster.servers]
        leader, *followers = sorted(cluster.servers, key=lambda each: not etcd.status(each.client_url).leads)
        sick, healthy = followers
        with syncs_take(FOR_EVER, sick.process.pid):
            assert etcd.metrics(sick.client_url).has_leader
            found = etcd.probe(leader.client_url, urls)
            assert (found[leader.client_url].works, found[healthy.client_url].works) == (True, True)
            assert not getattr(found[sick.client_url], "works", False)
            assert etcd.metrics(sick.client_url).applied_index < found[leader.client_url].due_index
            with pytest.raises(Unavailable):
                etcd.membership(sick.client_url)
        wait_until(lambda: etcd.probe(leader.client_url, urls)[sick.client_url].works, "it does not work again")


@pytest.mark.tier("night")
@pytest.mark.etcd
def test_the_metrics_show_slow_syncs(version, tmp_path):
    with running(version.etcd, tmp_path, 1) as cluster, closing(EtcdClient(deadlines=PATIENT)) as etcd:
        (server,) = cluster.servers
        with syncs_take(0.3, server.process.pid):
            before = etcd.metrics(server.client_url)
            etcd.probe(server.client_url, [server.client_url])
            after = etcd.metrics(server.client_url)
        assert (after.sync_time - before.sync_time) / (after.sync_count - before.sync_count) >= timedelta(seconds=0.3)


def test_a_member_that_applies_one_entry_and_then_hangs_does_not_work():
    applied = {"hangs at once": 8, "hangs after one": 9, "healthy": 10}
    calls = []

    def commit():
        calls.append("commit")
        return 8 + calls.count("commit")

    def ask(urls):
        calls.append("ask")
        return {url: replace(status(A, A), applied_index=applied[url], due_index=0) for url in urls}

    found = probe_members(commit, list(applied), ask, timedelta())
    assert calls == ["commit", "ask", "commit", "ask"], "a hung member could apply both entries at once"
    assert [(found[url].works, found[url].due_index) for url in applied] == [(False, 9), (False, 10), (True, 10)]


def test_a_probe_of_no_member_commits_one_entry():
    indexes = count(9)
    assert probe_members(indexes.__next__, (), lambda _: {}, timedelta()) == {}
    assert next(indexes) == 10
