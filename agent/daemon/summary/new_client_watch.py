"""Tries a new connection to the local etcd, on a thread of its own. Only the summary learns the result.

An etcd that has run out of file descriptors, for example, accepts no new client. The rounds do not notice that,
because the agent's own connections stay open and go on working.
"""

import threading
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from agent.daemon.summary.summary_watch import SummaryWatch
from agent.host.connection_limits import read_limits
from agent.model.containment import OnException, Where, attempt
from agent.model.etcd.new_client import FailedRequest, Symptom
from agent.model.faults import try_read
from agent.model.known import known_or

INTERVAL_SECONDS = 5
AFTER_FAILURE_SECONDS = 1
"""The interval while requests fail. The summary shows a fault only once every request has failed for some seconds."""


@dataclass(frozen=True, slots=True)
class NewClientWatch:
    """The state of the thread. `request` returns how a request on a new connection has failed, or None."""

    request: Callable[[], Symptom | None]
    watch: SummaryWatch
    now: Callable[[], datetime]

    def run(self, stop: threading.Event, on_exception: OnException) -> None:
        """Make requests until `stop` is set."""
        has_failed = False
        while not stop.wait(AFTER_FAILURE_SECONDS if has_failed else INTERVAL_SECONDS):
            # If `once` raises, `attempt` returns the exception. That is no failure of etcd, so only False counts.
            has_failed = attempt(Where.TELEMETRY, self.once, on_exception) is False

    def once(self) -> bool:
        """Make one request, and tell the summary. Return False if etcd has failed it, and True in all other cases."""
        # This is the ID of the etcd process that the last round has seen. It is None if etcd does not run, or if a
        # request is bound to fail, as on a learner.
        pid = self.watch.summariser.new_clients.pid
        if pid is None:
            return True

        # If this agent cannot even make the request, that says nothing against etcd. So it does not count as a failure.
        symptom = known_or(try_read(self.request), None)

        # After a failure, read the limits that may explain it, such as etcd's limit on open files.
        failed = None if symptom is None else FailedRequest(symptom, read_limits(pid))
        self.watch.note_request(pid, failed, self.now())
        return failed is None
