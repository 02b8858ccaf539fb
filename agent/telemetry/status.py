"""The agent's HTTP server: metrics, health checks, the status and the manual. `ROUTES` describes each route.

It answers only GET, HEAD and OPTIONS. A request needs no login, so it changes nothing: at most it makes the agent read
something sooner. Responses come from the callables in `Sources`. If one raises, only that request gets a 500.

`connections` has the sockets and two threads. Its serving thread passes each request's bytes to `_respond`, which
answers a health check at once. Any other response is left to the rendering thread, so that health checks never queue
behind a slow page. On either thread, `_Handler` parses the request, and `_answer` chooses the response by its route.
"""

import errno
import json
import logging
import re
import socket
import ssl
import threading
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from io import BytesIO
from pathlib import Path
from time import perf_counter
from typing import Any, Self

from agent.model.limits import HTTP_TIME, PEM_FILE
from agent.summary.views import NO_VIEW_YET, WAITS_FOR
from agent.system import bounded_reads, tls_contexts
from agent.telemetry.connections import Connections, Pending
from agent.telemetry.json_values import plain
from agent.telemetry.log import facts
from agent.telemetry.page import page
from agent.telemetry.runbook import served_page

log = logging.getLogger(__name__)

ROUTES = {
    "/": "The cluster's status as a page that reloads itself. A browser gets a new summary (docs/tasks/status.md).",
    "/?paused": "The same page, which does not reload.",
    "/status": "The cluster's summary, and all facts of this agent's last round, as JSON.",
    "/status?fresh": "The same, after waiting some seconds at most for a new summary.",
    "/status?record": "The same as `/status`. The agent also looks in the bucket for a newer generation.",
    "/metrics": "The agent's metrics, for Prometheus (docs/reference/metrics.md).",
    "/livez": "200 if the agent's loop makes progress, else 503.",
    "/readyz": "200 if this member serves linearizable reads, accepts a new TLS client, and is neither terminating nor "
    "fenced, else 503. For load balancers (docs/get-started/clients.md).",
    "/readyz?agent": "The same, but also 503 if the agent is stuck or locked out. For alarms.",
    "/view": "What the agents share with each other, as JSON; 503 until the first round has ended.",
    "/view?restart": "The same. The agent also looks in the bucket for a request of `restart`.",
    "/history": "The changes that this agent has kept, as JSON, for `history` off an instance.",
    "/auth": "The names of the users as which the agent reaches etcd, as JSON; 503 until the first round has ended.",
    "/files": "The v2 data in this member's files, as JSON, for `upgrade plan`; 503 until they are read.",
    "/runbook": "The runbook. `/runbook#ENTRY` opens one entry (docs/operate.md).",
    "/docs/NAME": "A page of the manual by its file name, such as `/docs/index` or `/docs/alerts.yaml`.",
}
"""What each route answers. This text only goes into the manual's reference: `_answer` does the routing."""

Verdict = tuple[bool, str]
"""The result of a health check, and its reason in one line."""

_HEALTH_CHECKS = ("/livez", "/readyz")
_FROM_A_BROWSER = re.compile(rb"^accept:.*text/html", re.IGNORECASE | re.MULTILINE)


class CannotListen(Exception):
    """The address cannot be bound. `str()` gives the address and the reason in one line."""

    def __init__(self, message: str, *, in_use: bool = False) -> None:
        """`in_use` means that another process has the port. It may be a previous agent that has not exited yet."""
        super().__init__(message)
        self.in_use = in_use


@dataclass(frozen=True, slots=True)
class Sources:
    """The sources of the responses. The server's threads call them, so each must be fast and thread-safe.

    A source with a default may be left out. It then has nothing to tell, or does nothing.
    """

    metrics: Callable[[bool], tuple[bytes, str]]
    """The scrape body and its content type. The argument is whether the loop makes progress."""
    alive: Callable[[], Verdict]
    """Whether the loop makes progress."""
    ready: Callable[[], Verdict]
    """Whether clients should use this member, for `/readyz`."""
    status: Callable[[], Mapping[str, object]]
    """The last observation and decision, as any values that `plain` accepts."""
    view: Callable[[], object] = lambda: None
    """What this agent shares with the others, or None before its first round has ended."""
    refresh: Callable[[], Future[None] | None] = lambda: None
    """Requests a new summary. Returns a future that is done within seconds, or None if there is nothing to wait for."""
    auth: Callable[[], object] = lambda: None
    """The users as which this agent reaches etcd, or None before its first round has ended."""
    files: Callable[[], object] = lambda: None
    """A recent check of etcd's files for v2 data, for `/files`, or None while that check is under way."""
    ready_by_round: Callable[[], Verdict] = lambda: (False, "no round has ended yet")
    """For `/readyz?agent`: whether the member served the agent's last round, and that round is recent."""
    expect_restart: Callable[[], None] = lambda: None
    """Has the next round look in the bucket for a request to restart etcd."""
    history: Callable[[], object] = tuple  # by default, ()
    """All changes that this agent has kept, oldest first."""
    expect_record: Callable[[], None] = lambda: None
    """Has the next round look in the bucket for a newer generation."""
    waits_for: Callable[[], str] = str  # by default, ""
    """What keeps the agent from its first round, or ""."""


