"""Builds a `Memory` from flat keywords, so that a test names only what matters to it."""

from collections.abc import Callable
from dataclasses import fields, replace
from datetime import UTC, datetime
from typing import Any

from agent.model.bucket.generation import FIRST_GENERATION, Report, ReportedData
from agent.model.decision import actions
from agent.model.decision.actions import Action, Outcome
from agent.model.ids import GenerationNumber, InstanceId, MemberId, PeerUrl
from agent.model.memory import Memory
from agent.model.memory.attempts import Attempt, Attempts
from agent.model.memory.recovery import ProvenLoss

EMPTY = Memory()
FIELDS = {
    keyword: (part.name, each.name)
    for part in fields(Memory)
    for each in fields(getattr(EMPTY, part.name))
    for keyword in (each.name, f"{part.name}_{each.name}")
} | {"snapshots": ("snapshots", "listed")}
"""Each field of each part, as `field` and as `part_field`. `snapshots` is named as in the Observation."""

SOME_TIME = datetime(2000, 1, 1, tzinfo=UTC)
URL = PeerUrl("http://192.0.2.1:2380")
FILE_REPORT = actions.FileReport(FIRST_GENERATION, Report(InstanceId("i-other"), URL, "boot", ReportedData.NONE))
START_ETCD = actions.StartEtcd(actions.Launch(InstanceId("i-other"), URL, "existing", "token", ()))

TIMES: dict[str, tuple[Action, Outcome]] = {
    "heartbeat_at": (actions.HeartbeatHook(), Outcome.DONE),
    "heartbeat_refused_at": (actions.HeartbeatHook(), Outcome.REFUSED),
    "heartbeat_tried_at": (actions.HeartbeatHook(), Outcome.MAYBE),
    "handed_over_at": (actions.MoveLeader(MemberId(1)), Outcome.DONE),
    "promotion_refused_at": (actions.PromoteMember(MemberId(1)), Outcome.REFUSED),
    "protection_tried_at": (actions.ProtectFromScaleIn(True), Outcome.MAYBE),
    "publishing_refused_at": (actions.PublishRecords(frozenset()), Outcome.REFUSED),
    "replacement_asked_at": (actions.AskToBeReplaced(), Outcome.DONE),
    "issuing_failed_at": (actions.CreateAuthority(), Outcome.MAYBE),
}
"""Keywords that set the time of an attempt. None removes the attempt."""

OTHERS: dict[str, Callable[[Any], list[Attempt]]] = {
    "completed": lambda at: [Attempt(actions.CompleteHook(hook), Outcome.DONE, at[hook]) for hook in at],
    "registering_tried_at": lambda at: [Attempt(action, Outcome.DONE, at[action]) for action in at],
    "compacted": lambda to: [] if to is None else [Attempt(actions.Compact(to), Outcome.DONE, SOME_TIME)],
    "etcd_refused": lambda refused: [Attempt(START_ETCD, Outcome.REFUSED if refused else Outcome.DONE, SOME_TIME)],
    "report_failed": lambda failed: [Attempt(FILE_REPORT if failed else actions.NoAction(), Outcome.MAYBE, SOME_TIME)],
}
"""Keywords that add attempts."""


def memory_with(memory: Memory = EMPTY, /, **changes: Any) -> Memory:
    """Return the memory with these changes. `reported` and `reported_at` set the last report that was filed."""
    attempts = memory.attempts
    if "reported" in changes or "reported_at" in changes:
        report = changes.pop("reported", attempts.filed_report or FILE_REPORT.report)
        at = changes.pop("reported_at", attempts.last_at(actions.FileReport, Outcome.DONE) or SOME_TIME)
        attempts = _with(attempts, replace(FILE_REPORT, report=report), Outcome.DONE, report and at)
    for keyword, value in sorted(changes.items(), key=lambda change: change[0] == "report_failed"):  # it comes last
        if keyword in TIMES:
            attempts = _with(attempts, *TIMES[keyword], value)
        elif keyword in OTHERS:
            for attempt in OTHERS[keyword](value):
                attempts = attempts.after(attempt)
        else:
            part, name = FIELDS[keyword]
            memory = replace(memory, **{part: replace(getattr(memory, part), **{name: value})})
    return memory if "attempts_entries" in changes else replace(memory, attempts=attempts)


def proven_loss(at: datetime, generation: int = 1) -> ProvenLoss:
    """Return a loss that one round has proven."""
    return ProvenLoss(GenerationNumber(generation), at, at)


def _with(attempts: Attempts, action: Action, outcome: Outcome, at: datetime | None) -> Attempts:
    entries = attempts.after(Attempt(action, outcome, at or SOME_TIME)).entries
    return Attempts(entries if at else entries[:-1])
