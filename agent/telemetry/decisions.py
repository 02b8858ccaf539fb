"""Logs decisions and task results. Repetitions go to level debug, so a long incident adds no lines.

An incident reads "waiting" or "a human is needed", then the actions, and at last "all is well".

`Repeats` groups equal events into a series, which ends when the event has not occurred for a given gap. `is_first` says
whether an event begins a series, and `lasted` how old its series is. Both calls also record the event, and so keep its
series going.
"""

import logging
from datetime import datetime, timedelta
from typing import Any

from agent.model.decision import actions
from agent.model.decision.names import external_name
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import Task, TaskEnded
from agent.model.round import Round
from agent.telemetry import descriptions
from agent.telemetry.log import facts
from agent.telemetry.outages import STARTUP, Outages, outage_kind
from agent.telemetry.repeats import Repeats
from agent.telemetry.silences import Silences

log = logging.getLogger(__name__)

# An event that recurs within such a gap is a repetition.
SHORT_GAP = timedelta(minutes=1)
"""Longer than the pause between two rounds, or between two starts of an etcd that keeps exiting."""
LONG_GAP = timedelta(minutes=15)
"""Longer than the pause between two reads of the bucket, or between two attempts at a failed task."""
MAX_IDENTICAL_ACTIONS = 3
"""How many times an identical action is logged while it repeats."""
STARTUP_WAITS = (actions.Wait(Blocker.STARTUP), actions.Wait(Blocker.SYNC), actions.Wait(Blocker.BACKOFF))
"""The waits that every start has. They are logged only if they last for `STARTUP`, the time that a start may take."""