class ServerFiles:
    """A certificate and its key in PEM files, reloaded when they change. Clients need no certificate."""

    def __init__(self, cert: Path, key: Path) -> None:
        self._cert = cert
        self._key = key
        self._stamp: object = None  # the times and inodes of the files that `_context` was made from
        self._context: ssl.SSLContext | None = None

    def secured(self, connection: socket.socket) -> ssl.SSLSocket:
        """Wrap the connection in TLS, without the handshake. Raise OSError if the files cannot be read or used."""
        files = [bounded_reads.checked(path, PEM_FILE) for path in (self._cert, self._key)]
        stamp = [(seen.st_mtime_ns, seen.st_ino) for seen in files]
        # A file that was rewritten has another time, and one that was replaced has another inode.
        if self._context is None or stamp != self._stamp:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls_contexts.present(context, self._cert, self._key)
            self._context, self._stamp = context, stamp
        return self._context.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)


class Pulse:
    """A liveness check for the loop, which calls `beat`. `elapsed` is a monotonic clock in seconds."""

    def __init__(self, elapsed: Callable[[], float], within_seconds: float) -> None:
        self._elapsed = elapsed
        self._within = within_seconds
        self._last = elapsed()

    def beat(self) -> None:
        """Record that the loop made progress."""
        self._last = self._elapsed()

    def alive(self) -> Verdict:
        """Return False once the last beat is older than `within_seconds`."""
        age = self._elapsed() - self._last
        return age <= self._within, f"the loop made progress {age:.1f} s ago (limit {self._within:g} s)"


