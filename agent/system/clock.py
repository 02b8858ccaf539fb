"""The only source of time and randomness. Other code receives times, durations, nonces and jitter as values."""

from __future__ import annotations

import random
import secrets
import threading
import time
from datetime import UTC, datetime, timedelta

from agent.model.ids import Nonce

MONOTONIC = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""CLOCK_BOOTTIME where available. It includes hibernation, so a fact read before hibernation does not look fresh."""

ZERO = datetime.now(UTC) - timedelta(seconds=time.clock_gettime(MONOTONIC))
"""The origin of all clocks in this process, shared so that their times can be compared."""


class SystemClock:
    """`agent.interfaces.Clock` on the system clock. Setting `stop` interrupts a sleep."""

    def __init__(self, stop: threading.Event | None = None) -> None:
        self._stop = stop or threading.Event()

    def now(self) -> datetime:
        return ZERO + timedelta(seconds=time.clock_gettime(MONOTONIC))

    def wall(self) -> datetime:
        return datetime.now(UTC)

    def sleep(self, duration: timedelta) -> None:
        self._stop.wait(max(0.0, duration.total_seconds()))

    def elapsed(self) -> float:
        """Return monotonic seconds, for measuring durations within this process."""
        return time.monotonic()

    def nonce(self) -> Nonce:
        return Nonce(secrets.token_hex(16))

    def jitter(self) -> float:
        return random.random()
