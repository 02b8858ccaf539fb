"""Sends the metrics of the CloudWatch alarms and dashboard in every minute, on its own thread.

`agent.summary.alarm` and `agent.summary.graphs` decide the values. A failure goes into the agent's view, so that
`status` names it.
"""

import logging
import threading
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.daemon.summary.summariser import Summariser
from agent.model.aws.alarm import Metric
from agent.model.containment import OnException, Where, attempt
from agent.model.etcd.cluster import MemberMetrics, MemberStatus
from agent.model.faults import try_read
from agent.summary.alarm import alarming, is_asked_for, is_current, urgency
from agent.summary.graphs import graphed, mean_sync_time
from agent.summary.problems.alarm_metric import fault_of
from agent.summary.values import Summary
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

WITHOUT_THE_METRIC = "the alarm urgent fires unless another agent sends it; this agent keeps trying"


def pause_after(now: datetime) -> timedelta:
    """Return the time until the middle of the next minute.

    Each minute needs a data point. One that is sent near the start or end of a minute could count for another minute.
    """
    return timedelta(seconds=90 - now.timestamp() % 60)  # 60 to the next minute, and 30 to its middle


@dataclass(slots=True)
class AlarmSender:
    """The state of the alarm's thread."""

    summariser: Summariser
    send: Callable[[Mapping[Metric, float]], None]  # raises `CallError` unless CloudWatch confirms it
    wall: Callable[[], datetime]
    _sent_for: frozenset[str | None] = frozenset()  # the labels of the problems behind the last data point
    _leaders_totals: MemberMetrics | None = None  # at the last turn

    def run(self, stop: threading.Event, on_exception: OnException) -> None:
        while not stop.wait(pause_after(self.wall()).total_seconds()):
            attempt(Where.TELEMETRY, self.once, on_exception)

    def once(self) -> None:
        """Send this minute's data points. A failed call is not repeated before the next minute."""
        earlier_totals, self._leaders_totals = self._leaders_totals, self._totals_if_leading()

        summary, view = self.summariser.summary, self.summariser.view()
        if summary is None or view is None or not is_current(summary, self.wall()):
            return  # a 0 would claim a health that this agent does not know

        # A large fleet has hundreds of instances that are not listed, and each call is billed.
        if not is_asked_for(view.facts) or not self.summariser.is_listed():
            return

        sync_time = mean_sync_time(earlier_totals, self._leaders_totals)
        values = {Metric.NEEDS_OPERATOR: urgency(summary).value, **graphed(summary, sync_time)}
        failure = try_read(lambda: self.send(values))

        # A series of failed calls is logged only once.
        if failure is not None and self.summariser.alarm_fault is None:
            why = facts(because=failure.detail, hint=WITHOUT_THE_METRIC)
            log.warning("the alarm's metric cannot be sent", extra=why)

        self.summariser.alarm_fault = None if failure is None else fault_of(failure)
        if failure is None:
            self._log_changed_problems(summary)

    def _totals_if_leading(self) -> MemberMetrics | None:
        """Return the local member's totals of syncs, as the rounds have last read them. Only a leader's are read."""
        last = self.summariser.last_round()
        if last is None or not isinstance(last.observation.local, MemberStatus):
            return None
        syncs = last.memory.health.syncs.get(last.observation.local.member_id)
        return None if syncs is None else syncs.last

    def _log_changed_problems(self, summary: Summary) -> None:
        problems = alarming(summary)
        labels = frozenset(problem.label for problem in problems)
        if labels and labels != self._sent_for:
            log.info("the alarm's metric is sent", extra=facts(because="; ".join(problem.what for problem in problems)))
        self._sent_for = labels
