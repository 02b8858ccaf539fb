"""Counts every unexpected exception of the process, and logs each distinct one, and each warning of a client or
library, once an hour."""

from __future__ import annotations

import logging
import threading
import traceback
from collections.abc import Callable, Hashable
from contextlib import suppress

from agent.model.containment import Where
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

AGAIN_AFTER_SECONDS = 3600.0
ENTRY = "docs/operate.md#etcdagentexceptions"


def log_exception(where: Where, error: BaseException | None) -> None:
    """The daemon's `OnException`."""
    log.error("unexpected exception", exc_info=error, extra=facts(where=where, runbook=ENTRY))


class RepeatFilter(logging.Filter):
    """Sees every record of the agent's that has a traceback, so `log.exception` is all that other code needs.

    Two exceptions are the same if their type and their stack are: the text may differ each time. Warnings from
    `agent.clients` and libraries come once for each failed call; two are the same if one line of code logged them.
    """

    def __init__(self, count: Callable[[Where], None], elapsed: Callable[[], float]) -> None:
        super().__init__("agent")
        self._count, self._elapsed = count, elapsed
        self._logged_at: dict[Hashable, float] = {}
        self._lock = threading.Lock()

    def install(self) -> None:
        """Filter the process's log, and send the exceptions that end a thread through it."""
        for handler in logging.getLogger().handlers:
            handler.addFilter(self)
        threading.excepthook = lambda ended: log_exception(Where.OTHER, ended.exc_value)

    def filter(self, record: logging.LogRecord) -> bool:
        ours = super().filter(record)
        if not ours or not record.exc_info or record.levelno < logging.ERROR:
            of_a_call = record.levelno >= logging.WARNING and (not ours or record.name.startswith("agent.world."))
            return not of_a_call or self._is_due((record.pathname, record.lineno))
        with suppress(Exception):  # the metrics may be what is broken
            self._count(getattr(record, "facts", {}).get("where", Where.OTHER))
        kind, _, stack = record.exc_info
        return self._is_due((kind, *((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(stack))))

    def _is_due(self, key: Hashable) -> bool:
        with self._lock:
            now = self._elapsed()
            self._logged_at = {each: at for each, at in self._logged_at.items() if now - at < AGAIN_AFTER_SECONDS}
            new = key not in self._logged_at
            self._logged_at.setdefault(key, now)
        return new
