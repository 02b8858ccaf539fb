"""A moto server in its own process, behind a gateway that can inject a fault into any request. All on 127.0.0.1.

A `Fault` either answers instead of moto, so the request has no effect, or replaces moto's answer after the effect.
"""

import contextlib
import http.client
import os
import re
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from xml.sax.saxutils import escape

import boto3
import pytest

from agent.aws.session import Aws
from agent.model.faults import Unavailable
from agent.model.known import UnknownReason

REGION, REAL = "eu-west-1", "acme-etcd"
PATIENT = timedelta(seconds=60)

HANG = "hang"  # send nothing until the gateway closes
DROP = "drop"  # close the connection without an answer
CUT = "cut"  # close it halfway through the request's body, or with `after` the answer's
SLOW = "slow"  # answer as moto does, half a second later

SEEN_BYTES = 4096  # how much of a body the faults can match; a part of a snapshot has megabytes


def s3_error(code: str) -> bytes:
    return f'<?xml version="1.0"?><Error><Code>{code}</Code><Message>said the test</Message></Error>'.encode()


LOST_ANSWERS: dict[str, dict[str, Any]] = {
    "500": {"status": 500, "body": s3_error("InternalError")},
    "503": {"status": 503, "body": s3_error("SlowDown")},
    "412": {"status": 412, "body": s3_error("PreconditionFailed")},
    "409": {"status": 409, "body": s3_error("ConditionalRequestConflict")},
    "hang": {"status": HANG},
    "drop": {"status": DROP},
    "garbage": {"status": 200, "body": b"<html>captive portal</html>"},
}


def ec2_error(code: str) -> bytes:
    said = f"<Error><Code>{code}</Code><Message>said the test</Message></Error>"
    return f"<Response><Errors>{said}</Errors><RequestID>r</RequestID></Response>".encode()


def asg_error(code: str, message: str = "said the test") -> bytes:
    """Return an error in the format of Auto Scaling, Elastic Load Balancing and Route 53."""
    said = f"<Error><Type>Sender</Type><Code>{code}</Code><Message>{message}</Message></Error>"
    return f"<ErrorResponse>{said}<RequestId>r</RequestId></ErrorResponse>".encode()


def asg_answer(operation: str, result: str = "") -> bytes:
    return f"<{operation}Response><{operation}Result>{result}</{operation}Result></{operation}Response>".encode()


def answer_of(service: str, operation: str, values: Mapping[str, Any]) -> bytes:
    """Return the answer of EC2 or Auto Scaling that boto3 reads as `values`. Raise for a field that AWS lacks."""
    inner = _xml(client(service).meta.service_model.operation_model(operation).output_shape, values)
    if service == "ec2":
        return f"<{operation}Response>{inner}</{operation}Response>".encode()
    return asg_answer(operation, inner)


def _xml(shape: Any, value: Any) -> str:
    if shape.type_name == "structure":
        parts = [(name, shape.members[name], each) for name, each in value.items()]
    elif shape.type_name == "list":
        parts = [("member", shape.member, each) for each in value]
    else:
        return str(value).lower() if shape.type_name == "boolean" else escape(str(value))
    tagged = ((part.serialization.get("name", name), _xml(part, each)) for name, part, each in parts)
    return "".join(f"<{tag}>{text}</{tag}>" for tag, text in tagged)


@contextlib.contextmanager
def unavailable(why: UnknownReason, match: str | None = None) -> Iterator[None]:
    """Expect `Unavailable` with this reason and a message of one line."""
    with pytest.raises(Unavailable, match=match) as raised:
        yield
    assert raised.value.unknown.why is why
    assert "\n" not in str(raised.value)


class Calls(list[tuple[str, str, str, float]]):
    """The calls that a client reported: service, operation, outcome and seconds."""

    def aws(self, timeout: timedelta = PATIENT) -> Aws:
        return Aws(REGION, timeout, timeout, on_call=lambda *call: self.append(call))

    def take(self) -> list[str]:
        """Return the operations since the last `take` or `clear`."""
        operations = [call[1] for call in self]
        self.clear()
        return operations


@dataclass
class Fault:
    """`match` is searched for in "METHOD path?query body"; with `after`, moto handles the request first."""

    match: str
    status: int | str = 500
    body: bytes = b""
    after: bool = False
    times: int = 1
    skip: int = 0  # matching requests that pass first
    headers: Mapping[str, str] = field(default_factory=dict)


