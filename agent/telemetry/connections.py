"""Serves one HTTP request per connection, with two threads for any number of clients.

The *serving thread* runs `Connections.serve`. It does all socket work, including TLS handshakes, and never blocks on a
client. The *rendering thread* produces the slow responses, so that health checks do not queue behind them.

Each connection's exchange is a generator, `_exchange`. It yields whenever it must wait for its socket or for the
rendering thread, and `_advance` resumes it when that wait is over.

A slow or hostile client is bounded by three limits: the size of a request (`HTTP_REQUEST`), the seconds for a whole
exchange (`HTTP_TIME`), and the number of connections (`HTTP_CONNECTIONS`). `.most` is a limit's number.

The standard library's servers do not fit: http.server needs a thread for each client, and asyncio a buffer of 256 KiB
for each TLS connection.
"""

import logging
import re
import selectors
import socket
import ssl
import threading
from collections import Counter
from collections.abc import Callable, Generator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from agent.model.limits import HTTP_CONNECTIONS, HTTP_REQUEST, HTTP_TIME
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

Render = Callable[[], bytes]


@dataclass(frozen=True, slots=True)
class Pending:
    """A response that the rendering thread has yet to produce."""

    render: Render  # returns the whole HTTP response
    after: Future[None] | None = None
    """What must be done before `render` is called, such as a new summary. Other responses are rendered meanwhile."""


type Steps[T] = Generator[int | Pending, bytes, T]
"""A generator that yields what it waits for, and returns a T.

It yields `selectors.EVENT_READ`, `selectors.EVENT_WRITE` or a Pending. For a Pending, it is sent the rendered bytes.
"""

END_OF_HEADERS = re.compile(rb"\n\r?\n")
TOO_LARGE = b"HTTP/1.0 431 Request Header Fields Too Large\r\nContent-Length: 0\r\n\r\n"
PAUSE_SECONDS = 0.05
"""The pause after an unexpected exception in the serving thread, so that a lasting cause does not keep the CPU busy."""


@dataclass(slots=True, eq=False)
class _Client:
    """One connection, and the state of its exchange."""

    socket: socket.socket
    address: str
    deadline: float  # on the clock `elapsed`; the client is then dropped, even in the middle of its response
    steps: Steps[None]  # its `_exchange`
    awaits: Pending | None = None  # its response, until that is handed to the rendering thread


