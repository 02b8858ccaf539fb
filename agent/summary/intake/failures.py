"""Finds the step of a repair at which an agent keeps failing. One failure is none: the agent tries again."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.model.decision import actions
from agent.model.decision.actions import AddLearner, Outcome, PromoteMember
from agent.model.decision.tasks import FetchSource, ReplayArchive, RescueLog, RestoreSource, TaskEnded
from agent.model.round import Round
from agent.summary.views import Failure

LASTING = timedelta(seconds=30)
"""The first and the last failure of a series are at least this far apart."""

LONGEST_GAP = timedelta(seconds=90)
"""A series ends if the agent has not tried for this long."""

NO_REPAIR = (
    *(actions.BeginTask, actions.HeartbeatHook, actions.ProtectFromScaleIn, actions.WriteLocation),
    *(actions.PublishRecords, actions.RegisterTarget, actions.DeregisterTarget),
    *(actions.ExpireSnapshots, actions.ExpireCopies),
)
"""The cluster becomes whole although these fail. A task counts by its result."""


@dataclass(frozen=True, slots=True)
class _Series:
    first_at: datetime
    last_at: datetime
    failure: Failure


@dataclass(frozen=True, slots=True)
class Failures:
    """The series of failures that have not ended, by the class of the action or task."""

    series: Mapping[type, _Series] = field(default_factory=dict)

    def after(self, round_: Round) -> Failures:
        series = dict(self.series)
        for kind, at, failure in _attempts(round_):
            before = series.pop(kind, None)
            if failure is not None:
                series[kind] = _Series(at if before is None else before.first_at, at, failure)
        now = round_.observation.now
        return Failures({kind: each for kind, each in series.items() if now - each.last_at <= LONGEST_GAP})

    @property
    def lasting(self) -> Failure | None:
        return next((each.failure for each in self.series.values() if each.last_at - each.first_at >= LASTING), None)


def _attempts(round_: Round) -> Iterator[tuple[type, datetime, Failure | None]]:
    """Yield the round's action and the last task, if a repair needs them. Without a failure, one has succeeded."""
    observed = round_.observation
    action = round_.decision.action
    result = round_.result
    if isinstance(observed.work, TaskEnded) and isinstance(
        observed.work.task, RescueLog | ReplayArchive | FetchSource | RestoreSource
    ):
        trouble = None if observed.work.final else observed.work.trouble
        failure = (
            None if trouble is None else Failure(trouble.detail or str(trouble), "it prepares data for a recovery")
        )
        yield type(observed.work.task), observed.work.at, failure
    if isinstance(action, NO_REPAIR):
        return

    is_expected = isinstance(action, AddLearner | PromoteMember) and bool(round_.memory.cluster.silent_since)
    has_failed = result.outcome in (Outcome.REFUSED, Outcome.MAYBE) and not is_expected
    yield type(action), observed.now, Failure(result.detail, round_.decision.because) if has_failed else None
