"""Makes one request on a new connection, as a client that starts now would.

Open connections can keep working while etcd takes no new ones, for example if it has run out of files. So the agent
makes this request to its own etcd every few seconds. The result goes into the summary, and no rule reads it.

The request is gRPC's health check. It needs no login and no leader, and adds no raft entry. Any answer counts.
Its HTTP/2 is written by hand, because gRPC's library does not tell a dropped connection from an unanswered one.
"""

import errno
import socket
import ssl
from contextlib import ExitStack, suppress
from datetime import timedelta
from time import perf_counter

from agent.etcd.channels import TlsFiles, host_and_port
from agent.model.etcd.new_client import Symptom
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason
from agent.model.settings.shared_settings import is_tls

# HTTP/2: what a client sends first, and the size of a frame's header.
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_HEADER_BYTES = 9  # the length (3 bytes), the type, the flags and the stream (4 bytes)

# The types of frames.
DATA = 0
HEADERS = 1
RESET = 3
SETTINGS = 4

# The flags of a frame.
END_STREAM = 1
END_HEADERS = 4

EMPTY_MESSAGE = bytes(5)
"""A gRPC message without content: one byte for "not compressed", and four for the length 0."""

REFUSALS = (errno.ECONNREFUSED, errno.ECONNRESET, errno.EPERM, errno.EACCES, errno.EHOSTUNREACH, errno.ENETUNREACH)
"""The errors that count as a refused connection: a firewall's rule may give any of them.

Other errors, such as a lack of files, are this process's own and say nothing about etcd.
"""


class NewClient:
    """A client of one endpoint, which keeps no connection. `within` limits the connecting, and then the answer."""

    def __init__(self, endpoint: ClientUrl, tls: TlsFiles | None, within: timedelta) -> None:
        self._address = host_and_port(endpoint)
        self._tls = tls if is_tls(endpoint) else None
        self._seconds = within.total_seconds()
        self._context: ssl.SSLContext | None = None
        self._context_stamp: object = None  # of the TLS files that the context was made from

    def request(self) -> Symptom | None:
        """Return None if etcd answers, or else how the request failed.

        Raise Unavailable if this process cannot ask, or if a certificate is refused.
        """
        context = self._current_context()
        with ExitStack() as stack:
            # Connect. The kernel accepts connections on etcd's behalf, so success does not show yet that etcd works.
            try:
                connection = stack.enter_context(socket.create_connection(self._address, self._seconds))
            except TimeoutError:
                return Symptom.DROPPED
            except OSError as error:
                if error.errno in REFUSALS:
                    return Symptom.REFUSED
                raise Unavailable(UnknownReason.OURS, f"cannot open a connection: {error}") from error

            # Shake hands if the endpoint has TLS, send the request, and await the answer.
            try:
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if context is not None:
                    connection = stack.enter_context(context.wrap_socket(connection, server_hostname=self._address[0]))
                connection.sendall(_health_check("http" if context is None else "https"))
                return None if _is_answered(connection, perf_counter() + self._seconds) else Symptom.CLOSED
            except TimeoutError:
                return Symptom.UNANSWERED
            except OSError as error:
                # If the connection just ends, that is a symptom of etcd, also within TLS (SSLEOFError). Any other
                # error of TLS, such as a refused certificate, is a fault of this instance's setup.
                if isinstance(error, ssl.SSLError) and not isinstance(error, ssl.SSLEOFError):
                    raise Unavailable(UnknownReason.OURS, f"TLS fails: {error}") from error
                return Symptom.CLOSED

    def _current_context(self) -> ssl.SSLContext | None:
        """Return the TLS context, which is made again when a file has changed. None for a plain endpoint."""
        if self._tls is None:
            return None
        try:
            stamp = self._tls.stamp()
        except OSError as error:
            raise Unavailable(UnknownReason.OURS, f"TLS files: {error}") from error
        if stamp != self._context_stamp:
            context = self._tls.context()
            context.set_alpn_protocols(["h2"])
            self._context = context
            self._context_stamp = stamp
        return self._context


def _health_check(scheme: str) -> bytes:
    """Return all that a client sends in HTTP/2 (RFC 9113). The headers are literals without compression (RFC 7541)."""
    headers = {
        ":method": "POST",
        ":scheme": scheme,
        ":path": "/grpc.health.v1.Health/Check",
        ":authority": "etcd",
        "content-type": "application/grpc",
        "te": "trailers",
    }
    # A zero byte announces a header whose name and value both follow as literals.
    block = b"".join(b"\0" + _literal(name) + _literal(value) for name, value in headers.items())
    # The request uses stream 1, a client's first. Stream 0 is the connection itself, which begins with SETTINGS.
    request = _frame(HEADERS, END_HEADERS, 1, block) + _frame(DATA, END_STREAM, 1, EMPTY_MESSAGE)
    return PREFACE + _frame(SETTINGS, 0, 0, b"") + request


def _literal(text: str) -> bytes:
    """Encode a header's name or value after its length. One byte of length suffices below 127 characters."""
    return bytes([len(text)]) + text.encode()


def _frame(kind: int, flags: int, stream: int, payload: bytes) -> bytes:
    return len(payload).to_bytes(3) + bytes([kind, flags]) + stream.to_bytes(4) + payload


def _is_answered(connection: socket.socket, deadline: float) -> bool:
    """Read frames until the response has ended. Return False if the connection or the stream ends before that.

    Raise TimeoutError after `deadline`, which is a time of `perf_counter`.
    """
    with connection.makefile("rb") as frames:
        while len(header := frames.read(FRAME_HEADER_BYTES)) == FRAME_HEADER_BYTES:
            frames.read(int.from_bytes(header[:3]))  # skips the payload: the content of the answer does not matter
            kind, flags = header[3], header[4]
            # A gRPC response ends with a second frame of headers, its trailers.
            if kind == HEADERS and flags & END_STREAM:
                _end(connection)
                return True
            if kind == RESET:
                return False
            if perf_counter() > deadline:
                raise TimeoutError

    return False


def _end(connection: socket.socket) -> None:
    """Tell etcd that the client has finished, before the socket is closed.

    Closing a socket that has unread data resets the connection, and etcd would log that.
    """
    with suppress(OSError):
        socket.socket.shutdown(connection, socket.SHUT_WR)  # the plain socket's method, even for a TLS socket