class StatusServer:
    """The HTTP server. The constructor binds the socket, so that a bad address fails at startup."""

    def __init__(
        self,
        host: str,
        port: int,
        sources: Sources,
        tls: ServerFiles | None = None,
        elapsed: Callable[[], float] = perf_counter,
    ) -> None:
        """Bind the socket or raise CannotListen. Port 0 picks a free port, which the attribute `port` then has.

        Without `tls`, the server speaks plain HTTP. `elapsed` is the clock for the connections' time limits.
        """
        try:
            listener = _listen(host, port)
        except OSError as error:
            reason = error.strerror or str(error)
            message = f"cannot listen on {host} port {port} (http.listen): {reason}"
            raise CannotListen(message, in_use=error.errno == errno.EADDRINUSE) from error

        self.port: int = listener.getsockname()[1]
        secured = (lambda connection: connection) if tls is None else tls.secured
        self._connections = Connections(listener, partial(_respond, sources), secured, elapsed)
        self._thread = threading.Thread(target=self._connections.serve, name="status", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Close the port and every connection."""
        self._connections.stop()
        if self._thread.is_alive():
            self._thread.join(HTTP_TIME.most)
        self._connections.close()

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def _listen(host: str, port: int) -> socket.socket:
    listener = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind((host, port))
        listener.listen(socket.SOMAXCONN)
    except OSError:
        listener.close()
        raise
    return listener


# ---- From a request's bytes to a response's


def _respond(sources: Sources, request: bytes) -> bytes | Pending:
    """Return the response to a health check. For any other request, return a job for the rendering thread.

    This runs on the serving thread, so it must not wait.
    """
    # The request line is "GET /target HTTP/1.1". The padding covers an invalid one, which `_Handler` refuses.
    _, target, *_ = (*request.partition(b"\n")[0].decode("latin-1").split(), "", "")
    render = _Handler(sources, request).render
    route = _route(target)
    if route in _HEALTH_CHECKS:
        return render()

    # With `?record`, a command says that it has written a new record. Tell the loop now and not in `_answer`, because
    # this request may first wait for a new summary.
    if route == "/status" and _has_flag(target, "record"):
        sources.expect_record()

    # Only an operator's request waits for a new summary. `/` is also the default path of load balancers' health
    # checks, so there it must come from a browser.
    asks_for_fresh = route == "/status" and _has_flag(target, "fresh")
    by_operator = asks_for_fresh or (route == "/" and _FROM_A_BROWSER.search(request))
    # `refresh` does not wait. It returns a future, and the response is rendered once that is done.
    return Pending(render, sources.refresh() if by_operator else None)


def _has_flag(target: str, name: str) -> bool:
    """Return whether the target's query has this parameter, with any value or none."""
    return name in (parameter.partition("=")[0] for parameter in target.partition("?")[2].split("&"))


def _route(target: str) -> str:
    return target.partition("?")[0].rstrip("/") or "/"


class _Handler(BaseHTTPRequestHandler):
    """http.server's parser and writer, on bytes in memory instead of a socket."""

    server_version = "etcd-asg-agent"
    sys_version = ""

    def __init__(self, sources: Sources, request: bytes) -> None:
        # The base class's constructor is not called: it needs a socket, and would handle the request at once.
        self._sources = sources
        self.rfile = BytesIO(request)

    def render(self) -> bytes:
        """Return the bytes of the whole response. The base class parses the request, and calls `do_GET` for a GET."""
        self.wfile = answer = BytesIO()
        self.handle_one_request()
        return answer.getvalue()

    def do_GET(self) -> None:
        try:
            status, body, kind = _answer(self._sources, self.path)
        except Exception:  # a bug in one page must not stop the server
            log.exception("status page failed", extra=facts(path=_route(self.path)))
            status, body, kind = HTTPStatus.INTERNAL_SERVER_ERROR, b"this page failed: see the agent's log\n", _TEXT
        self._send(status, body, kind)

    # HAProxy checks health with OPTIONS by default, so it gets GET's status.
    do_HEAD = do_OPTIONS = do_GET  # noqa: N815 - http.server looks methods up by these names

    def _send(self, status: HTTPStatus, body: bytes, kind: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Allow", "GET, HEAD, OPTIONS")
        self.send_header("Cache-Control", "no-store")
        self.send_header("X-Content-Type-Options", "nosniff")
        # The pages show texts from other agents. This policy lets them run no script and load nothing.
        self.send_header(
            "Content-Security-Policy", "default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'"
        )
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:  # noqa: A002 - the base class's name
        """Log nothing: health checks arrive every few seconds."""


# ---- The routes
_TEXT = "text/plain; charset=utf-8"
_Answer = tuple[HTTPStatus, bytes, str]
"""A response's status, body and content type."""


def _answer(sources: Sources, target: str) -> _Answer:
    """Return the response for a request's target. A route that is not in `_ANSWERS` may be the manual's."""
    route = _route(target)
    if route == "/":
        paused = _has_flag(target, "paused")
        return _html(page(sources.alive(), sources.ready(), _plain_status(sources), paused=paused))
    if route == "/readyz" and _has_flag(target, "agent"):
        return _verdict(sources.ready_by_round())
    if route == "/view" and _has_flag(target, "restart"):
        sources.expect_restart()

    if route in _ANSWERS:
        return _ANSWERS[route](sources)
    if (text := served_page(route)) is not None:
        return _html(text)

    return HTTPStatus.NOT_FOUND, f"not found; try /, {', '.join(_ANSWERS)}, /runbook\n".encode(), _TEXT


def _metrics(sources: Sources) -> _Answer:
    is_alive, _ = sources.alive()
    body, kind = sources.metrics(is_alive)
    return HTTPStatus.OK, body, kind


def _verdict(verdict: Verdict) -> _Answer:
    """Return 200 for a check that passes and else 503, each with the reason as text."""
    yes, why = verdict
    return (
        HTTPStatus.OK if yes else HTTPStatus.SERVICE_UNAVAILABLE,
        f"{'ok' if yes else 'no'}: {why}\n".encode("utf-8", "replace"),
        _TEXT,
    )


def _plain_status(sources: Sources) -> dict[str, Any]:
    """Return the status as JSON types.

    `plain` limits the depth of nesting. Each value is already inside the status, so it starts at depth 1.
    """
    return {name: plain(value, 1) for name, value in sources.status().items()}


def _status(sources: Sources) -> _Answer:
    body = json.dumps(_plain_status(sources), indent=2, allow_nan=False)
    return HTTPStatus.OK, f"{body}\n".encode(), "application/json"


def _view(sources: Sources) -> _Answer:
    """Return this agent's view, or a 503 before its first round has ended.

    The 503 says what the agent waits for, if anything. `ask_for_view` finds that in the text after `WAITS_FOR`.
    """
    awaited = sources.waits_for()
    return _shared(sources.view(), f"{NO_VIEW_YET}{WAITS_FOR}{awaited}" if awaited else NO_VIEW_YET)


def _shared(document: object, why_none: str = NO_VIEW_YET) -> _Answer:
    """Return a document as JSON, or a 503 with `why_none` if there is none yet."""
    if document is None:
        return _verdict((False, why_none))
    return HTTPStatus.OK, json.dumps(plain(document)).encode(), "application/json"


def _html(text: str) -> _Answer:
    return HTTPStatus.OK, text.encode("utf-8", "replace"), "text/html; charset=utf-8"


_ANSWERS: Mapping[str, Callable[[Sources], _Answer]] = {
    "/metrics": _metrics,
    "/livez": lambda sources: _verdict(sources.alive()),
    "/readyz": lambda sources: _verdict(sources.ready()),
    "/status": _status,
    "/view": _view,
    "/history": lambda sources: _shared({"changes": sources.history()}),
    "/auth": lambda sources: _shared(sources.auth()),
    "/files": lambda sources: _shared(sources.files(), "the check is under way: ask again"),
}
