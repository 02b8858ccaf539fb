"""Logs decisions and task results. Repetitions go to level debug, so a long incident adds no lines."""

from __future__ import annotations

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
from agent.telemetry.outages import STARTUP, Outages, log, outage_kind
from agent.telemetry.repeats import Repeats
from agent.telemetry.silences import Silences

SHORT_GAP = timedelta(minutes=1)
"""Longer than the pause between two rounds, or between two starts of an etcd that keeps exiting."""
LONG_GAP = timedelta(minutes=15)
"""Longer than the pause between two reads of the bucket, or between two attempts at a failed task."""
MAX_IDENTICAL_ACTIONS = 3
"""How many times an identical action is logged while it repeats."""
STARTUP_WAITS = (actions.Wait(Blocker.STARTUP), actions.Wait(Blocker.SYNC), actions.Wait(Blocker.BACKOFF))
"""Waits that every start has. Like etcd's refusals during a join, they are logged only if they outlast STARTUP."""


class Decisions:
    """The decision log. A wait is logged once until `all is well`, which a flapping wait or a silent member delays."""

    def __init__(self, outages: Outages) -> None:
        self._outages = outages
        self._repeats = Repeats()
        self._silences = Silences(outages)
        self._waits: dict[tuple[str, str], bool] = {}  # logged since `all is well`, and whether each flaps
        self._well = False  # whether `all is well` is the last state that was logged
        self._flaps_until: datetime | None = None
        self._failing_tasks: dict[type, Task] = {}
        self._last: tuple[str, object] | None = None

    def log_round(self, round_: Round) -> None:
        """Log one round's decision, after any change in which members are silent."""
        self._silences.log_changes(round_)
        decision = round_.decision
        result = round_.result
        now = round_.observation.now
        action = decision.action
        more = {}
        match action:
            case actions.NoAction():
                level = logging.INFO
                message = "all is well"
                is_new = self._is_well_again(round_)
            case actions.Wait(blocker=blocker):
                level = logging.INFO
                message = "waiting"
                is_new = self._begins(decision, blocker, now, SHORT_GAP)
            case actions.AlertOperator(reason=why):
                level = logging.ERROR
                message = "a human is needed"
                is_new = self._begins(decision, why, now, LONG_GAP)
            case _:
                level = logging.INFO if result.outcome is actions.Outcome.DONE else logging.WARNING
                message = "acted"
                is_new = self._is_new_action(decision, result, now)
                more = {"outcome": result.outcome, "detail": result.detail}
        if is_new or more or self._last != (decision.rule, action):
            log.log(level if is_new else logging.DEBUG, message, extra=_facts_of(decision, **more))

        self._last = (decision.rule, action)

    def task_ended(self, work: TaskEnded) -> None:
        """Log every success, and the first of a series of failures."""
        task = type(work.task)
        outcome = descriptions.outcome(work)
        level = logging.INFO
        if work.trouble is None:
            self._failing_tasks.pop(task, None)
        else:
            self._failing_tasks[task] = work.task
            is_new = self._repeats.is_first((task, outcome, outage_kind(work.trouble.why)), work.at, LONG_GAP)
            level = logging.WARNING if is_new else logging.DEBUG
        seconds = (work.at - work.since).total_seconds()
        log.log(
            level,
            "task ended",
            extra=facts(task=external_name(task), outcome=outcome, seconds=seconds, **_result(work)),
        )

    def _is_well_again(self, round_: Round) -> bool:
        flaps = self._flaps_until is not None and round_.observation.now < self._flaps_until
        if self._well or flaps or self._silences.ongoing(round_):
            return False
        self._well, self._waits = True, {}
        return True

    def _begins(self, decision: actions.Decision, what: str, now: datetime, gap: timedelta) -> bool:
        """Record a wait or an operator alert, and return whether it needs a log line."""
        key = (decision.rule, Blocker.QUORUM if what is Blocker.STARTUP else what)  # these two alternate
        if decision.action in STARTUP_WAITS and self._repeats.lasted(decision.action, now, STARTUP) < STARTUP:
            return False
        is_new = key not in self._waits
        recurs = not self._repeats.is_first(key, now, gap)
        if self._waits.setdefault(key, recurs):
            self._flaps_until = max(now + gap, self._flaps_until or now)
        self._well = False
        return is_new

    def _is_new_action(self, decision: actions.Decision, result: actions.Result, now: datetime) -> bool:
        """Record an action with its outcome, and return whether it needs a log line above level debug."""
        action = decision.action
        outcome = result.outcome
        kind = (type(action), getattr(action, "member", None), outcome)
        if isinstance(action, actions.AddLearner | actions.PromoteMember) and outcome is actions.Outcome.REFUSED:
            return self._repeats.lasted(kind, now, SHORT_GAP) >= STARTUP and self._repeats.is_first(
                kind, now, SHORT_GAP
            )
        if isinstance(action, actions.FileReport) and outcome is actions.Outcome.MAYBE and self._outages.is_out("s3"):
            return False
        if outcome is not actions.Outcome.DONE or isinstance(action, actions.HeartbeatHook):
            return self._repeats.is_first(kind, now, LONG_GAP)
        if isinstance(action, actions.FileReport):
            return self._repeats.is_first((kind, action.generation, action.report.data), now, LONG_GAP)
        if isinstance(action, actions.StampIdentity) and decision.rule == "join":
            return False  # bookkeeping around AddLearner, which is logged itself
        if isinstance(action, actions.BeginTask):
            return action.task not in self._failing_tasks.values()

        return self._repeats.is_first(repr(action), now, SHORT_GAP, times=MAX_IDENTICAL_ACTIONS)


def _facts_of(decision: actions.Decision, **more: object) -> dict[str, Any]:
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
