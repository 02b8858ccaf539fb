"""Reads the bucket's records of the clients' certificates from time to time, so that `status` can warn of an expiry.

`tls issue` writes such a record for each certificate. Each agent reads them itself, and does not take them from another
agent's view. The warning has a command that an operator will run, and a view could be forged.
"""

from collections.abc import Callable
from concurrent.futures import Future
from datetime import datetime, timedelta
from typing import NamedTuple

from agent.model.bucket.client_record import ClientRecords
from agent.model.known import Unknown
from agent.summary.problems.client_certificates import ClientReads

Read = Future[ClientRecords | Unknown]

# The intervals between reads. The shorter one of each pair applies while an operator is looking.
EVERY = timedelta(hours=1)
WATCHED_EVERY = timedelta(seconds=15)

# While there is a reason to warn, so that the warning ends soon after its cause.
WARNING_EVERY = timedelta(minutes=5)
WARNING_WATCHED_EVERY = timedelta(seconds=1)


class _Begun(NamedTuple):
    """A read that has begun, and may still run."""

    at: datetime  # wall time
    read: Read


class ClientRecordsCheck:
    """The results of the reads, and their schedule. Only the summary's thread calls it."""

    def __init__(self) -> None:
        self._last: _Begun | None = None
        self._before = ClientReads()  # what the reads before `_last` have shown

    @property
    def reads(self) -> ClientReads:
        """The records of the last successful read, and why a later read failed. A read under way does not count."""
        if self._last is None or not self._last.read.done():
            return self._before
        return self._before.after(self._last.read.result(), self._last.at)

    def read(self, start: Callable[[], Read], now: datetime, *, watched: bool) -> list[Read]:
        """Begin a read with `start` if one is due. `watched` says that an operator is looking.

        Return the new read, or nothing. It is a list, because the caller adds it to the reads that its refresh awaits.
        """
        if self._last is not None:
            # `now` is the wall time. Without `abs`, a clock that is set back would delay the next read by as much.
            since_last = abs(now - self._last.at)
            if not self._last.read.done() or since_last < self._interval(now, watched=watched):
                return []

        self._before = self.reads
        self._last = _Begun(now, start())
        return [self._last.read]

    def _interval(self, now: datetime, *, watched: bool) -> timedelta:
        """Return the interval between reads, which is shorter while `status` has a reason to warn."""
        certificates = self.reads.judged(now)
        # `due` lists the certificates that need renewing. `are_known` is False if the last read has failed, or if a
        # record is unreadable.
        if certificates.due or not certificates.are_known:
            return WARNING_WATCHED_EVERY if watched else WARNING_EVERY
        return WATCHED_EVERY if watched else EVERY
