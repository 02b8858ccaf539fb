"""Finds the endpoints that accept a TCP connection: many at once, without threads. Nothing is sent.

Callers use it to learn at which addresses an etcd or an agent may listen, before they make a real request there. An
endpoint that is left out may still run: a closed port and a connection that timed out are not told apart.
"""

import errno
import selectors
import socket
from collections.abc import Sequence
from contextlib import ExitStack
from datetime import timedelta
from itertools import batched
from time import perf_counter

from agent.etcd.channels import host_and_port
from agent.model.faults import Unavailable
from agent.model.ids import ClientUrl
from agent.model.known import UnknownReason

SOCKETS = 256
"""The number of sockets open at once: a quarter of a service's default limit of 1,024 files."""


def accepting(endpoints: Sequence[ClientUrl], within: timedelta) -> list[ClientUrl]:
    """Return the endpoints that accept a connection, in order. Takes up to `within` per `SOCKETS` endpoints.

    Raise Unavailable if this process cannot open a socket, which says nothing about the endpoints.
    """
    accepted = set[ClientUrl]()
    try:
        for batch in batched(endpoints, SOCKETS, strict=False):
            accepted |= _accepting(batch, within)
    except OSError as error:
        raise Unavailable(UnknownReason.OURS, f"cannot open a socket: {error}") from error
    return [url for url in endpoints if url in accepted]


def _accepting(endpoints: Sequence[ClientUrl], within: timedelta) -> set[ClientUrl]:
    """Connect to all endpoints at once, and return those of which any address accepts in time. May raise OSError."""
    accepted = set[ClientUrl]()
    with ExitStack() as sockets, selectors.DefaultSelector() as pending:
        for endpoint in endpoints:
            for connection in _start_connections(endpoint, sockets):
                pending.register(connection, selectors.EVENT_WRITE, (endpoint, connection))

        # A socket becomes writable once its connection has succeeded or failed. SO_ERROR says which.
        end = perf_counter() + within.total_seconds()
        while pending.get_map() and (ready := pending.select(end - perf_counter())):
            for key, _ in ready:
                endpoint, connection = key.data
                pending.unregister(connection)
                if connection.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR) == 0:
                    accepted.add(endpoint)

    return accepted


def _start_connections(endpoint: ClientUrl, sockets: ExitStack) -> list[socket.socket]:
    """Start a non-blocking connection to each address of the endpoint that has a route. `sockets` closes them.

    An endpoint that is malformed or does not resolve gets no connection.
    """
    try:
        addresses = socket.getaddrinfo(*host_and_port(endpoint), type=socket.SOCK_STREAM)
    except Unavailable, UnicodeError, socket.gaierror:  # not a URL; not a host name; not resolved
        return []

    started = []
    for family, kind, _, _, address in addresses:
        try:
            connection = sockets.enter_context(socket.socket(family, kind))
        except OSError as error:
            if error.errno == errno.EAFNOSUPPORT:  # a kernel without IPv6
                continue
            raise
        connection.setblocking(False)
        # EINPROGRESS is the normal result without blocking. Any other error, such as a missing route, is final.
        if connection.connect_ex(address) in (0, errno.EINPROGRESS):
            started.append(connection)

    return started
