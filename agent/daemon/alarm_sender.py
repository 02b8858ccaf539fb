"""Sends the metric of the CloudWatch alarm once a minute while the cluster needs an operator, on its own thread.

One sender is enough. An agent that has sent the metric says so in its view, and the other agents then send none.
`agent.summary.alarm` decides which problems count, and whether this agent sends.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.daemon.summary.summariser import Summariser
from agent.model.containment import OnException, Where, attempt
from agent.model.faults import CallError
from agent.summary.alarm import alarming, is_metric_due
from agent.summary.views import Facts, SentMetric
from agent.telemetry.log import facts

log = logging.getLogger("agent.daemon")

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
    send: Callable[[], None]  # raises `CallError` if CloudWatch has not confirmed the data point
    wall: Callable[[], datetime]
    _sent_for: frozenset[str] = frozenset()  # the labels of the problems, if the last minute's data point was sent
    _has_warned: bool = False  # a series of failed calls is logged only once

    def run(self, stop: threading.Event, on_exception: OnException) -> None:
        while not stop.wait(pause_after(self.wall()).total_seconds()):
            attempt(Where.TELEMETRY, self.once, on_exception)

    def once(self) -> None:
        """Send the metric if that is due. A failed call is not repeated before the next minute."""
        # `_sent_for` stays empty if this minute sends nothing. The next data point is then logged as a new beginning.
        sent_before, self._sent_for = self._sent_for, frozenset()

        summary = self.summariser.summary
        view = self.summariser.view()
        if summary is None or view is None:
            return  # the agent has only just started, and knows no problems yet

        # In a large fleet, most instances are not listed: they have no row in the summary, and no agent reads their
        # views. They could not tell each other that the metric is sent, so hundreds of them would send it.
        if not self.summariser.is_listed():
            return
        if not is_metric_due(summary, view.facts, self.wall()):
            return
        if not self._try_to_send():
            return

        # Note in this agent's view who has sent the metric and when, so that the other agents send none.
        self.summariser.learn(Facts(alarm_metric=SentMetric(self.wall(), summary.instance)), self.wall())

        # Log only when the sending begins, or the problems change.
        problems = alarming(summary)
        self._sent_for = frozenset(str(problem.label) for problem in problems)
        if self._sent_for != sent_before:
            log.info("the alarm's metric is sent", extra=facts(because="; ".join(problem.what for problem in problems)))

    def _try_to_send(self) -> bool:
        try:
            self.send()
        except CallError as trouble:
            if not self._has_warned:
                why = facts(because=str(trouble), hint=WITHOUT_THE_METRIC)
                log.warning("the alarm's metric cannot be sent", extra=why)
            self._has_warned = True
            return False
        self._has_warned = False
        return True
