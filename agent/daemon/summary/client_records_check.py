"""Reads the bucket's records of the clients' certificates from time to time, so that `status` can warn of an expiry.

Each agent reads them itself, and does not take them from another agent's view. The warning has a command that an
operator will run, and a view could be forged.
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

# While a certificate is about to expire or a record is unreadable, so that the warning ends soon after its cause.
WARNING_EVERY = timedelta(minutes=5)
WARNING_WATCHED_EVERY = timedelta(seconds=1)


class ClientRecordsCheck:
    """The results of the reads, and their schedule. Only the summary's thread calls it."""

    def __init__(self) -> None:
        self._last: tuple[datetime, Read] | None = None  # when the last read began, and that read, which may still run
        self._before = ClientReads()  # what the reads before it have shown

    @property
    def reads(self) -> ClientReads:
        """What the reads that have ended show."""
        if self._last is None:
            return self._before
        began_at, read = self._last
        return self._before.after(read.result(), began_at) if read.done() else self._before

    def read(self, start: Callable[[], Read], now: datetime, *, watched: bool) -> list[Read]:
        """Begin a read if one is due, and return it in a list for the caller to wait on. Otherwise return no read."""
        if self._last is not None:
            began_at, read = self._last
            # `now` is the wall time. Without `abs`, a clock that is set back would delay the next read by as much.
            if not read.done() or abs(now - began_at) < self._interval(now, watched=watched):
                return []

        self._before = self.reads
        self._last = now, start()
        return [self._last[1]]

    def _interval(self, now: datetime, *, watched: bool) -> timedelta:
        certificates = self.reads.judged(now)
        if certificates.due or not certificates.are_known:
            return WARNING_WATCHED_EVERY if watched else WARNING_EVERY
        return WATCHED_EVERY if watched else EVERY
