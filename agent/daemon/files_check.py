"""Checks the local etcd's files for `upgrade plan`, which asks each member's agent at `/files`."""

from __future__ import annotations

import threading
from collections.abc import Callable

from agent.model.containment import OnException, Where, attempt
from agent.model.etcd.v2_data import FilesCheck

VALID_SECONDS = 10.0
"""How long a result is served. It bounds the work that requests can cause."""


class FilesChecker:
    """Runs one check at a time, on a thread: it takes seconds for each segment of the raft log."""

    def __init__(
        self, check: Callable[[], FilesCheck | None], elapsed: Callable[[], float], on_exception: OnException
    ) -> None:
        self._check = check
        self._elapsed = elapsed
        self._on_exception = on_exception
        self._thread: threading.Thread | None = None
        self._last: tuple[float, FilesCheck | None] | None = None

    def result(self) -> FilesCheck | None:
        """Return a recent result. Otherwise begin a check, and return None: the client asks again."""
        last = self._last
        if last is not None and self._elapsed() - last[0] < VALID_SECONDS:
            return last[1]
        if self._thread is None or not self._thread.is_alive():
            self._thread = threading.Thread(target=self._run, name="files", daemon=True)
            self._thread.start()
        return None

    def _run(self) -> None:
        found = attempt(Where.TELEMETRY, self._check, self._on_exception)
        self._last = (self._elapsed(), None if isinstance(found, Exception) else found)
