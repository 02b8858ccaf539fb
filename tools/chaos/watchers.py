"""The watching clients of a chaos run. Each lists the ledger keys and then watches them, as an informer does.

- One watcher starts at each address and runs until the end, also after its instance is gone.
- After a broken stream it resumes at a random member, from the revision after the last one received.
- Only a compaction error makes it list again. Like etcd's own client, it ignores the cluster ID.
- It never leaves a stream for being quiet, and it filters nothing: either would hide what the judge looks for.
"""

import json
import random
import socket
import threading
import time
from collections.abc import Callable
from contextlib import closing, suppress
from http.client import HTTPConnection, HTTPException
from typing import Any, Self

from lab.etcd.members import connection
from tests.kit.lab.harness import wait_until
from tools.chaos.clients import PATIENCE_S, Crowd, decoded, ledger_range, listing
from tools.chaos.history import Compacted, Event, Holding, Watched

RECONNECT_AFTER_S = 0.2
CATCH_UP_TIMEOUT_S = 30.0


class Watchers:
    """All watchers of one lab, for the length of a `with`. The crowd supplies the current addresses."""

    def __init__(self, crowd: Crowd, chance: random.Random) -> None:
        self._crowd, self._chance = crowd, chance
        self._watchers: dict[str, _Watcher] = {}
        self._stop = threading.Event()

    def __enter__(self) -> Self:
        self._starter = _started("watchers", self._start_at_new_addresses)
        return self

    def __exit__(self, *_: object) -> None:
        self._stop.set()
        self._starter.join()
        for each in self._watchers.values():
            each.close()

    def _start_at_new_addresses(self) -> None:
        while not self._stop.wait(RECONNECT_AFTER_S):
            for address in sorted(self._crowd.present - set(self._watchers)):
                name, chance = f"watcher {len(self._watchers)}", random.Random(self._chance.getrandbits(64))
                self._watchers = self._watchers | {address: _Watcher(name, address, self._crowd, chance, self._stop)}

    def wait_for_events(self) -> None:
        """Wait until the watcher of every current address has received an event."""

        def watching() -> set[str]:
            return {address for address, each in self._watchers.items() if Event in map(type, tuple(each.received))}

        wait_until(lambda: watching() >= self._crowd.present, CATCH_UP_TIMEOUT_S, "an event at every watcher")

    def catch_up(self, final: Holding) -> None:
        """Give every watcher time to receive the last write. The judge reports those that have not."""
        newest = max((each.revision for each in final.ledger.values()), default=0)

        def caught_up() -> bool:
            return all(each.has_reached(final.lineage, newest) for each in self._watchers.values())

        with suppress(AssertionError):
            wait_until(caught_up, CATCH_UP_TIMEOUT_S, "the last event at every watcher")

    def never_served(self) -> list[str]:
        """The first addresses of watchers that received nothing. They leave no record for the judge to check."""
        return [address for address, each in self._watchers.items() if not each.received]

    def received(self) -> tuple[Watched, ...]:
        """Everything so far, watcher by watcher, in the order of arrival."""
        return tuple(each for watcher in self._watchers.values() for each in tuple(watcher.received))


class _Watcher:
    """One client and its thread."""

    def __init__(self, name: str, address: str, crowd: Crowd, chance: random.Random, stop: threading.Event) -> None:
        self.received: list[Watched] = []
        self._name, self._address, self._crowd, self._chance, self._stop = name, address, crowd, chance, stop
        self._socket: socket.socket | None = None
        self._thread = _started(name, self._run)

    def has_reached(self, lineage: int, revision: int) -> bool:
        last = self._position()
        return last is not None and last.lineage == lineage and last.revision >= revision

    def close(self) -> None:
        """End the thread. `stop` must be set."""
        while self._thread.is_alive():
            if self._socket is not None:
                with suppress(OSError):
                    self._socket.shutdown(socket.SHUT_RDWR)
            self._thread.join(0.1)

    def _position(self) -> Watched | None:
        """What a watch resumes after. None: the watcher has to list."""
        last = self.received[-1] if self.received else None
        return None if isinstance(last, Compacted) else last

    def _run(self) -> None:
        while not self._stop.wait(RECONNECT_AFTER_S):
            opened = connection(self._address, PATIENCE_S, self._crowd.lab.tls)
            with suppress(OSError, HTTPException), closing(opened):
                self._connect(opened)
                if self._position() is None and (listed := listing(opened, self._name)):
                    self.received.append(listed)
                if position := self._position():
                    self._watch(opened, position.revision + 1)
            present = sorted(self._crowd.present)
            if present and (self.received or self._address not in present):
                self._address = self._chance.choice(present)

    def _connect(self, opened: HTTPConnection) -> None:
        """Open without a read timeout. TCP keepalive detects an unreachable member, as gRPC's keepalive would."""
        opened.connect()
        self._socket = sock = opened.sock
        sock.settimeout(None)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 2)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 5000)

    def _watch(self, opened: HTTPConnection, start_revision: int) -> None:
        """Record one stream until it breaks or etcd cancels it."""
        request = {"create_request": ledger_range() | {"start_revision": start_revision}}
        opened.request("POST", "/v3/watch", json.dumps(request), {"Content-Type": "application/json"})
        with opened.getresponse() as stream:
            while stream.status == 200 and (line := stream.readline()).endswith(b"\n"):
                result = json.loads(line).get("result")
                if result is None:
                    return
                self._record(result)
                if result.get("canceled"):
                    return

    def _record(self, result: dict[str, Any]) -> None:
        source = (self._name, self._address, time.monotonic(), int(result["header"]["cluster_id"]))
        for pair in (each["kv"] for each in result.get("events", [])):
            key, value = decoded(pair["key"]), decoded(pair.get("value", ""))
            self.received.append(Event(*source, int(pair["mod_revision"]), key, value))
        if compacted := int(result.get("compact_revision", 0)):
            self.received.append(Compacted(*source, compacted))


def _started(name: str, target: Callable[[], None]) -> threading.Thread:
    thread = threading.Thread(target=target, name=name, daemon=True)
    thread.start()
    return thread
