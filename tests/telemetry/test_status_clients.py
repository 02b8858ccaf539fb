"""The agent's port answers health checks beside idle, slow and many clients, with and without TLS."""

import socket
import ssl
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress

import pytest

from agent.model.limits import HTTP_CONNECTIONS, HTTP_REQUEST, HTTP_TIME
from agent.telemetry.status import ServerFiles, Sources, StatusServer
from tests.kit.tls_material import Authority

pytestmark = pytest.mark.tier("push")

READYZ, METRICS = b"GET /readyz HTTP/1.0\r\n\r\n", b"GET /metrics HTTP/1.0\r\n\r\n"
Tls = tuple[ServerFiles, ssl.SSLContext] | tuple[None, None]


class Port:
    """A server whose clock stands still, and its clients."""

    def __init__(self, stack: ExitStack, tls: Tls) -> None:
        self.now, self.page = 0.0, b"metrics"
        self.renders, self.may_render = threading.Event(), threading.Event()
        self._stack, self._context = stack, tls[1]
        sources = Sources(self._metrics, lambda: (True, "alive"), lambda: (True, "ready"), dict)
        self._server = stack.enter_context(StatusServer("127.0.0.1", 0, sources, tls[0], lambda: self.now))
        stack.callback(self.may_render.set)

    def _metrics(self, _alive: bool) -> tuple[bytes, str]:
        self.renders.set()
        self.may_render.wait()
        return self.page, "text/plain"

    def connect(self, source: str = "127.0.0.1") -> socket.socket:
        client = self._stack.enter_context(socket.create_connection(("127.0.0.1", self._server.port), 60, (source, 0)))
        # Otherwise the kernel holds back a second small write, and it may arrive after the server has hung up.
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return client

    def send(self, request: bytes, source: str = "127.0.0.1") -> socket.socket:
        client = self.connect(source)
        if self._context is not None:
            client = self._stack.enter_context(self._context.wrap_socket(client, server_hostname="127.0.0.1"))
        client.sendall(request)
        return client

    def is_ready(self) -> bool:
        return answer(self.send(READYZ)).endswith(b"ok: ready\n")


def answer(client: socket.socket) -> bytes:
    found = bytearray()
    with suppress(ConnectionResetError, BrokenPipeError):  # a reset after the end of the stream is EPIPE
        while piece := client.recv(1 << 16):
            found += piece
    return bytes(found)


@pytest.fixture(scope="module", params=["plain", "tls"])
def tls(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Tls:
    if request.param == "plain":
        return None, None
    authority = Authority(tmp_path_factory.mktemp("tls"), "ours")
    files = authority.issue("server", ("127.0.0.1",))
    context = ssl.create_default_context(cafile=str(authority.cert))
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return ServerFiles(files.cert, files.key), context


@pytest.fixture
def port(tls: Tls) -> Iterator[Port]:
    with ExitStack() as stack:
        yield Port(stack, tls)


def test_idle_and_slow_clients_take_no_thread_and_are_served_in_the_end(port: Port) -> None:
    before = set(threading.enumerate())
    slow = [port.send(READYZ[:-1]) for _ in range(20)]
    for _ in range(20):
        port.connect()
        port.send(b"")  # with TLS, idle after the handshake
        port.connect().sendall(b"\x16\x03\x01")  # the beginning of a handshake
    assert port.is_ready()
    assert set(threading.enumerate()) <= before
    for client in slow:
        client.sendall(READYZ[-1:])
        assert answer(client).endswith(b"ok: ready\n")


def test_an_address_with_too_many_connections_loses_its_own_oldest(port: Port) -> None:
    balancer = port.send(READYZ[:5], source="127.0.0.2")
    idle = [port.connect() for _ in range(HTTP_CONNECTIONS.most + 10)]
    assert port.is_ready()
    assert {answer(each) for each in idle[:12]} == {b""}
    balancer.sendall(READYZ[5:])
    assert answer(balancer).endswith(b"ok: ready\n")


def test_sending_slowly_does_not_extend_the_deadline(port: Port) -> None:
    slow = port.send(b"GET")
    assert port.is_ready()
    port.now = HTTP_TIME.most - 1
    slow.sendall(b" ")
    assert port.is_ready()
    port.now = HTTP_TIME.most
    assert port.is_ready()
    assert answer(slow) == b""


def test_health_checks_do_not_queue_behind_scrapes_and_every_scrape_is_answered(port: Port) -> None:
    before = set(threading.enumerate())
    scrapes = [port.send(METRICS) for _ in range(200)]
    assert port.renders.wait(60)
    assert port.is_ready()
    assert len(set(threading.enumerate()) - before) == 1
    port.may_render.set()
    assert all(answer(each).endswith(b"\r\n\r\nmetrics") for each in scrapes)


def test_pages_are_rendered_again_after_one_outlasted_its_client(port: Port) -> None:
    first = port.send(METRICS)
    assert port.renders.wait(60)
    port.now = HTTP_TIME.most
    second = port.send(METRICS)
    assert answer(first) == b""
    port.may_render.set()
    assert answer(second).endswith(b"metrics")


def test_a_client_that_does_not_read_blocks_no_other(port: Port) -> None:
    port.page = bytes(range(256)) * (1 << 15)  # more than the sockets' buffers hold
    port.may_render.set()
    stalled = port.send(METRICS)
    assert stalled.recv(1) == b"H"
    assert port.is_ready()
    assert answer(port.send(b"GET /status HTTP/1.0\r\n\r\n")).endswith(b"{}\n")
    assert answer(stalled).endswith(port.page)


def test_a_balancer_is_answered_beside_idle_connections_a_slow_reader_and_more_scrapes_than_fit(port: Port) -> None:
    port.page = bytes(1 << 23)
    port.may_render.set()
    assert port.send(METRICS, source="127.0.0.3").recv(1) == b"H"
    port.may_render.clear()
    balancer = port.send(READYZ[:5], source="127.0.0.2")
    for _ in range(16):
        port.connect(source="127.0.0.4")
    for _ in range(HTTP_CONNECTIONS.most):
        port.send(METRICS)
    assert port.is_ready()
    balancer.sendall(READYZ[5:])
    assert answer(balancer).endswith(b"ok: ready\n")
    port.page = b""  # the remaining scrapes are rendered as the test ends


def test_invalid_requests_are_refused(port: Port) -> None:
    endless = b"GET /readyz HTTP/1.0\r\nA: ".ljust(HTTP_REQUEST.most + 1, b"a")
    assert answer(port.send(endless)).startswith(b"HTTP/1.0 431")
    assert b"400" in answer(port.send(b"\xff\0\n\n"))
    assert port.is_ready()