class Decisions:
    """The decision log. Each wait or alert is logged once, and again only after the log has said "all is well".

    A wait *flaps* if it returns soon after "all is well". Each flap would add two lines, so "all is well" is then held
    back until the flapping has stopped. It is also held back while a member is silent.
    """

    def __init__(self, outages: Outages) -> None:
        self._outages = outages
        self._repeats = Repeats()
        self._silences = Silences(outages)
        # The waits and alerts that were logged since "all is well", by rule and cause. The value: whether it flaps.
        self._waits: dict[tuple[str, str], bool] = {}
        self._well = False  # whether "all is well" was logged, and no wait or alert since
        self._flaps_until: datetime | None = None  # no "all is well" before this time
        self._failing_tasks: dict[type, Task] = {}  # the last task of each kind, if it has failed
        self._last: tuple[str, object] | None = None  # the previous round's rule and action

    def log_round(self, round_: Round) -> None:
        """Log one round's decision, after any change in which members are silent."""
        self._silences.log_changes(round_)
        decision = round_.decision
        result = round_.result
        now = round_.observation.now
        action = decision.action

        result_fields = {}
        match action:
            case actions.NoAction():
                level = logging.INFO
                message = "all is well"
                is_new = self._is_well_again(round_)
            case actions.Wait(blocker=blocker):
                level = logging.INFO
                message = "waiting"
                is_new = self._is_new_wait(decision, blocker, now, SHORT_GAP)
            case actions.AlertOperator(reason=why):
                level = logging.ERROR
                message = "a human is needed"
                is_new = self._is_new_wait(decision, why, now, LONG_GAP)
            case _:
                level = logging.INFO if result.outcome is actions.Outcome.DONE else logging.WARNING
                message = "acted"
                is_new = self._is_new_action(decision, result, now)
                result_fields = {"outcome": result.outcome, "detail": result.detail}

        # A new decision is logged at its level. A repetition is logged at level debug, but only if it is an action or
        # differs from the previous round's decision. So a wait that merely goes on gets no line at all.
        has_acted = bool(result_fields)
        if is_new or has_acted or self._last != (decision.rule, action):
            log.log(level if is_new else logging.DEBUG, message, extra=_facts_of(decision, **result_fields))

        self._last = (decision.rule, action)

    def task_ended(self, work: TaskEnded) -> None:
        """Log a task's end. A failure that repeats an earlier one of the same kind of task goes to level debug."""
        task = type(work.task)
        outcome = descriptions.outcome(work)
        level = logging.INFO
        if work.trouble is None:  # the task has succeeded
            self._failing_tasks.pop(task, None)
        else:
            self._failing_tasks[task] = work.task
            is_new = self._repeats.is_first((task.__name__, outcome, outage_kind(work.trouble.why)), work.at, LONG_GAP)
            level = logging.WARNING if is_new else logging.DEBUG

        seconds = (work.at - work.since).total_seconds()
        log.log(
            level,
            "task ended",
            extra=facts(task=external_name(task), outcome=outcome, seconds=seconds, **_result(work)),
        )

    def _is_well_again(self, round_: Round) -> bool:
        """Return whether a round without an action is to be logged as "all is well". If so, forget the logged waits."""
        flaps = self._flaps_until is not None and round_.observation.now < self._flaps_until
        if self._well or flaps or self._silences.ongoing(round_):
            return False
        self._well, self._waits = True, {}
        return True

    def _is_new_wait(self, decision: actions.Decision, what: str, now: datetime, gap: timedelta) -> bool:
        """Record a wait or an operator alert, and return whether it needs a log line above level debug.

        `what` is its cause: the wait's blocker, or the alert's reason. It flaps if it returns within `gap`.
        """
        # The wait for a start and the wait for a quorum alternate during one outage, so they count as one wait.
        key = (decision.rule, Blocker.QUORUM if what is Blocker.STARTUP else what)

        # A wait of an ordinary start is no news while it is short. `STARTUP` is both the series' gap and the threshold.
        if decision.action in STARTUP_WAITS and self._repeats.lasted(decision.action, now, STARTUP) < STARTUP:
            return False

        # A wait flaps if it is new since "all is well", but was last seen less than `gap` ago. That is decided in its
        # first round and then stored, because while the wait goes on, it was always seen just one round ago.
        is_new = key not in self._waits
        was_just_seen = not self._repeats.is_first(key, now, gap)
        if is_new:
            self._waits[key] = was_just_seen
        flaps = self._waits[key]
        if flaps:
            self._flaps_until = max(now + gap, self._flaps_until or now)
        self._well = False
        return is_new

    def _is_new_action(self, decision: actions.Decision, result: actions.Result, now: datetime) -> bool:
        """Record an action with its outcome, and return whether it needs a log line above level debug."""
        action = decision.action
        outcome = result.outcome
        # Actions of one type, on the same member and with the same outcome, count as repetitions of each other.
        kind = (type(action).__name__, getattr(action, "member", None), outcome)

        # etcd often refuses these steps of a join at first. Log that once, and only if it goes on.
        if isinstance(action, actions.AddLearner | actions.PromoteMember) and outcome is actions.Outcome.REFUSED:
            has_lasted = self._repeats.lasted(kind, now, SHORT_GAP) >= STARTUP
            return has_lasted and self._repeats.is_first(kind, now, SHORT_GAP)

        # A report is written to S3. If it gets no reply (`MAYBE`) during a logged outage of S3, that is no news.
        if isinstance(action, actions.FileReport) and outcome is actions.Outcome.MAYBE and self._outages.is_out("s3"):
            return False

        # Retries, heartbeats and renewed reports repeat for as long as an incident lasts. Log the first of each. A
        # report is new again if it is for another generation, or says something else about the disk's data.
        if outcome is not actions.Outcome.DONE or isinstance(action, actions.HeartbeatHook):
            return self._repeats.is_first(kind, now, LONG_GAP)
        if isinstance(action, actions.FileReport):
            return self._repeats.is_first((kind, action.generation, action.report.data), now, LONG_GAP)

        # From here on, the action has succeeded.
        if isinstance(action, actions.StampIdentity) and decision.rule == "join":
            return False  # a join writes the identity file before and after AddLearner, which is logged itself
        if isinstance(action, actions.BeginTask):
            return action.task not in self._failing_tasks.values()  # the retry of a failed task is no news

        # Any other action counts as a repetition only if all its fields are equal.
        return self._repeats.is_first(repr(action), now, SHORT_GAP, times=MAX_IDENTICAL_ACTIONS)


def _facts_of(decision: actions.Decision, **more: object) -> dict[str, Any]:
    """Return a decision's log fields: its rule, reason and action, the action's own fields, and any runbook link."""
    action = {"action": external_name(decision.action), **descriptions.decision(decision)["details"]}
    entry = descriptions.runbook(decision.action)
    if entry is not None:
        more["runbook"] = entry
    return facts(rule=decision.rule, because=decision.because, **action, **more)


def _result(ended: TaskEnded) -> dict[str, object]:
    """Return the log fields for a task's result: its error, or the snapshot that it produced."""
    if ended.trouble is not None:
        return {"why": ended.trouble.why, "detail": ended.trouble.detail}
    return {} if ended.manifest is None else {"snapshot": str(ended.manifest.name)}
