"""Logs decisions and the ends of tasks. What repeats goes to level debug: a long trouble adds no lines."""

from __future__ import annotations

import logging
from datetime import datetime, timedelta
from typing import Any

from agent.model.actions import (
    AddLearner,
    AlertOperator,
    BeginTask,
    Blocker,
    Decision,
    FileReport,
    HeartbeatHook,
    NoAction,
    Outcome,
    PromoteMember,
    Result,
    StampIdentity,
    Wait,
)
from agent.model.names import external_name
from agent.model.round import Round
from agent.model.work import Ended, Task
from agent.telemetry import describe
from agent.telemetry.log import facts
from agent.telemetry.outages import STARTUP, Outages, kind_of, log
from agent.telemetry.repeats import Repeats

SHORT_GAP = timedelta(minutes=1)
"""Longer than the pause between two rounds, or two starts of an etcd that keeps ending."""
LONG_GAP = timedelta(minutes=15)
"""Longer than the pause between two reads of the bucket, or two tries of a failed task."""
SAME_EFFECTS = 3
"""How often the very same effect is logged while it is repeated."""
STEPS_OF_A_START = (Wait(Blocker.STARTUP), Wait(Blocker.SYNC), Wait(Blocker.BACKOFF))
"""Every start has these, and a join has refusals by etcd: they are logged if they outlast STARTUP."""


class Decisions:
    """Each wait is logged once between two lines `all is well`. After a wait that flaps, that line is delayed."""

    def __init__(self, outages: Outages) -> None:
        self._outages, self._repeats = outages, Repeats()
        self._waits: dict[tuple[str, str], bool] = {}  # logged since `all is well`, and whether each flaps
        self._well = False  # the log's last word on the state
        self._flaps_until: datetime | None = None
        self._failing_tasks: dict[type, Task] = {}
        self._last: tuple[str, object] | None = None

    def tell(self, played: Round) -> None:
        """Log one round's decision."""
        decision, result, now = played.decision, played.result, played.observation.now
        action, more = decision.action, {}
        match action:
            case NoAction():
                level, message, news = logging.INFO, "all is well", self._is_well_again(now)
            case Wait(blocker=blocker):
                level, message, news = logging.INFO, "waiting", self._begins(decision, blocker, now, SHORT_GAP)
            case AlertOperator(reason=why):
                level, message, news = logging.ERROR, "a human is needed", self._begins(decision, why, now, LONG_GAP)
            case _:
                level = logging.INFO if result.outcome is Outcome.DONE else logging.WARNING
                message, news = "acted", self._is_new_action(decision, result, now)
                more = {"outcome": result.outcome, "detail": result.detail}
        if news or more or self._last != (decision.rule, action):
            log.log(level if news else logging.DEBUG, message, extra=_facts_of(decision, **more))
        self._last = (decision.rule, action)

    def task_ended(self, work: Ended) -> None:
        """Log every success, and the first of a series of failures."""
        task, outcome, level = type(work.task), describe.outcome(work), logging.INFO
        if work.trouble is None:
            self._failing_tasks.pop(task, None)
        else:
            self._failing_tasks[task] = work.task
            news = self._repeats.is_news((task, outcome, kind_of(work.trouble.why)), work.at, LONG_GAP)
            level = logging.WARNING if news else logging.DEBUG
        seconds = (work.at - work.since).total_seconds()
        log.log(
            level, "task ended", extra=facts(task=external_name(task), outcome=outcome, seconds=seconds, **_made(work))
        )

    def _is_well_again(self, now: datetime) -> bool:
        if self._well or (self._flaps_until is not None and now < self._flaps_until):
            return False
        self._well, self._waits = True, {}
        return True

    def _begins(self, decision: Decision, what: str, now: datetime, gap: timedelta) -> bool:
        key = (decision.rule, Blocker.QUORUM if what is Blocker.STARTUP else what)  # these two alternate
        if decision.action in STEPS_OF_A_START and self._repeats.lasted(decision.action, now, STARTUP) < STARTUP:
            return False
        news, returns = key not in self._waits, not self._repeats.is_news(key, now, gap)
        if self._waits.setdefault(key, returns):
            self._flaps_until = max(now + gap, self._flaps_until or now)
        self._well = False
        return news

    def _is_new_action(self, decision: Decision, result: Result, now: datetime) -> bool:
        action, outcome = decision.action, result.outcome
        kind = (type(action), getattr(action, "member", None), outcome)
        if isinstance(action, AddLearner | PromoteMember) and outcome is Outcome.REFUSED:
            return self._repeats.lasted(kind, now, SHORT_GAP) >= STARTUP and self._repeats.is_news(kind, now, SHORT_GAP)
        if isinstance(action, FileReport) and outcome is Outcome.MAYBE and self._outages.is_out("s3"):
            return False
        if outcome is not Outcome.DONE or isinstance(action, HeartbeatHook):
            return self._repeats.is_news(kind, now, LONG_GAP)
        if isinstance(action, FileReport):
            return self._repeats.is_news((kind, action.generation, action.report.data), now, LONG_GAP)
        if isinstance(action, StampIdentity) and decision.rule == "join":
            return False  # bookkeeping before and after AddLearner, which is logged
        if isinstance(action, BeginTask):
            return action.task not in self._failing_tasks.values()
        return self._repeats.is_news(repr(action), now, SHORT_GAP, times=SAME_EFFECTS)


def _facts_of(decision: Decision, **more: object) -> dict[str, Any]:
    action = {"action": external_name(decision.action), **describe.decision(decision)["details"]}
    entry = describe.runbook(decision.action)
    if entry is not None:
        more["runbook"] = entry
    return facts(rule=decision.rule, because=decision.because, **action, **more)


def _made(ended: Ended) -> dict[str, object]:
    """What a task made, or what kept it from that."""
    if ended.trouble is not None:
        return {"why": ended.trouble.why, "detail": ended.trouble.detail}
    return {} if ended.manifest is None else {"snapshot": str(ended.manifest.name)}
