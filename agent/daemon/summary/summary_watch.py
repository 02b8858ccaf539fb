"""The thread that refreshes the summary: periodically, after a round that shows news, and when an operator looks.

`Summariser` makes each summary, and this file decides when. Other threads call `request`, `note` and `note_request`,
which wake the thread and never wait for a refresh.
"""

import logging
import threading
from collections.abc import Callable
from concurrent.futures import Future, InvalidStateError
from contextlib import suppress
from datetime import datetime
from functools import partial
from pathlib import Path

from agent.daemon.summary.clients import SummaryClients
from agent.daemon.summary.summariser import Summariser
from agent.decide.recovery.loss import Lost, NotProven
from agent.host import history_file
from agent.model.containment import OnException, Where, attempt
from agent.model.etcd.new_client import FailedRequest
from agent.model.round import Round
from agent.summary.values import Health, Summary
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

# The time between refreshes while no operator is looking.
INTERVAL_SECONDS = 10.0
HEALTHY_INTERVAL_SECONDS = 30.0
"""For a healthy cluster. A refresh costs as much CPU as several rounds, and a round notices most trouble sooner."""
UNLISTED_INTERVAL_SECONDS = 60.0
"""For an *unlisted* instance: one that has no row in the other agents' summaries, because their table is full.

A large fleet has hundreds of such instances, and their refreshes would keep the members busy.
"""

PAUSE_SECONDS = 0.5
"""The shortest time between refreshes, however many operators ask for one."""
LONGEST_WAIT_SECONDS = 4.0
"""An operator who has waited this long for a refresh gets the previous summary."""


class SummaryWatch:
    """Refreshes the summary, passes it to `publish`, and keeps the history file in `data_root` current."""

    def __init__(
        self,
        summariser: Summariser,
        data_root: Path,
        publish: Callable[[Summary | None], None],
        on_exception: OnException,
    ) -> None:
        self.summariser = summariser
        self._data_root = data_root
        self._publish = publish
        self._on_exception = on_exception

        self._due = threading.Event()  # wakes the thread for a refresh
        self._stopped = threading.Event()
        self._lock = threading.Lock()  # for `_requested`
        self._requested: Future[None] | None = None  # all operators who wait for the next refresh share it
        self._stored = summariser.history  # the history that the file has

    def request(self) -> Future[None] | None:
        """Ask for a refresh on behalf of an operator, and return a future that is done after it.

        Return None if the first round has not ended, because there is nothing to wait for yet.
        """
        if self.summariser.view() is None:
            return None

        with self._lock:
            if self._requested is None:
                self._requested = Future()
                # A refresh may hang. The timer then ends the wait, and the operator gets the previous summary.
                timer = threading.Timer(LONGEST_WAIT_SECONDS, _finish, (self._requested,))
                timer.daemon = True
                timer.start()
                self._requested.add_done_callback(lambda _: timer.cancel())
            self._due.set()
            return self._requested

    def note(self, round_: Round, proof: Lost | NotProven | None) -> None:
        """Take in a round, and refresh at once if it shows news. An unlisted instance waits for its interval.

        `proof` is the state of the proof of loss, if there is no quorum.
        """
        if self.summariser.note(round_, proof) and self.summariser.is_listed():
            self._due.set()

    def note_request(self, pid: int, failed: FailedRequest | None, now: datetime) -> None:
        """Take in a test request of `new_client_watch`, and refresh at once if it begins or ends a fault."""
        if self.summariser.note_request(pid, failed, now):
            self._due.set()

    def stop(self) -> None:
        """End `run`, also if it waits for the next refresh."""
        self._stopped.set()
        self._due.set()

    def run(self, clients: SummaryClients) -> None:
        """Refresh whenever that is due, until `stop` is called."""
        while not self._stopped.is_set():
            self._due.wait(self._interval_seconds())

            # Take the request before the refresh begins. A request that arrives during it needs the next one.
            with self._lock:
                self._due.clear()
                requested, self._requested = self._requested, None

            # `attempt` passes an exception to `on_exception`, so a failed refresh does not end this thread.
            if not self._stopped.is_set():
                attempt(
                    Where.TELEMETRY, partial(self._refresh, clients, watched=requested is not None), self._on_exception
                )
            if requested is not None:
                _finish(requested)

            # The operators were released first, so that they do not wait for the disk.
            attempt(Where.TELEMETRY, self._store_history, self._on_exception)
            self._stopped.wait(PAUSE_SECONDS)

    def _interval_seconds(self) -> float:
        summary = self.summariser.summary
        if not self.summariser.is_listed():
            return UNLISTED_INTERVAL_SECONDS
        return HEALTHY_INTERVAL_SECONDS if summary and summary.health is Health.HEALTHY else INTERVAL_SECONDS

    def _refresh(self, clients: SummaryClients, *, watched: bool) -> None:
        """Make a summary and publish it. If that fails, publish None: the previous one would pass for current."""
        summary = None
        try:
            summary = self.summariser.refresh(clients, watched=watched)
        finally:
            self._publish(summary)

    def _store_history(self) -> None:
        """Write the history file if the history has changed. After a failure, the next call tries again."""
        history = self.summariser.history
        if history == self._stored:
            return
        try:
            history_file.write(self._data_root, history)
        except OSError as error:  # the rules alert on a full or failing disk
            log.debug("the history is not stored", extra=facts(because=str(error)))
        else:
            self._stored = history


def _finish(future: Future[None]) -> None:
    with suppress(InvalidStateError):  # the timer and the refresh both finish it
        future.set_result(None)
