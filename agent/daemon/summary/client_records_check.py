"""Decides when this agent reads the records of clients' certificates.

Each agent goes by its own read: the advice has a command, and a view may be forged.
"""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future
from datetime import datetime, timedelta

from agent.model.bucket.client_record import ClientRecords
from agent.model.known import Unknown
from agent.summary.problems.client_certificates import ClientReads

Read = Future[ClientRecords | Unknown]

EVERY = timedelta(hours=1)
WATCHED_EVERY = timedelta(seconds=15)
WARNING_EVERY = timedelta(minutes=5)
WARNING_WATCHED_EVERY = timedelta(seconds=1)
"""While a certificate is due or unknown, so that the warning ends soon after its cause."""


class ClientRecordsCheck:
    """Only the summary's thread calls it."""

    def __init__(self) -> None:
        self._last: tuple[datetime, Read] | None = None  # with the time at which it began
        self._before = ClientReads()

    @property
    def reads(self) -> ClientReads:
        """What the reads that have ended show."""
        if self._last is None:
            return self._before
        began_at, read = self._last
        return self._before.after(read.result(), began_at) if read.done() else self._before

    def read(self, start: Callable[[], Read], now: datetime, *, watched: bool) -> list[Read]:
        """Begin a read if one is due, and return it."""
        if self._last is not None:
            began_at, read = self._last
            if not read.done() or abs(now - began_at) < self._interval(now, watched=watched):
                return []
        self._before = self.reads
        self._last = now, start()
        return [self._last[1]]

    def _interval(self, now: datetime, *, watched: bool) -> timedelta:
        found = self.reads.judged(now)
        if found.due or not found.are_known:
            return WARNING_WATCHED_EVERY if watched else WARNING_EVERY
        return WATCHED_EVERY if watched else EVERY
