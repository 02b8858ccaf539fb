"""Sends the metric of the CloudWatch alarm once a minute while the cluster needs an operator, on its own thread.

One sender is enough. An agent that has sent the metric says so in its view, and the other agents then send none.
`agent.summary.alarm` decides which problems count, and what this agent sends. That includes a 0 at the agent's start,
which tests the permission and the route. A failure goes into the agent's view, so that `status` names it.
"""

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.daemon.summary.summariser import Summariser
from agent.model.containment import OnException, Where, attempt
from agent.model.faults import try_read
from agent.summary.alarm import DataPoint, alarming, due_data_point
from agent.summary.problems.alarm_metric import fault_of
from agent.summary.values import Summary
from agent.summary.views import Facts, SentMetric
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

START_POLL = timedelta(seconds=1)
WITHOUT_THE_METRIC = "the alarm needs-operator stays silent unless another agent sends it; this agent keeps trying"


def pause_after(now: datetime) -> timedelta:
    """Return the time until the middle of the next minute.

    Each minute needs a data point. One that is sent near the start or end of a minute could count for another minute.
    """
    return timedelta(seconds=90 - now.timestamp() % 60)  # 60 to the next minute, and 30 to its middle


@dataclass(slots=True)
class AlarmSender:
    """The state of the alarm's thread."""

    summariser: Summariser
    send: Callable[[bool], None]  # whether an operator is needed; raises `CallError` unless CloudWatch confirms it
    wall: Callable[[], datetime]
    _sent_for: frozenset[str] = frozenset()  # the labels of the problems, if the last minute's data point was sent
    _is_test_due: bool = True  # this agent has made no call yet, or its last one has failed

    def run(self, stop: threading.Event, on_exception: OnException) -> None:
        while not self._knows_the_tag():
            if stop.wait(START_POLL.total_seconds()):
                return
        attempt(Where.TELEMETRY, self.at_start, on_exception)

        while not stop.wait(pause_after(self.wall()).total_seconds()):
            attempt(Where.TELEMETRY, self.once, on_exception)

    def at_start(self) -> None:
        """Send the 0 if that is due. A 1 waits for the first turn, because a starting agent sees passing problems."""
        summary = self.summariser.summary
        if summary is not None and self._due(summary) is DataPoint.TEST:
            self._try_to_send(DataPoint.TEST)

    def once(self) -> None:
        """Send the data point that is due, if any. A failed call is not repeated before the next minute."""
        # `_sent_for` stays empty if this minute sends no 1. The next one is then logged as a new beginning.
        sent_before, self._sent_for = self._sent_for, frozenset()

        summary = self.summariser.summary
        if summary is None:
            return  # the agent has only just started, and knows no problems yet
        point = self._due(summary)
        if point is None:
            return
        is_sent = self._try_to_send(point)
        if not is_sent or point is DataPoint.TEST:
            return

        # Note in this agent's view who has sent the metric and when, so that the other agents send none.
        self.summariser.learn(Facts(alarm_metric=SentMetric(self.wall(), summary.instance)), self.wall())

        # Log only when the sending begins, or the problems change.
        problems = alarming(summary)
        self._sent_for = frozenset(str(problem.label) for problem in problems)
        if self._sent_for != sent_before:
            log.info("the alarm's metric is sent", extra=facts(because="; ".join(problem.what for problem in problems)))

    def _knows_the_tag(self) -> bool:
        """Return whether the agent has a summary, and knows whether a group asks for the alarm."""
        view = None if self.summariser.summary is None else self.summariser.view()
        return view is not None and view.facts.alarm_tag is not None

    def _due(self, summary: Summary) -> DataPoint | None:
        # In a large fleet, most instances are not listed: they have no row in the summary, and no agent reads their
        # views. They could not tell each other that the metric is sent, so hundreds of them would send it.
        view = self.summariser.view()
        if view is None or not self.summariser.is_listed():
            return None
        return due_data_point(summary, view.facts, self.wall(), is_test_due=self._is_test_due)

    def _try_to_send(self, point: DataPoint) -> bool:
        """Send the data point, note the outcome for `status`, and return whether CloudWatch has confirmed it."""
        failure = try_read(lambda: self.send(point is DataPoint.NEEDS_OPERATOR))

        # A series of failed calls is logged only once.
        if failure is not None and self.summariser.alarm_fault is None:
            why = facts(because=failure.detail, hint=WITHOUT_THE_METRIC)
            log.warning("the alarm's metric cannot be sent", extra=why)

        self.summariser.alarm_fault = None if failure is None else fault_of(failure)
        self._is_test_due = failure is not None
        return failure is None