class Connections:
    """The clients of one listening socket.

    `respond` turns a request into a response, or into a Pending one. It runs on the serving thread, so it must be fast.
    """

    def __init__(
        self,
        listener: socket.socket,
        respond: Callable[[bytes], bytes | Pending],
        secured: Callable[[socket.socket], socket.socket],
        elapsed: Callable[[], float],
    ) -> None:
        """`secured` wraps an accepted socket in TLS, or returns it as it is. `elapsed` is a monotonic clock."""
        self._listener = listener
        self._respond = respond
        self._secured = secured
        self._elapsed = elapsed
        self._clients: list[_Client] = []  # oldest first, and so in the order of their deadlines
        self._renderer = ThreadPoolExecutor(1, "status-render")
        self._rendering: tuple[_Client, Future[bytes]] | None = None  # the rendering thread's current job
        self._stopped = threading.Event()

        # Other threads end the serving thread's `select` by writing to `_waker`.
        self._waker, self._woken = socket.socketpair()
        self._waker.settimeout(0)  # the serving thread may wake itself, and must not block on that

        # The data of each registered socket is the function to call when it is ready.
        self._selector = selectors.DefaultSelector()
        listener.settimeout(0)
        self._selector.register(listener, selectors.EVENT_READ, self._accept)
        self._selector.register(self._woken, selectors.EVENT_READ, partial(self._woken.recv, 64))

    def serve(self) -> None:
        """Run until `stop`."""
        while not self._stopped.is_set():
            try:
                self._poll()
            except Exception as error:  # noqa: BLE001 - out of descriptors, threads or memory: serving must resume
                log.debug("status server paused", extra=facts(because=repr(error)))
                self._stopped.wait(PAUSE_SECONDS)

    def stop(self) -> None:
        """Make `serve` return. May be called from any thread."""
        self._stopped.set()
        self._wake()

    def close(self) -> None:
        """Close every socket, once `serve` has returned."""
        while self._clients:
            self._drop(self._clients[0])
        self._renderer.shutdown(wait=False)
        for resource in (self._selector, self._listener, self._waker, self._woken):
            resource.close()

    def _wake(self, *_: object) -> None:
        """Make the serving thread's `select` return. As the callback of a future, it ignores that future."""
        with suppress(OSError):  # closed already, or full of earlier wake-ups
            self._waker.send(b"!")

    def _poll(self) -> None:
        """Drop the overdue clients, wait until a socket is ready or the next deadline, and serve the ready sockets."""
        while self._clients and self._clients[0].deadline <= self._elapsed():
            self._drop(self._clients[0])

        self._render_next()
        ready = self._selector.select(self._clients[0].deadline - self._elapsed() if self._clients else None)

        # The listener goes last. Accepting may drop a client, whose socket may be in this list too.
        for key, _ in sorted(ready, key=lambda event: event[0].fileobj is self._listener):
            key.data()

    def _accept(self) -> None:
        """Accept one connection, and begin its exchange."""
        connection, (address, *_) = self._listener.accept()
        try:
            connection.settimeout(0)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # TLS writes several small records
            connection = self._secured(connection)
        except OSError as error:
            _log_aborted(address, error)
            connection.close()
            return

        # At the limit, drop the oldest connection of the address that has the most. So one address that floods the port
        # displaces its own connections. The clients are oldest first, and `max` returns the first of equals.
        if len(self._clients) >= HTTP_CONNECTIONS.most:
            counts = Counter(other.address for other in self._clients)
            self._drop(max(self._clients, key=lambda other: counts[other.address]))

        client = _Client(connection, address, self._elapsed() + HTTP_TIME.most, _exchange(connection, self._respond))
        self._clients.append(client)
        self._advance(client)

    def _advance(self, client: _Client, rendered: bytes | None = None) -> None:
        """Resume a client's exchange until it ends, or has to wait for its socket or for its response.

        `rendered` is the response that the exchange has waited for. It is None at the start and after a socket event.
        """
        self._unwatch(client)
        try:
            awaited = next(client.steps) if rendered is None else client.steps.send(rendered)
        except StopIteration:
            self._drop(client)
        except OSError as error:
            _log_aborted(client.address, error)
            self._drop(client)
        else:
            if isinstance(awaited, int):
                self._selector.register(client.socket, awaited, partial(self._advance, client))
            else:
                # `_render_next` picks this up. Until the response is rendered, the client's socket is not watched.
                client.awaits = awaited
                if awaited.after is not None:
                    awaited.after.add_done_callback(self._wake)

    def _render_next(self) -> None:
        """Pass a finished response to its client, and begin to render the next one.

        Only one is handed to the rendering thread at a time, so that no work is queued for clients that are dropped.
        """
        if self._rendering is not None:
            client, future = self._rendering
            if not future.done():
                return
            self._rendering = None
            if client in self._clients:  # it may have been dropped while its response was rendered
                self._advance(client, future.result())

        # Render for the oldest client whose response is not held up by its `after`.
        for client in self._clients:
            if client.awaits is not None and (client.awaits.after is None or client.awaits.after.done()):
                render, client.awaits = client.awaits.render, None
                future = self._renderer.submit(render)
                self._rendering = client, future
                future.add_done_callback(self._wake)
                return

    def _unwatch(self, client: _Client) -> None:
        with suppress(KeyError):  # the socket is registered only while the exchange waits for it
            self._selector.unregister(client.socket.fileno())

    def _drop(self, client: _Client) -> None:
        self._clients.remove(client)
        self._unwatch(client)
        client.socket.close()


def _log_aborted(address: str, error: OSError) -> None:
    log.debug("status request broke off", extra=facts(client=address, because=str(error)))


def _exchange(connection: socket.socket, respond: Callable[[bytes], bytes | Pending]) -> Steps[None]:
    """Read a request and write the response. With TLS, the first read performs the handshake."""
    # Read up to one byte more than the limit, which shows that a request is too large.
    request = b""
    while not END_OF_HEADERS.search(request) and (room := HTTP_REQUEST.most + 1 - len(request)):
        piece = yield from _when_ready(partial(connection.recv, room), selectors.EVENT_READ)
        if not piece:
            break
        request += piece
    if not request:
        return

    answer = TOO_LARGE if len(request) > HTTP_REQUEST.most else respond(request)
    # A Pending is yielded, and `_advance` sends its rendered bytes back.
    unsent = memoryview(answer if isinstance(answer, bytes) else (yield answer))
    while unsent:
        sent = yield from _when_ready(partial(connection.send, unsent), selectors.EVENT_WRITE)
        unsent = unsent[sent:]


def _when_ready[T](call: Callable[[], T], event: int) -> Steps[T]:
    """Return the result of a socket call, and yield the event to wait for whenever it would block."""
    while True:
        try:
            return call()
        # TLS may need to read in order to write, and the reverse.
        except ssl.SSLWantReadError:
            yield selectors.EVENT_READ
        except ssl.SSLWantWriteError:
            yield selectors.EVENT_WRITE
        except BlockingIOError:
            yield event
