"""Reads an etcd's certificate and its trusted CAs from the start of a TLS handshake.

etcd reloads its certificate for every handshake, but loads its trusted CAs only at startup (observed with 3.4
and 3.5). Its files and flags therefore do not show what it trusts now. In TLS 1.2, the server lists its CAs in
CertificateRequest, unencrypted and before the client sends a certificate (RFC 5246, 7.4.4; Go sends its whole pool).
The agent abandons the handshake there. No secret is needed or sent.
"""

import socket
import ssl
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import timedelta

from agent.model.faults import Unavailable
from agent.model.known import UnknownReason

# Types of TLS records.
ALERT = 21
HANDSHAKE = 22

# Types of the handshake messages within those records.
CERTIFICATE = 11
CERTIFICATE_REQUEST = 13
SERVER_HELLO_DONE = 14

MAX_HANDSHAKE_BYTES = 256 * 1024
"""The limit on the server's *first flight*: all that it sends before it waits for the client. No etcd sends more."""


@dataclass(frozen=True, slots=True)
class ServerHandshake:
    """The server's certificate and the subjects of the CAs that it accepts for clients, all in DER."""

    certificate: bytes
    authorities: frozenset[bytes]  # empty if the server asks for no client certificate


def read_handshake(host: str, port: int, within: timedelta) -> ServerHandshake:
    """Return what the server presents, or raise `Unavailable`. `within` is the timeout of each socket operation.

    The reason `MALFORMED` means that the server accepted the connection, but did not go on with TLS 1.2.
    """
    try:
        with socket.create_connection((host, port), timeout=within.total_seconds()) as connection:
            connection.sendall(_client_hello())
            return _read_first_flight(connection)
    except TimeoutError as error:
        raise Unavailable(UnknownReason.TIMEOUT, f"{host}:{port} did not show its certificate in time") from error
    except OSError as error:
        raise Unavailable(UnknownReason.UNREACHABLE, f"{host}:{port}: {error.strerror or error}") from error
    except (IndexError, ValueError) as error:
        raise Unavailable(UnknownReason.MALFORMED, f"{host}:{port} did not answer with TLS 1.2: {error}") from error


def _client_hello() -> bytes:
    """Return the bytes of a ClientHello for TLS 1.2.

    The library begins a handshake on two buffers in memory. It writes its ClientHello to `outgoing`, and then raises
    `SSLWantReadError`, because `incoming` has no answer.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE  # the certificate is only read, not trusted
    context.maximum_version = ssl.TLSVersion.TLSv1_2  # in 1.3 all of this is encrypted
    incoming = ssl.MemoryBIO()
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(incoming, outgoing).do_handshake()
    return outgoing.read()


def _read_first_flight(connection: socket.socket) -> ServerHandshake:
    """Read the server's messages up to ServerHelloDone. Raise ValueError if they are not those of TLS 1.2."""
    certificate = b""
    authorities = frozenset[bytes]()
    for kind, body in _messages(connection):
        if kind == CERTIFICATE:
            # After the 3 bytes with the length of the whole list comes the server's certificate, and then its chain.
            certificate, _ = _vector(body[3:], 3)
        elif kind == CERTIFICATE_REQUEST:
            authorities = frozenset(_names(body))
        elif kind == SERVER_HELLO_DONE:
            break
    if not certificate:
        raise ValueError("no certificate")

    return ServerHandshake(certificate, authorities)


def _messages(connection: socket.socket) -> Iterator[tuple[int, bytes]]:
    """Yield each handshake message's type and body. A message may span records, and a record may hold several."""
    pending = b""  # what has arrived of the next messages
    total = 0
    while total < MAX_HANDSHAKE_BYTES:
        # A record's header has its type (1 byte), the version (2) and its length (2).
        header = _read_exactly(connection, 5)
        if header[0] == ALERT:
            raise ValueError("it refused the handshake: check cipher-suites and tls-min-version in etcd.extra")
        if header[0] != HANDSHAKE:
            raise ValueError(f"a record of type {header[0]}")
        pending += _read_exactly(connection, int.from_bytes(header[3:5]))

        # A message's header has its type (1 byte) and its length (3). Yield the messages that are complete.
        while len(pending) >= 4 and len(pending) >= 4 + int.from_bytes(pending[1:4]):
            end = 4 + int.from_bytes(pending[1:4])
            yield pending[0], pending[4:end]
            total, pending = total + end, pending[end:]

    raise ValueError("an endless handshake")


def _names(request: bytes) -> Iterator[bytes]:
    """Yield the distinguished names of a CertificateRequest. They follow certificate types and signature algorithms."""
    _types, rest = _vector(request, 1)
    _algorithms, rest = _vector(rest, 2)
    listed, _ = _vector(rest, 2)
    while listed:
        name, listed = _vector(listed, 2)
        yield name


def _vector(data: bytes, width: int) -> tuple[bytes, bytes]:
    """Split off a TLS vector with a length prefix of `width` bytes. Return its content and the remaining data."""
    end = width + int.from_bytes(data[:width])
    if len(data) < end:
        raise ValueError("cut short")
    return data[width:end], data[end:]


def _read_exactly(connection: socket.socket, size: int) -> bytes:
    received = b""
    while len(received) < size:
        piece = connection.recv(size - len(received))
        if not piece:
            raise ValueError("the connection was closed")
        received += piece
    return received
