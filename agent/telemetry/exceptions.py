"""Counts unexpected exceptions. Logs each distinct exception, and each client or library warning, once an hour."""

import logging
import threading
import traceback
from collections.abc import Callable, Hashable
from contextlib import suppress

from agent.model.containment import Where
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

AGAIN_AFTER_SECONDS = 3600.0
ENTRY = "docs/operate.md#etcdagentexceptions"  # the runbook's entry for an unexpected exception

_LOG_EACH_CALL = ("agent.bucket.", "agent.host.", "agent.tasks.dispatch")
"""The loggers of the code that keeps no state between its calls, and so repeats a warning with each call."""


def log_exception(where: Where, error: BaseException | None) -> None:
    """Log an unexpected exception. `where` names the step that caught it, and becomes the label of its count.

    The daemon passes this function as `on_exception` to the code that catches such exceptions.
    """
    log.error("unexpected exception", exc_info=error, extra=facts(where=where, runbook=ENTRY))


class RepeatFilter(logging.Filter):
    """A log filter that counts the agent's unexpected exceptions, and drops repetitions from the log.

    Any error that the agent logs with a traceback is counted, so other code only needs `log.exception`.

    Two kinds of log record pass only once in `AGAIN_AFTER_SECONDS`:

    - Those exceptions. Two are equal if their type and stack are equal, because the text may differ each time.
    - Warnings and errors of libraries, and of the agent's modules in `_LOG_EACH_CALL`. Two are equal if the same line
      of code has logged them.
    """

    def __init__(self, count: Callable[[Where], None], elapsed: Callable[[], float]) -> None:
        """`count` increments the metric of exceptions. `elapsed` is a monotonic clock, in seconds."""
        super().__init__("agent")
        self._count = count
        self._elapsed = elapsed
        self._logged_at: dict[Hashable, float] = {}
        self._lock = threading.Lock()

    def install(self) -> None:
        """Attach the filter to all root handlers, and log uncaught exceptions of threads."""
        for handler in logging.getLogger().handlers:
            handler.addFilter(self)
        threading.excepthook = lambda ended: log_exception(Where.OTHER, ended.exc_value)

    def filter(self, record: logging.LogRecord) -> bool:
        """Return whether the record is to be logged.

        This relies on the root logger having one handler, as after `log.set_up`. With a second handler, an exception
        would be counted twice, and that handler would drop it as a repetition.
        """
        from_agent = super().filter(record)  # the base class passes the logger "agent" and those below it

        # Any record but an exception of the agent passes, unless it repeats a warning of a library or a client.
        if not from_agent or not record.exc_info or record.levelno < logging.ERROR:
            per_call = record.levelno >= logging.WARNING and (not from_agent or record.name.startswith(_LOG_EACH_CALL))
            return not per_call or self._is_due((record.pathname, record.lineno))

        # Every exception is counted, even if it is not logged again.
        with suppress(Exception):  # if the logged exception came from the metrics, counting it may raise again
            self._count(getattr(record, "facts", {}).get("where", Where.OTHER))
        kind, _, stack = record.exc_info
        places = tuple((frame.f_code.co_filename, line) for frame, line in traceback.walk_tb(stack))
        return self._is_due((repr(kind), places))

    def _is_due(self, key: Hashable) -> bool:
        """Return whether no equal event was logged within `AGAIN_AFTER_SECONDS`. If so, note this one as logged."""
        with self._lock:
            now = self._elapsed()
            self._logged_at = {event: at for event, at in self._logged_at.items() if now - at < AGAIN_AFTER_SECONDS}
            new = key not in self._logged_at
            self._logged_at.setdefault(key, now)
        return new
