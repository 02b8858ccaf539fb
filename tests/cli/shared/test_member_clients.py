"""The clients of a member are found in real etcd's metrics and in the kernel's socket tables."""

import json
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import timedelta
from pathlib import Path

import pytest

from agent.cli.shared import member_clients
from agent.cli.shared.traffic import Calls, Connections, Traffic, calls_in, connections_to, traffic_between
from agent.etcd.channels import TlsFiles
from agent.etcd.client import EtcdClient
from agent.etcd.metrics import metrics_page
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.system.sockets import ESTABLISHED, LISTEN, Socket
from tests.kit.etcd.calls import etcdctl
from tests.kit.etcd.cluster import ServerTls, running, wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.tls_material import Authority

CONNECT = """
import socket, sys
with socket.create_connection((sys.argv[1], 2379), source_address=(sys.argv[2], 0)):
    print(flush=True)
    sys.stdin.read()
"""
ELSEWHERE = "192.0.2.5"  # only the stand-in for ssh is told this address
TABLE = """\
  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode
   0: 00000000000000000000000000000000:094B 00000000000000000000000000000000:0000 0A 0:0 00:0 0   998        0 11 1
   1: 0000000000000000FFFF0000050200C0:094B 0000000000000000FFFF00000900000A:C616 01 0:0 00:0 0   998        0 12 1
   2: 0000000000000000FFFF0000050200C0:094B 0000000000000000FFFF00000800000A:C617 06 0:0 00:0 0     0        0 0 1
"""


