"""Serves `/files`, where `upgrade plan` asks each member's agent whether etcd's files still hold data of the v2 API.

A newer etcd refuses to start on such data, so the command must know before an upgrade.

The check takes seconds for each segment of the raft log, which is too long for a request. So a request only starts it,
and the command asks again until the result is there.
"""

import threading
from collections.abc import Callable
from typing import NamedTuple

from agent.model.containment import OnException, Where, attempt
from agent.model.etcd.v2_data import FilesCheck

VALID_SECONDS = 10.0
"""How long a result is served. It bounds the work that requests can cause."""


class _Ended(NamedTuple):
    """A check that has ended."""

    at_seconds: float  # by the clock `elapsed`
    result: FilesCheck | None  # None: the check has raised an exception, or could not be made yet


class FilesChecker:
    """Runs one check at a time, on a thread, and keeps its result for a while."""

    def __init__(
        self, check: Callable[[], FilesCheck | None], elapsed: Callable[[], float], on_exception: OnException
    ) -> None:
        # `check` reads the files, and returns None if it cannot do so yet. `elapsed` is a monotonic clock in seconds.
        self._check = check
        self._elapsed = elapsed
        self._on_exception = on_exception
        self._thread: threading.Thread | None = None
        self._last: _Ended | None = None

    def result(self) -> FilesCheck | None:
        """Return the result of a check that ended within `VALID_SECONDS`. Without one, start a check and return None.

        A check without a result gives None for that time too, so the command just keeps asking. Unreadable files are
        not such a case: they give a result, whose field `trouble` says why.
        """
        last = self._last
        if last is not None and self._elapsed() - last.at_seconds < VALID_SECONDS:
            return last.result

        if self._thread is None or not self._thread.is_alive():
            self._thread = threading.Thread(target=self._run, name="files", daemon=True)
            self._thread.start()
        return None

    def _run(self) -> None:
        result = attempt(Where.TELEMETRY, self._check, self._on_exception)
        self._last = _Ended(self._elapsed(), None if isinstance(result, Exception) else result)
