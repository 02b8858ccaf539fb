"""A client that writes continuously, records every attempt, and checks that the acknowledged writes are there.

A write without a response may or may not have been applied. Only acknowledged writes can count as lost.
The demo uses it as it is. Tests use it as `Writer` (tests/kit/load.py), which knows their lab.
"""

import math
import threading
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import count, pairwise
from typing import Self

from lab.etcd import members
from lab.spec import LabError

PREFIX = "ledger/"
ADDRESSES_MAX_AGE_S = 0.5

Put = Callable[[str], tuple[int, int] | None]
"""Writes a key with itself as the value. Returns the revision and the raft term, or None without an acknowledgement."""


@dataclass(frozen=True)
class Write:
    """One attempt, with its start and end in monotonic seconds. The value is the key."""

    key: str
    address: str
    began: float
    ended: float
    revision: int
    """0 if it was not acknowledged."""
    term: int
    """The raft term at the acknowledgement. Every change of leader begins a new one."""

    @property
    def took_s(self) -> float:
        return self.ended - self.began


def absent(writes: Iterable[Write], held: Mapping[str, str]) -> list[Write]:
    """Return the writes that these keys and values do not show."""
    return [write for write in writes if held.get(write.key) != write.key]


def longest_gap_s(writes: Iterable[Write], since: float | None = None) -> float:
    """Return the longest time between the ends of two writes. `since` counts as one, and earlier ones do not count."""
    ends = sorted(write.ended for write in writes)
    if since is not None:
        ends = [since, *(end for end in ends if end > since)]
    return max((later - earlier for earlier, later in pairwise(ends)), default=0.0)


class Ledger:
    """During a `with` block, each client pauses, writes a new key through the next member in turn, and so on.

    An exception in a client is raised when the block ends.
    """

    def __init__(
        self,
        addresses: Callable[[], Sequence[str]],
        *,
        prefix: str = PREFIX,
        clients: int = 1,
        pause_s: float = 0.01,
        timeout_s: float = 2.0,
    ) -> None:
        self.prefix = prefix
        self.began = time.monotonic()
        self._clients = clients
        self._pause_s = pause_s
        self._timeout_s = timeout_s
        self._read_addresses = addresses
        self._addresses_read_at = -math.inf
        self._addresses: Sequence[str] = ()
        self._numbers = count()
        self._stop = threading.Event()
        self._pool = ThreadPoolExecutor(clients, "ledger")
        self._running = list[Future[None]]()
        self._acknowledged = list[Write]()
        self._failed = list[Write]()

    def __enter__(self) -> Self:
        self._running = [self._pool.submit(self._run, client) for client in range(self._clients)]
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def stop(self) -> None:
        """Stop writing, and wait for the current writes to finish."""
        self._stop.set()
        self._pool.shutdown()
        for each in self._running:
            each.result()

    def _run(self, client: int) -> None:
        turns = count(client)
        while not self._stop.wait(self._next_pause_s()):
            if addresses := self._addresses_for(client):
                self._write_through(addresses[next(turns) % len(addresses)])

    def _next_pause_s(self) -> float:
        return self._pause_s

    def _addresses_for(self, client: int) -> Sequence[str]:  # noqa: ARG002 - a subclass may give each client its own
        if time.monotonic() - self._addresses_read_at > ADDRESSES_MAX_AGE_S:
            self._addresses_read_at = time.monotonic()
            with suppress(LabError):  # a busy daemon: the same machines for a little longer
                self._addresses = self._read_addresses()
        return self._addresses

    def _write_through(self, address: str) -> None:
        self._attempt(address, partial(self._put, address))

    def _put(self, address: str, key: str) -> tuple[int, int] | None:
        return members.acknowledged(address, key, key, self._timeout_s)

    def _attempt(self, address: str, put: Put) -> bool:
        """Write the next key and record that. Return whether it was acknowledged."""
        key = f"{self.prefix}{next(self._numbers):08d}"
        began = time.monotonic()
        answer = put(key)
        record = self._failed if answer is None else self._acknowledged
        record.append(Write(key, address, began, time.monotonic(), *(answer or (0, 0))))
        return answer is not None

    # ---- results ----

    @property
    def acknowledged(self) -> list[Write]:
        """The acknowledged writes until now."""
        return self._acknowledged.copy()

    @property
    def failed(self) -> list[Write]:
        """The attempts without an acknowledgement until now. Each may or may not have been applied."""
        return self._failed.copy()

    def missing(self, address: str) -> list[Write]:
        """Return the acknowledged writes that a linearizable read from this member lacks, or raise LabError."""
        acknowledged = self.acknowledged
        held = members.get_prefix(address, self.prefix)
        if held is None:
            raise LabError(f"the member at {address} does not answer: cannot check which writes it has")
        return absent(acknowledged, held)

    def longest_gap_s(self, since: float | None = None) -> float:
        """Return the longest time between two acknowledged writes after `since`: how long clients could not write."""
        return longest_gap_s(self.acknowledged, since)