@contextmanager
def process(*command: object) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen([str(each) for each in command], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as started:
        try:
            yield started
        finally:
            started.kill()


def sample(url: ClientUrl) -> Calls:
    return calls_in(metrics_page(url, timedelta(seconds=60)).decode())


@pytest.mark.etcd
def test_clients_are_counted_and_agents_are_not(version: EtcdVersion, etcd: EtcdClient, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 1) as cluster:
        url = cluster.servers[0].client_url
        first = sample(url)
        etcd.membership(url)
        etcd.status(url)
        assert traffic_between(first, sample(url), 1) == Traffic(0, 0, 0, 0)
        assert member_clients.read_connections(url, None).by_address == {}

        for words in (("put", "a", "1"), ("del", "a"), ("get", "a")):
            etcdctl(version, url, *words)
        lease = json.loads(etcdctl(version, url, "lease", "grant", "600"))["ID"]
        client = (version.etcdctl, f"--endpoints={url}")
        with ExitStack() as clients:
            for words in (("watch", "a"), ("watch", "b"), ("lease", "keep-alive", f"{lease:x}")):
                clients.enter_context(process(*client, *words))
            wait_until(lambda: traffic_between(first, sample(url), 2) == Traffic(2, 1, 0.5, 1), "not counted")
        wait_until(lambda: traffic_between(first, sample(url), 2) == Traffic(0, 0, 0.5, 1), "still counted")


@pytest.mark.etcd
def test_each_member_shows_its_own_connections(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 2) as cluster, ExitStack() as clients:
        used, idle = cluster.servers
        source = f"{cluster.block}.77"
        for _ in range(2):
            client = clients.enter_context(process(sys.executable, "-c", CONNECT, used.address, source))
            assert client.stdout is not None
            assert client.stdout.readline()
        assert source in member_clients.read_connections(used.client_url, None).by_address
        assert member_clients.read_connections(idle.client_url, None).by_address == {}


@pytest.mark.etcd
def test_metrics_are_read_with_certificates_and_unknown_without(version: EtcdVersion, tmp_path: Path) -> None:
    authority = Authority(tmp_path, "old")
    pair = authority.issue("operator")
    with running(version.etcd, tmp_path, 1, lambda at: ServerTls(authority.issue("etcd", at), authority.cert)) as old:
        url = old.servers[0].client_url
        found = member_clients.read_clients([url], TlsFiles(authority.cert, pair.cert, pair.key), None)[url]
        assert found.traffic == Traffic(0, 0, 0, 0)
        for wrong in (None, TlsFiles(authority.cert), TlsFiles(tmp_path / "missing")):
            assert isinstance(member_clients.read_clients([url], wrong, None)[url].traffic, Unknown)


def test_a_member_that_is_down_is_unknown() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        url = ClientUrl(f"http://127.0.0.1:{unused.getsockname()[1]}")
        found = member_clients.read_clients([url], None, None)[url]
    assert [line.split(": ")[:2] for line in member_clients.describe(found, ())] == [
        ["requests", "unknown"],
        ["connections", "unknown"],
    ]
    assert member_clients.document(found, ())["connections"] is None


def stand_in(folder: Path, body: str) -> str:
    """Return a value for --via whose program records its arguments and then runs `body`."""
    (folder / "table").write_text(TABLE)
    (folder / "ssh").write_text(f'cd "{folder}"; printf "%s|" "$@" > arguments; {body}')
    return f"sh '{folder}/ssh' 'admin@{{host}}' '$HOME; x'"


@pytest.mark.parametrize(
    "body", ["echo Welcome; cat table", "cat table; echo 'cat: /proc/net/tcp6: No such file' >&2; exit 1"]
)
def test_another_machine_is_read_through_a_command(tmp_path: Path, body: str) -> None:
    found = member_clients.read_connections(ClientUrl(f"https://{ELSEWHERE}:2379"), stand_in(tmp_path, body))
    assert found == Connections({"10.0.0.9": 1}, 0)
    assert (tmp_path / "arguments").read_text() == f"admin@{ELSEWHERE}|$HOME; x|cat|/proc/net/tcp|/proc/net/tcp6|"


@pytest.mark.parametrize(
    ("body", "said"), [("cat table; echo 'Connection lost' >&2; exit 255", "Connection lost"), ("true", "no table")]
)
def test_a_command_that_fails_is_no_empty_list(tmp_path: Path, body: str, said: str) -> None:
    with pytest.raises(Unavailable, match=said):
        member_clients.read_connections(ClientUrl(f"http://{ELSEWHERE}:2379"), stand_in(tmp_path, body))


@pytest.mark.parametrize(
    ("via", "said"),
    [(None, "add --via"), ("", "lacks {host}"), ("echo '{host}", "cannot be parsed"), ("/no/ssh {host}", "be run")],
)
def test_a_missing_or_wrong_command_is_explained(via: str | None, said: str) -> None:
    with pytest.raises(Unavailable, match=said):
        member_clients.read_connections(ClientUrl(f"http://{ELSEWHERE}:2379"), via)


def test_a_command_that_hangs_is_ended(tmp_path: Path) -> None:
    with pytest.raises(Unavailable, match="did not end"):
        member_clients.read_tables_via(stand_in(tmp_path, "exec sleep 600"), ELSEWHERE, timedelta(seconds=0.1))


@pytest.mark.parametrize("host", ["-v", "a;b", "a b", "$(a)"])
def test_a_strange_host_reaches_no_command(tmp_path: Path, host: str) -> None:
    with pytest.raises(Unavailable, match="not an address or a host name"):
        member_clients.read_connections(ClientUrl(f"http://{host}:2379"), stand_in(tmp_path, "cat table"))
    assert not (tmp_path / "arguments").exists()


@pytest.mark.parametrize(
    ("users", "expected"),
    [
        ((998,), Connections({}, 1)),
        ((0,), Connections({"127.0.0.1": 1}, 0)),
        ((0, 998, 998), Connections({"127.0.0.1": 2}, 1)),
    ],
)
def test_only_one_connection_of_etcds_user_is_its_gateway(users: tuple[int, ...], expected: Connections) -> None:
    etcd = ("127.0.0.1", 2379)
    table = [Socket(etcd, ("0.0.0.0", 0), LISTEN, 998, "1")]
    for port, user in enumerate(users, 40000):
        client = ("127.0.0.1", port)
        table += [Socket(etcd, client, ESTABLISHED, 998, "2"), Socket(client, etcd, ESTABLISHED, user, "3")]
    assert connections_to(2379, {ELSEWHERE}, table) == expected


@pytest.mark.parametrize("page", ["", "<html>", "grpc_server_started_total{", 'grpc_server_started_total{a="b"} 1'])
def test_another_page_is_not_a_quiet_member(page: str) -> None:
    with pytest.raises(Unavailable, match="its metrics"):
        calls_in(page)


def test_a_restart_between_the_samples_is_not_a_quiet_member() -> None:
    with pytest.raises(Unavailable, match="restarted"):
        traffic_between(Calls(Counter(Put=9), Counter()), Calls(Counter(Put=1), Counter()), 2)


def test_the_fleet_is_marked_and_listed_last() -> None:
    found = member_clients.MemberClients(Traffic(2, 1, 0.5, 30), Connections({"fd00::7": 3, "10.0.0.9": 1}, 1))
    assert list(member_clients.describe(found, ["fd00:0::7"])) == [
        "requests: 0.5 reads/s (estimated, agents excluded), 30.0 writes/s; open streams: 2 watch, 1 lease keep-alive",
        "connections: 1 from 10.0.0.9, 3 from fd00::7 (the fleet); 1 from etcd's own user, probably its gateway",
    ]
    assert member_clients.document(
        member_clients.MemberClients(Unknown(UnknownReason.TIMEOUT, "late"), found.connections), ["fd00:0::7"]
    ) == {
        "traffic": None,
        "connections": {
            "addresses": [
                {"address": "fd00::7", "count": 3, "fleet": True},
                {"address": "10.0.0.9", "count": 1, "fleet": False},
            ],
            "taken_for_gateway": 1,
        },
        "unknown": {"traffic": "late"},
    }
