# ruff: noqa: SLF001 - the two sides of a flow are objects of one class
"""Forwards TCP connections to targets, as a Network Load Balancer passes their packets on.

AWS does not terminate a connection, so a close, a reset and a full buffer on one side must reach the other. One thread
with an event loop serves all connections. It never takes the cloud's lock: a slow AWS call must not delay a client.
"""

import asyncio
import random
import socket
import struct
import threading
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

SWEEP_S = 0.1
EARLY_BYTES = 1 << 16
NO_LINGER = struct.pack("ii", 1, 0)
SEGMENTS_RECEIVED = struct.Struct("140xI")
"""`tcpi_segs_in` in Linux's `struct tcp_info`. It also counts keepalive probes, which AWS takes for activity."""


@dataclass(frozen=True)
class Routes:
    """Where connections go at one moment."""

    chosen: Mapping[str, tuple[str, int] | None] = frozendict()
    """The addresses of the targets for new connections. None: its machine is off, and answers nothing."""
    cut_off: frozenset[str] = frozenset()
    """The targets whose connections are reset."""
    idle_s: float = float("inf")


class Forwarder:
    """Serves listening sockets until the process exits. Any thread may replace `routes`."""

    def __init__(self, listeners: Sequence[socket.socket]) -> None:
        self.routes = Routes()
        self.flows: set[_Flow] = set()
        threading.Thread(target=asyncio.run, args=(self._serve(listeners),), name="forwarder", daemon=True).start()

    def connections(self) -> dict[str, int]:
        """Return how many connections it remembers, by target."""
        return dict(Counter(flow.target for flow in tuple(self.flows) if not flow.is_forgotten))

    async def _serve(self, listeners: Sequence[socket.socket]) -> None:
        for listener in listeners:
            await asyncio.get_running_loop().create_server(lambda: _Flow(self).client, sock=listener, backlog=1024)
        while True:
            await asyncio.sleep(SWEEP_S)
            for flow in tuple(self.flows):
                flow.follow(self.routes, time.monotonic())


class _Flow:
    """A client's connection, and the one to its target."""

    def __init__(self, forwarder: Forwarder) -> None:
        self._forwarder = forwarder
        self.client, self.server = _Side(self), _Side(self)
        self.client.other, self.server.other = self.server, self.client
        self.is_forgotten = False
        """Whether it was idle for too long. AWS tells neither side, and answers the next data with a reset."""
        self.target = ""
        self.connecting: asyncio.Task[None] | None = None
        """None: the target's machine is off."""
        self._segments = 0
        self._active_at = time.monotonic()

    def open(self) -> None:
        """Choose a target for the client, and connect to it."""
        chosen = self._forwarder.routes.chosen
        if not chosen:
            self.client.reset()
            return
        self.target = random.choice(tuple(chosen))
        self._forwarder.flows.add(self)
        if address := chosen[self.target]:
            self.connecting = asyncio.create_task(self._connect(*address))

    async def _connect(self, host: str, port: int) -> None:
        try:
            await asyncio.get_running_loop().create_connection(lambda: self.server, host, port)
        except OSError:
            self.reset()

    def follow(self, routes: Routes, now: float) -> None:
        """Reset the flow if its target is cut off, and forget it if it is idle."""
        if self.target in routes.cut_off:
            self.reset()
        elif (segments := self.client.segments() + self.server.segments()) != self._segments:
            self._segments, self._active_at = segments, now
        elif now - self._active_at >= routes.idle_s:
            self.is_forgotten = True

    def reset(self) -> None:
        self.client.reset()
        self.server.reset()
        self.end()

    def end(self) -> None:
        self._forwarder.flows.discard(self)
        if self.connecting is not None:
            self.connecting.cancel()


class _Side(asyncio.Protocol):
    """One of a flow's two connections. What it receives is written to the other."""

    other: _Side

    def __init__(self, flow: _Flow) -> None:
        self._flow = flow
        self._transport: asyncio.Transport | None = None
        self._early = b""
        """What the client sent before the target accepted."""
        self._has_ended = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        self._transport = transport
        transport.get_extra_info("socket").setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if self is self._flow.client:
            self._flow.open()
            return
        self.resume_writing()
        transport.write(self._early)
        if self.other._has_ended:
            self._write_end()

    def data_received(self, data: bytes) -> None:
        if self._flow.is_forgotten:
            self._flow.reset()
        elif self.other._transport is not None:
            self.other._transport.write(data)
        else:
            self.other._early += data
            if len(self.other._early) > EARLY_BYTES:
                self.other.pause_writing()

    def eof_received(self) -> bool:
        self._has_ended = True
        self.other._write_end()
        if self.other._has_ended or self._flow.connecting is None:
            self._close()
            self.other._close()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        if exc is None:
            self._flow.end()
        else:
            self._flow.reset()

    def pause_writing(self) -> None:
        if self.other._transport is not None:
            self.other._transport.pause_reading()

    def resume_writing(self) -> None:
        if self.other._transport is not None and not self.other._has_ended:
            self.other._transport.resume_reading()

    def _write_end(self) -> None:
        if self._transport is not None:
            try:
                self._transport.write_eof()
            except OSError:
                self._flow.reset()

    def _close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def reset(self) -> None:
        """Close the connection with a TCP reset."""
        if self._transport is not None:
            with suppress(OSError):  # it is closed already
                self._transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, NO_LINGER)
            self._transport.abort()

    def segments(self) -> int:
        """Return how many TCP segments have arrived."""
        if self._transport is None or self._transport.is_closing():
            return 0
        size = SEGMENTS_RECEIVED.size
        info = self._transport.get_extra_info("socket").getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, size)
        return int(SEGMENTS_RECEIVED.unpack(info.ljust(size, b"\0"))[0])
