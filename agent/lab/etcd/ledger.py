"""A test client that writes continuously, records every attempt, and checks that the acknowledged writes are there.

A write without a response may or may not have been applied. Only acknowledged writes can count as lost.
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from types import TracebackType
from typing import Self

from agent.lab.etcd import members
from agent.lab.spec import LabError

PREFIX = "ledger/"
WRITE_TIMEOUT_S = 2.0


@dataclass(frozen=True)
class Attempt:
    """One write: the member's address, its start and end in monotonic seconds, and whether it was acknowledged."""

    key: str
    address: str
    began: float
    ended: float
    acknowledged: bool


class Ledger:
    """A context manager whose thread writes one key after another, through each member in turn."""

    def __init__(self, addresses: Callable[[], Sequence[str]], every_s: float = 0.01) -> None:
        self._addresses, self._every_s = addresses, every_s
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._write, name="ledger", daemon=True)
        self.attempts: list[Attempt] = []

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        self.stop()

    def stop(self) -> None:
        """Stop writing, and wait for the current write to finish."""
        self._stop.set()
        self._thread.join()

    def _write(self) -> None:
        addresses: Sequence[str] = ()
        number, refreshed_at = 0, 0.0
        while not self._stop.is_set():
            if time.monotonic() - refreshed_at > 1 or not addresses:
                addresses = self._refresh_addresses(addresses)
                refreshed_at = time.monotonic()
            if addresses:
                self._write_one(f"{PREFIX}{number:08d}", addresses[number % len(addresses)])
                number += 1
            self._stop.wait(self._every_s)

    def _refresh_addresses(self, before: Sequence[str]) -> Sequence[str]:
        try:
            return self._addresses()
        except LabError:
            return before

    def _write_one(self, key: str, address: str) -> None:
        began = time.monotonic()
        revision = members.put(address, key, key, WRITE_TIMEOUT_S)
        self.attempts.append(Attempt(key, address, began, time.monotonic(), revision is not None))

    # ---- results ----

    @property
    def acknowledged(self) -> list[Attempt]:
        return [each for each in tuple(self.attempts) if each.acknowledged]

    def missing(self, address: str) -> list[str]:
        """Return the acknowledged keys that a linearizable read from this member lacks. Raise LabError if it fails."""
        acknowledged = self.acknowledged
        stored = members.get_prefix(address, PREFIX)
        if stored is None:
            raise LabError(f"the member at {address} does not answer: cannot check which writes it has")
        return [each.key for each in acknowledged if stored.get(each.key) != each.key]

    def longest_gap_s(self, since: float = 0.0) -> float:
        """Return the longest time between two acknowledged writes after `since`: how long clients could not write."""
        ends = [since, *(each.ended for each in self.acknowledged if each.ended > since)] if since else []
        ends = ends or [each.ended for each in self.acknowledged]
        return max((later - earlier for earlier, later in pairwise(ends)), default=0.0)
