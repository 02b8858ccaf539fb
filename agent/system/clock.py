"""The source of time and randomness for the rounds. The rules receive times, durations, nonces and jitter as values."""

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
        """Return the monotonic time. It looks like a date, but must never be compared with `wall`, or stored."""
        return ZERO + timedelta(seconds=time.clock_gettime(MONOTONIC))

    def wall(self) -> datetime:
        """Return the time of day, which may jump. It is for dates that are stored, shown or compared across hosts."""
        return datetime.now(UTC)

    def sleep(self, duration: timedelta) -> None:
        """Sleep until the time has passed or `stop` is set. A negative duration returns at once."""
        self._stop.wait(max(0.0, duration.total_seconds()))

    def elapsed(self) -> float:
        """Return monotonic seconds, for measuring durations within this process."""
        return time.monotonic()

    def nonce(self) -> Nonce:
        return Nonce(secrets.token_hex(16))

    def jitter(self) -> float:
        """Return a random number from 0 up to 1."""
        return random.random()
