"""Finds the step of a repair at which an agent keeps failing, so that `status` stops advising to wait for it.

A *repair* is whatever gives the cluster its quorum or a missing member back. A *step* of it is one class of action or
task, such as `AddLearner`. A single failure does not count, because the agent tries again. Only a series of failures
of the same step does.

`Failures.after` takes in each round, and `Failures.lasting` goes into the agent's view. A failure here may have any
reason. `causes.py` finds the faults that are known to need an operator.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.decision import actions
from agent.model.decision.actions import AddLearner, Outcome, PromoteMember
from agent.model.decision.tasks import FetchSource, ReplayArchive, RescueLog, RestoreSource, TaskEnded
from agent.model.round import Round
from agent.summary.views import Failure

LASTING = timedelta(seconds=30)
"""A series counts once its first and its last failure are this far apart."""

LONGEST_GAP = timedelta(seconds=90)
"""A series ends if the agent has not tried for this long."""

REVIVING = (actions.ClaimRevival, actions.BootInstance, actions.NoteRevival, actions.HeartbeatHookOf)
"""The steps of a start or reboot of another instance. If one fails, an operator's start or a recovery still helps."""

NO_REPAIR = (
    *REVIVING,
    actions.BeginTask,  # `_attempts` judges a task by its result instead
    actions.HeartbeatHook,
    actions.ProtectFromScaleIn,
    actions.WriteLocation,
    actions.PublishRecords,
    actions.RegisterTarget,
    actions.DeregisterTarget,
    actions.ExpireSnapshots,
    actions.ExpireCopies,
)
"""The actions that are no step of a repair: the cluster gets all its members even if these fail."""


@dataclass(frozen=True, slots=True)
class _Series:
    """The failures of one step, without a success in between. `failure` is the latest."""

    first_at: datetime
    last_at: datetime
    failure: Failure


@dataclass(frozen=True, slots=True)
class Failures:
    """The series of failures that have not ended, by the class of the action or task."""

    series: Mapping[type, _Series] = frozendict()

    def after(self, round_: Round) -> Failures:
        """Return the series after this round. A success ends the series of its step."""
        series = dict(self.series)
        # Each failure extends the series of its step, and keeps the time at which that series began.
        for kind, at, failure in _attempts(round_):
            before = series.pop(kind, None)
            if failure is not None:
                series[kind] = _Series(at if before is None else before.first_at, at, failure)

        now = round_.observation.now
        return Failures({kind: failed for kind, failed in series.items() if now - failed.last_at <= LONGEST_GAP})

    @property
    def lasting(self) -> Failure | None:
        """The latest failure of a series that has gone on for `LASTING`, or None. Only one series is reported."""
        lasting = (series for series in self.series.values() if series.last_at - series.first_at >= LASTING)
        return next((series.failure for series in lasting), None)


def _attempts(round_: Round) -> Iterator[tuple[type, datetime, Failure | None]]:
    """Yield the last task and the round's action, if they are steps of a repair.

    Each comes as its class, its time, and its failure. None in place of the failure ends the series of that step.
    """
    observed = round_.observation
    action = round_.decision.action
    result = round_.result

    # 1. The last task, if it prepares a recovery's source. It stays in the observation after it has ended, and is
    # yielded again in each round. Its time stays the same, so that does not lengthen the series.
    work = observed.work
    if isinstance(work, TaskEnded) and isinstance(work.task, RescueLog | ReplayArchive | FetchSource | RestoreSource):
        # A final failure proves the data unusable. The task is then not tried again, so it does not keep failing.
        trouble = None if work.final else work.trouble
        failure = None
        if trouble is not None:
            failure = Failure(error=trouble.detail or str(trouble), because="it prepares data for a recovery")
        yield type(work.task), work.at, failure

    # 2. This round's action. It has failed if it was refused, or got no answer (`MAYBE`).
    if isinstance(action, NO_REPAIR):
        return

    # While a member is silent, etcd may refuse to add or promote a learner. That is no fault of this step.
    is_expected = isinstance(action, AddLearner | PromoteMember) and bool(round_.memory.cluster.silent_since)
    has_failed = result.outcome in (Outcome.REFUSED, Outcome.MAYBE) and not is_expected
    yield type(action), observed.now, Failure(result.detail, round_.decision.because) if has_failed else None
