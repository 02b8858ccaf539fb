"""Login tokens on real etcd: an old one is rejected at once after a restore, and the log archive holds none."""

from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from pathlib import Path

import grpc
import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.files.inspection import inspect_files
from agent.etcd.files.raised_index import raise_index
from agent.etcd.files.records import entry_header
from agent.etcd.files.tail import LogTail, digest
from agent.etcd.library import etcdrpc
from agent.host.etcd_restore import NewMember, restore, restore_tool
from agent.model.etcd.members import DataInspection, LogEnd
from agent.model.faults import try_read
from tests.kit.archive_rig import ArchiveRig
from tests.kit.etcd.calls import PASSWORD, add_when_settled, enable_auth, etcdctl, hash_by_etcdctl
from tests.kit.etcd.cluster import Cluster, Server, _free_block, running, wait_until
from tests.kit.etcd.files import put
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.task_rig import GENERATION

pytestmark = [pytest.mark.etcd, pytest.mark.every_line, pytest.mark.usefixtures("gateway")]

INDEX = 1_798_000_000_000_000


def log_in(server: Server) -> str:
    with grpc.insecure_channel(f"{server.address}:2379") as channel:
        request = etcdrpc.AuthenticateRequest(name="root", password=PASSWORD)
        return etcdrpc.AuthStub(channel).Authenticate(request, timeout=60).token


def answer_to(server: Server, token: str) -> str:
    """Write with this token, and return `ok` or the error."""
    with grpc.insecure_channel(f"{server.address}:2379") as channel:
        call = etcdrpc.KVStub(channel).Put.future(etcdrpc.PutRequest(key=b"k"), metadata=[("token", token)])
        wait_until(call.done, "the call hangs")  # at a call's own deadline, etcd would reject the token too
        return call.details() or "ok"


@contextmanager
def restored(version: EtcdVersion, snapshot: Path, folder: Path, indexes: Sequence[int]) -> Iterator[Cluster]:
    """Yield a cluster that is not started yet, with one member for each index."""
    folder.mkdir()
    with Cluster(version.etcd, folder, [], _free_block()) as cluster:
        cluster.servers = [cluster.new_server() for _ in indexes]
        peers = [(each.name, each.peer_url) for each in cluster.servers]
        for each, index in zip(cluster.servers, indexes, strict=True):
            tool = restore_tool(version.etcd)
            restore(tool, snapshot, each.data, NewMember(each.name, each.peer_url, "t", peers))
            raise_index(each.data, index)
        yield cluster


@pytest.fixture(scope="module")
def snapshot(version: EtcdVersion, tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("source") / "snapshot.db"
    with running(version.etcd, path.parent, 1) as cluster, closing(EtcdClient()) as etcd:
        put(cluster.servers[0].client_url, [f"k{number}" for number in range(50)])
        path.write_bytes(b"".join(etcd.snapshot(cluster.servers[0].client_url)))
    return path


def test_a_token_from_after_the_snapshot_is_rejected_instead_of_hanging(version: EtcdVersion, tmp_path: Path) -> None:
    snapshot = tmp_path / "snapshot.db"
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        put(server.client_url, [f"k{number}" for number in range(50)])
        enable_auth(version, server.client_url)
        etcdctl(version, server.client_url, f"--user=root:{PASSWORD}", "snapshot", "save", str(snapshot))
        token = log_in(server)
    for index in (INDEX, INDEX + 1_000_000):
        with restored(version, snapshot, tmp_path / str(index), [index]) as cluster:
            cluster.start()
            (server,) = cluster.servers
            assert answer_to(server, token) == "etcdserver: invalid auth token"
            token = log_in(server)
            assert int(token.partition(".")[2]) >= index
            assert answer_to(server, token) == "ok"


def test_a_raised_member_is_inspected_restarted_shipped_and_joined(
    version: EtcdVersion, snapshot: Path, etcd: EtcdClient, tmp_path: Path
) -> None:
    with restored(version, snapshot, tmp_path / "cluster", [INDEX]) as cluster:
        (server,) = cluster.servers
        found = inspect_files(server.data)
        assert isinstance(found, DataInspection)
        assert (found.position.end, found.position.committed_index, len(found.members)) == (LogEnd(1, INDEX), INDEX, 1)
        cluster.start()
        rig = ArchiveRig(server, tmp_path / "root")
        rig.begin()
        put(server.client_url, ["after"])
        server.kill()
        cluster.start()
        replayed = rig.replay(rig.ship())
        assert replayed is not None
        assert (replayed.name.revision, replayed.raft_index > INDEX) == (52, True)
        learner = cluster.new_server()
        add_when_settled(etcd, server.client_url, learner.peer_url)
        cluster.join(learner)
        wait_until(lambda: bolt_revision(learner) == 52, "the learner does not catch up")


def bolt_revision(server: Server) -> int:
    """Return 0 while the files cannot be read, as when the member receives a snapshot."""
    found = try_read(lambda: inspect_files(server.data)) if (server.data / "member" / "wal").exists() else None
    return found.revision if isinstance(found, DataInspection) else 0


def test_a_minority_at_the_plain_index_catches_up_even_if_the_quorum_needs_it(
    version: EtcdVersion, snapshot: Path, etcd: EtcdClient, tmp_path: Path
) -> None:
    with restored(version, snapshot, tmp_path / "cluster", [0, INDEX, INDEX]) as cluster:
        plain, raised, late = cluster.servers
        for each in (plain, raised):
            each.start(cluster.servers)
        wait_until(lambda: plain.healthy() and raised.healthy(), "two members do not serve")
        put(plain.client_url, ["after"])
        late.start(cluster.servers)
        plain.kill()
        plain.start(cluster.servers)
        cluster.settle()
        urls = [each.client_url for each in cluster.servers]
        assert all(etcd.status(each).applied_index > INDEX for each in urls)
        assert len({hash_by_etcdctl(version, each, 52) for each in urls}) == 1


def test_the_archive_has_no_token_and_continues_after_a_login(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 1) as cluster:
        (server,) = cluster.servers
        rig = ArchiveRig(server, tmp_path / "root")
        first = rig.begin()
        enable_auth(version, server.client_url)
        token = log_in(server)
        assert answer_to(server, token) == "ok"
        etcdctl(version, server.client_url, f"--user=root:{PASSWORD}", "auth", "disable")
        end = rig.ship()
        secret = token.partition(".")[0].encode()
        assert any(secret in each.read_bytes()[: 1 << 20] for each in server.data.glob("member/wal/*.wal"))
        entries = [each for chunk in rig.chunks.chunks(GENERATION, range(1, end.number + 1)) for each in chunk.entries]
        assert not any(secret in each for each in entries)

        at = int(token.partition(".")[2])
        login = next(each for each in entries if entry_header(each)[2] >= at and entry_header(each)[3] == len(each))
        index = entry_header(login)[2]
        found = LogTail(server.data).read(index, LogEnd(end.end.term, index), 0)
        assert found.entries == [login]
        assert found.last_digest != digest(login), "released agents compare the digest with their own raft log"

        replayed = rig.replay(end)
        assert replayed is not None
        assert (replayed.name.revision, end.series.first_chunk) == (first.name.revision + 1, 1)
