"""A replay and a rescue have the cluster's data after a transaction with a failing read, on real etcd."""

import shutil
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from agent.etcd.files import bolt
from agent.etcd.files.btree import Tree
from agent.etcd.files.btree_writer import replace_buckets
from agent.etcd.library import etcdrpc, grpc
from agent.model.bucket.snapshot import RestoreTestResult
from agent.model.decision.tasks import RestoreTest
from agent.model.ids import ClientUrl
from tests.kit.archive_rig import ArchiveRig
from tests.kit.etcd.calls import PASSWORD, add_when_settled, enable_auth, etcdctl, promote_when_in_sync, succeeds
from tests.kit.etcd.cluster import Cluster, running, wait_until
from tests.kit.etcd.files import await_cluster_version, client_of, put, rescued_values, values_in
from tests.kit.etcd.versions import EtcdVersion, of_line
from tests.kit.forgeries import replace_snapshot

pytestmark = [pytest.mark.etcd, pytest.mark.usefixtures("gateway"), pytest.mark.every_line, pytest.mark.tier("release")]

DB = "member/snap/db"
COMPACTED = 2


@pytest.fixture
def cluster(version: EtcdVersion, tmp_path: Path) -> Iterator[Cluster]:
    """A cluster of one at revision 4, with all earlier revisions compacted."""
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        await_cluster_version(server, version)
        put(server.client_url, ["old"] * 3)
        with closing(client_of(server.client_url)) as etcd:
            etcd.compact(4, physical=True)
        yield cluster


@pytest.fixture
def rig(cluster: Cluster, tmp_path: Path) -> ArchiveRig:
    return ArchiveRig(cluster.servers[0], tmp_path / "root")


def refuse(url: ClientUrl, key: str, revision: int, error: str, user: str = "") -> None:
    """Send a transaction that writes the key, and reads `old` at this revision. etcd must refuse it."""
    write = etcdrpc.RequestOp(request_put=etcdrpc.PutRequest(key=key.encode(), value=b"v"))
    read = etcdrpc.RequestOp(request_range=etcdrpc.RangeRequest(key=b"old", revision=revision))
    with closing(client_of(url)) as etcd:
        login = etcdrpc.AuthenticateRequest(name=user, password=PASSWORD)
        metadata = [("token", etcdrpc.AuthStub(etcd.channel).Authenticate(login).token)] if user else []
        with pytest.raises(grpc.RpcError, match=error):
            etcd.kvstub.Txn(etcdrpc.TxnRequest(success=[write, read]), timeout=20, metadata=metadata)


def swap(url: ClientUrl) -> None:
    """Write `config`, and replace it by a compare-and-swap with a valid read. At another revision, that fails."""
    with closing(client_of(url)) as etcd:
        unchanged = etcd.transactions.mod("config") == etcd.put("config", "first").header.revision
        operations = [etcd.transactions.put("config", "swapped"), etcd.transactions.get("old")]
        assert etcd.transaction([unchanged], operations, [])[0]


def served(url: ClientUrl) -> dict[str, bytes]:
    with closing(client_of(url)) as etcd:
        return {meta.key.decode(): value for value, meta in etcd.get_all()}


def replayed(rig: ArchiveRig) -> tuple[dict[str, bytes], str]:
    """Return the keys and values that a recovery gets from the log archive, and the doubt in its manifest."""
    manifest = rig.archive.replay_to_end(rig.ship(), lambda _: None, rig.root)
    return values_in(rig.root.source_snapshot(manifest.sha256)), rig.bucket.manifest(manifest.name).doubt


def test_what_a_single_voter_refused_stays_refused(version: EtcdVersion, rig: ArchiveRig, tmp_path: Path) -> None:
    url = rig.server.client_url
    rig.begin()
    rig.with_stages_of(300)  # a later stage has only the temporary members in its database
    lagging = shutil.copy(rig.server.data / DB, tmp_path / "lagging.db")

    refuse(url, "compacted", COMPACTED, "compacted")
    refuse(url, "negative", -1, "compacted")
    refuse(url, "next", 5, "future")
    etcdctl(version, url, "user", "add", "app", "--interactive=false", stdin=PASSWORD)
    for command in ("role add app", "role grant-permission app readwrite denied", "user grant-role app app"):
        etcdctl(version, url, *command.split())
    enable_auth(version, url)
    refuse(url, "denied", 0, "permission denied", user="app")
    etcdctl(version, url, f"--user=root:{PASSWORD}", "auth", "disable")
    swap(url)

    expected = {"old": b"v", "config": b"swapped"}
    assert replayed(rig) == (expected, "")

    rig.server.kill()
    shutil.copy(lagging, rig.server.data / DB)
    assert rescued_values(version, rig.server.data) == expected
    (rig.server.data / DB).unlink()  # the rescue then finds the voter in the log's first entry
    assert rescued_values(version, rig.server.data) == expected