@dataclass
class Gateway:
    """The endpoint for clients. `heard` lists every request, in the form that faults match."""

    port: int
    faults: list[Fault] = field(default_factory=list)
    heard: list[str] = field(default_factory=list)
    owners: list[str] = field(default_factory=list)  # the bucket owner that each request expected, or ""
    over: threading.Event = field(default_factory=threading.Event)

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def spoil(self, match: str, status: int | str = 500, body: bytes = b"", **more: object) -> None:
        self.faults.append(Fault(match, status, body, **more))  # type: ignore[arg-type]

    def clear(self) -> None:
        self.faults.clear()
        self.heard.clear()
        self.owners.clear()

    def requests(self, match: str) -> list[str]:
        return [line for line in self.heard if re.search(match, line)]

    def fault_for(self, line: str, early: bool = False) -> Fault | None:
        """Use up and return a matching fault. `early` selects those that strike before the body has arrived."""
        for fault in self.faults:
            is_early = fault.status == CUT and not fault.after
            if fault.times > 0 and is_early == early and re.search(fault.match, line):
                if fault.skip > 0:
                    fault.skip -= 1
                    continue
                fault.times -= 1
                return fault
        return None


def _handler(gateway: Gateway, upstream: int) -> type[BaseHTTPRequestHandler]:
    # One request at a time: moto checks `If-None-Match` and writes in two steps, so two writers could both win.
    moto_lock = threading.Lock()

    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True  # else each body waits 40 ms for the acknowledgement of its headers

        def handle(self) -> None:
            """A client may reset its connection at any time. The traceback would land in a later test's stderr."""
            with contextlib.suppress(ConnectionError):
                super().handle()

        def handle_any(self) -> None:
            size = int(self.headers.get("Content-Length") or 0)
            if gateway.fault_for(f"{self.command} {self.path} ", early=True):
                self.rfile.read(size // 2)
                self.close_connection = True
                return None
            body = self.rfile.read(size)
            line = f"{self.command} {self.path} {body[:SEEN_BYTES].decode(errors='replace')}"
            gateway.heard.append(line)
            gateway.owners.append(self.headers.get("x-amz-expected-bucket-owner", ""))
            fault = gateway.fault_for(line)
            if fault is not None and fault.status == SLOW and gateway.over.wait(0.5):
                return None  # moto belongs to the next module by now
            if fault is None or fault.after or fault.status == SLOW:
                status, headers, answer = self.forward(body)
                if fault is None or fault.status in (SLOW, CUT):
                    return self.reply(status, headers, answer, cut=fault is not None and fault.status == CUT)
            if fault.status == HANG:
                gateway.over.wait(30)
            if isinstance(fault.status, int):
                self.reply(fault.status, dict(fault.headers), fault.body)
            else:
                self.close_connection = True
            return None

        do_GET = do_PUT = do_POST = do_HEAD = do_DELETE = handle_any  # noqa: N815 - the library's names

        def forward(self, body: bytes) -> tuple[int, dict[str, str], bytes]:
            connection = http.client.HTTPConnection("127.0.0.1", upstream, timeout=30)
            with moto_lock, contextlib.closing(connection):
                headers = {key: value for key, value in self.headers.items() if key != "Expect"}
                connection.request(self.command, self.path, body or None, headers)
                answer = connection.getresponse()
                return answer.status, dict(answer.getheaders()), answer.read()

        def reply(self, status: int, headers: dict[str, str], body: bytes, cut: bool = False) -> None:
            ours = {"connection", "transfer-encoding", "content-length", "date", "server"}
            sent = {key: value for key, value in headers.items() if key.lower() not in ours}
            with contextlib.suppress(OSError):
                self.send_response(status)
                for key, value in sent.items():
                    self.send_header(key, value)
                if status not in (204, 304):
                    size = headers.get("Content-Length", "0") if self.command == "HEAD" else str(len(body))
                    self.send_header("Content-Length", size)
                self.end_headers()
                if cut:
                    self.close_connection, body = True, body[: len(body) // 2]
                if self.command != "HEAD":
                    self.wfile.write(body)

        def log_message(self, *_: object) -> None:
            pass

    return Handler


@contextlib.contextmanager
def running(server: ThreadingHTTPServer) -> Iterator[int]:
    """Let the server answer on a thread, and yield its port."""
    thread = threading.Thread(target=server.serve_forever, kwargs={"poll_interval": 0.02}, daemon=True)
    thread.start()
    try:
        yield server.server_port
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


class _Server(ThreadingHTTPServer):
    request_queue_size = socket.SOMAXCONN  # with the default of 5, Linux drops parallel connection requests


@contextlib.contextmanager
def gateway_to(upstream: int) -> Iterator[Gateway]:
    """Yield a gateway on a free port of 127.0.0.1, which passes requests on to this port."""
    gateway = Gateway(0)
    with running(_Server(("127.0.0.1", 0), _handler(gateway, upstream))) as gateway.port:
        try:
            yield gateway
        finally:
            gateway.over.set()


@contextlib.contextmanager
def tcp_server(answer: Callable[[socket.socket], object]) -> Iterator[str]:
    """Yield the address of a server that calls `answer` with each connection, one at a time."""

    def serve() -> None:
        with contextlib.suppress(OSError):  # the listener was shut down
            while True:
                connection, _ = listener.accept()
                with connection, contextlib.suppress(OSError):
                    connection.settimeout(60)
                    answer(connection)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        thread = threading.Thread(target=serve, daemon=True)
        thread.start()
        try:
            yield f"127.0.0.1:{listener.getsockname()[1]}"
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join(60)


def answering(pieces: Iterable[bytes]) -> contextlib.AbstractContextManager[str]:
    """Return a `tcp_server` that reads once and then sends these bytes."""

    def answer(connection: socket.socket) -> None:
        connection.recv(1 << 16)
        for piece in pieces:
            connection.sendall(piece)

    return tcp_server(answer)


@contextlib.contextmanager
def closed_port() -> Iterator[str]:
    """Yield an address that refuses connections. It is bound, so no other process can listen there."""
    with socket.socket() as bound:
        bound.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{bound.getsockname()[1]}"


MOTO = """
import gc, threading
from lab.aws import moto_caches
gc.set_threshold(100_000)  # moto loads a service's large tables at its first request, and they are never garbage
moto_caches.install()
from moto.server import ThreadedMotoServer
server = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
server.start()
print(server.get_host_and_port()[1], flush=True)
threading.Event().wait()
"""


@contextlib.contextmanager
def running_moto() -> Iterator[int]:
    """Yield the port of a moto server. It takes seconds to start, so the fixture `moto_port` shares one."""
    with pytest.MonkeyPatch.context() as patch:
        use_endpoint(patch, "")
        process = subprocess.Popen(
            [sys.executable, "-W", "ignore", "-c", MOTO], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL
        )
    assert process.stdout is not None
    try:
        port = process.stdout.readline()  # moto picks the port: one picked here could be taken meanwhile
        assert port, "moto's server ended"
        yield int(port)
    finally:
        process.terminate()
        process.wait(10)
        process.stdout.close()


@contextlib.contextmanager
def moto_behind_a_gateway(port: int) -> Iterator[Gateway]:
    """Empty moto, and point the SDK's environment at it and away from any real account, file or IMDS."""
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("POST", "/moto-api/reset")
        assert connection.getresponse().status == http.client.OK
    with pytest.MonkeyPatch.context() as patch, gateway_to(port) as gateway:
        use_endpoint(patch, gateway.url)
        yield gateway


def client(service: str) -> Any:
    """Return a boto3 client for the current endpoint, which is another gateway in each module."""
    return _client(service, os.environ["AWS_ENDPOINT_URL"])


@cache
def _client(service: str, url: str) -> Any:
    return boto3.client(service, region_name=REGION, endpoint_url=url)  # type: ignore[call-overload]


def use_endpoint(patch: pytest.MonkeyPatch, url: str) -> None:
    """Set made-up credentials, no configuration files, no IMDS, and this endpoint for every service."""
    patch.setenv("AWS_ENDPOINT_URL", url)
    patch.setenv("AWS_ACCESS_KEY_ID", "AKIATEST")
    patch.setenv("AWS_SECRET_ACCESS_KEY", "test")
    patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    patch.setenv("AWS_CONFIG_FILE", "/dev/null")
    patch.setenv("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
    for name in ("AWS_PROFILE", "AWS_SESSION_TOKEN", "HTTP_PROXY", "http_proxy", "HTTPS_PROXY", "https_proxy"):
        patch.delenv(name, raising=False)
