"""etcd's own `/readyz`, on which the agent's `/readyz` and the Terraform module's load balancer rely."""

import socket
import threading
from contextlib import closing, suppress
from datetime import timedelta
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from agent.etcd.health import own_readiness
from agent.etcd.metrics import read_page
from agent.model.ids import ClientUrl
from tests.kit.aws.moto_server import closed_port
from tests.kit.etcd.calls import add_when_settled, enable_auth
from tests.kit.etcd.cluster import PATIENCE_S, Server, raise_alarm, running, wait_until
from tests.kit.etcd.versions import EtcdVersion

PATIENT = timedelta(seconds=PATIENCE_S)
SERVES = (True, "the local etcd serves linearizable reads")


def verdict(server: Server, deadline: timedelta = PATIENT, port: int = 2381) -> tuple[bool, str] | None:
    return own_readiness(f"http://{server.address}:{port}", server.client_url, deadline)


def balancer_sees(server: Server) -> int:
    return read_page(f"http://{server.address}:2381/readyz", PATIENT)[0]


@pytest.mark.etcd
@pytest.mark.tier("night")
def test_it_passes_only_for_a_voter_that_serves(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 1) as cluster, closing(EtcdClient()) as etcd:
        (voter,), learner = cluster.servers, cluster.new_server()
        add_when_settled(etcd, voter.client_url, learner.peer_url)
        cluster.join(learner)
        wait_until(lambda: "is a learner" in str(verdict(learner)), "the learner does not say so")
        assert (balancer_sees(voter), balancer_sees(learner)) == (200, 503)
        assert verdict(voter, port=2399) is None, "it was started with another metrics port"

        member = etcd.status(voter.client_url).member_id
        raise_alarm(voter.client_url, member, "NOSPACE")
        assert (verdict(voter), balancer_sees(voter)) == (SERVES, 200), "clients must be able to read and delete"
        raise_alarm(voter.client_url, member, "CORRUPT")
        assert ("CORRUPT" in str(verdict(voter)), balancer_sees(voter)) == (True, 503)

        voter.freeze()
        assert "in time" in str(verdict(voter, timedelta(seconds=0.2)))
        voter.kill()
        assert "does not answer" in str(verdict(voter))


@pytest.mark.etcd
@pytest.mark.tier("night")
def test_it_needs_no_login_but_a_quorum(version: EtcdVersion, tmp_path: Path) -> None:
    with running(version.etcd, tmp_path, 2) as cluster:
        first, second = cluster.servers
        enable_auth(version, first.client_url)
        assert (verdict(first), balancer_sees(first)) == (SERVES, 200)
        second.kill()
        assert verdict(first) == (False, "no quorum answered through the local etcd")


@pytest.mark.parametrize(
    ("status", "body", "expected"),
    [
        (404, b"404 page not found\n", None),  # before 3.5.11
        (200, b"[+]linearizable_read ok\nok\n", None),  # before 3.5.19: also from a learner
        (503, b"[+]non_learner ok\n[-]new_check failed: x\n", (False, "the local etcd fails its check new_check")),
    ],
)
def test_the_pages_of_other_releases(status: int, body: bytes, expected: tuple[bool, str] | None) -> None:
    class Page(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(status)
            self.end_headers()
            self.wfile.write(body)

    with HTTPServer(("127.0.0.1", 0), Page) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        assert own_readiness(url, ClientUrl(url), PATIENT) == expected


@pytest.mark.parametrize(
    ("piece", "repeats", "seconds", "said"),
    [
        (b"SSH-2.0-OpenSSH\r\n", False, PATIENCE_S, "no HTTP answer"),
        (b"HTTP/1.0 200 OK\r\nCut: [+]non_learner ok", False, PATIENCE_S, "no HTTP answer"),
        (b"x" * 65536, True, PATIENCE_S, "over the limit"),
        (b"", True, 0.1, "in time"),
    ],
    ids=["another protocol", "cut off", "endless", "silent"],
)
def test_what_is_no_page_is_not_ready(piece: bytes, repeats: bool, seconds: float, said: str) -> None:
    done = threading.Event()

    def serve() -> None:
        with listener.accept()[0] as connection, suppress(OSError):
            connection.recv(4096)
            connection.sendall(piece)
            while repeats and not done.wait(0 if piece else PATIENCE_S):
                connection.sendall(piece)

    with socket.create_server(("127.0.0.1", 0)) as listener, closed_port() as client:
        server = threading.Thread(target=serve)
        server.start()
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        found = own_readiness(url, ClientUrl(f"http://{client}"), timedelta(seconds=seconds))
        done.set()
        server.join()
    assert found is not None
    assert (found[0], said in found[1]) == (False, True), found
