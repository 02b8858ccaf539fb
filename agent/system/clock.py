"""The one door to time and chance. Everything else is given moments, durations, nonces and jitter as values."""

from __future__ import annotations

import random
import secrets
import threading
import time
from datetime import UTC, datetime, timedelta

from agent.model.ids import Nonce

MONOTONIC = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
"""Linux's CLOCK_BOOTTIME also counts hibernation, so a fact from before it does not look fresh."""

ZERO = datetime.now(UTC) - timedelta(seconds=time.clock_gettime(MONOTONIC))
"""Shared by all clocks of this process, so that their moments can be compared."""


class SystemClock:
    """`agent.interfaces.Clock` on this instance's own clock. Setting `stop` ends a sleep at once."""

    def __init__(self, stop: threading.Event | None = None) -> None:
        self._stop = stop or threading.Event()

    def now(self) -> datetime:
        return ZERO + timedelta(seconds=time.clock_gettime(MONOTONIC))

    def wall(self) -> datetime:
        return datetime.now(UTC)

    def sleep(self, duration: timedelta) -> None:
        self._stop.wait(max(0.0, duration.total_seconds()))

    def elapsed(self) -> float:
        """Seconds on a clock that only goes forward: for durations within this process."""
        return time.monotonic()

    def nonce(self) -> Nonce:
        return Nonce(secrets.token_hex(16))

    def jitter(self) -> float:
        return random.random()