def test_a_replay_follows_the_voters_along_the_log(version: EtcdVersion, cluster: Cluster, rig: ArchiveRig) -> None:
    """The archive is of the first member. Up to etcd 3.6, that applies the transaction which the second refuses."""
    first = rig.server
    rig.begin()
    refuse(first.client_url, "alone", COMPACTED, "compacted")

    second = cluster.new_server()
    member = add_when_settled(rig.etcd, first.client_url, second.peer_url)
    refuse(first.client_url, "with a learner", COMPACTED, "compacted")
    cluster.join(second)
    promote_when_in_sync(rig.etcd, first.client_url, member)
    wait_until(second.healthy, "the second voter does not serve")
    refuse(second.client_url, "two voters", COMPACTED, "compacted")

    wait_until(lambda: succeeds(lambda: rig.etcd.remove(first.client_url, member), "unhealthy"), "not removed")
    refuse(first.client_url, "alone again", COMPACTED, "compacted")
    swap(first.client_url)

    expected = served(first.client_url)
    assert ("two voters" in expected) == (version.number < (3, 7, 0))
    assert replayed(rig) == (expected, "")


def test_what_a_single_voter_applied_at_its_restart_is_replayed(version: EtcdVersion, rig: ArchiveRig) -> None:
    """After a crash, etcd applies its last entries again. No client waits for them then, so it skips their reads."""
    server = rig.server
    snapshot = rig.begin()
    applied = bolt.read(server.data / DB).consistent_index
    refuse(server.client_url, "refused", COMPACTED, "compacted")
    server.kill()
    assert bolt.read(server.data / DB).consistent_index == applied, "a refusal writes nothing to the database"
    server.start([server])
    wait_until(server.healthy, "it does not serve again")
    swap(server.client_url)

    expected = served(server.client_url)
    assert ("refused" in expected) == (version.number < (3, 7, 0))
    rig.ship()
    rig.run(RestoreTest(snapshot.name))
    (record,) = rig.bucket.restore_tests_of(snapshot.name)
    assert record.result is RestoreTestResult.PASSED, record.detail

    values, doubt = replayed(rig)
    assert values == expected
    assert bool(doubt) == ("refused" in expected)


def test_what_a_single_voter_applied_at_its_restart_is_rescued(
    version: EtcdVersion, cluster: Cluster, tmp_path: Path
) -> None:
    """It crashes again before its database has the entries. It has refused one transaction in each of its lives."""
    (server,) = cluster.servers
    refuse(server.client_url, "before the restart", COMPACTED, "compacted")
    server.kill()
    lagging = shutil.copy(server.data / DB, tmp_path / "lagging.db")
    server.start([server])
    wait_until(server.healthy, "it does not serve again")
    refuse(server.client_url, "after the restart", COMPACTED, "compacted")
    swap(server.client_url)

    expected = served(server.client_url)
    assert ("before the restart" in expected) == (version.number < (3, 7, 0))
    server.kill()
    shutil.copy(lagging, server.data / DB)
    assert rescued_values(version, server.data) == expected


@pytest.mark.parametrize("line", ["3.6"], indirect=True)
def test_a_newer_etcd_replays_what_the_majority_applied(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 3) as cluster:
        receiver, other, _ = cluster.servers
        await_cluster_version(other, version)
        rig = ArchiveRig(other, tmp_path / "root")
        rig.archive = replace(rig.archive, etcd=replace(rig.archive.etcd, binary=str(of_line("3.7").etcd)))
        rig.begin()
        refuse(receiver.client_url, "refused", 99, "future")
        swap(other.client_url)

        values, _ = replayed(rig)
        assert values == served(other.client_url) == {"refused": b"v", "config": b"swapped"}


@pytest.mark.parametrize("line", ["3.5"], indirect=True)
def test_a_voter_counts_although_the_database_has_lost_its_promotion(version: EtcdVersion, tmp_path: Path) -> None:
    """Old patches of etcd 3.5 leave each member that has joined in the database as a learner."""
    with running(version.etcd, tmp_path, 2) as cluster:
        receiver, other = cluster.servers
        await_cluster_version(other, version)
        rig = ArchiveRig(other, tmp_path / "root")
        snapshot = rig.begin()
        rig.store.fetch(snapshot, database := tmp_path / "forged.db")
        with database.open("r+b") as file:
            tree = Tree(file.fileno())
            first, (member, entry) = tree.pairs(tree.buckets()[b"members"])
            replace_buckets(file, {b"members": [first, (member, b'{"isLearner":true,' + entry[1:])]})
        replace_snapshot(rig.store, snapshot, database.read_bytes())
        refuse(receiver.client_url, "refused", 99, "future")

        assert replayed(rig) == ({"refused": b"v"}, "")
