"""Converts a round to the plain values that `/status`, `plan --json` and the log show."""

from __future__ import annotations

from dataclasses import fields, replace
from typing import Any

from agent.decide.recovery.loss import Lost, NotProven
from agent.decide.shared.hold import current_hold
from agent.model.aws.hazards import AwsSettings, found, unread
from agent.model.aws.prerequisites import Prerequisites
from agent.model.decision import plain_names
from agent.model.decision.actions import Action, Decision
from agent.model.decision.names import external_name, runbook_entry
from agent.model.decision.tasks import TaskEnded, TaskRunning, TaskState
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.observation import Observation
from agent.model.round import Round
from agent.telemetry.json_values import plain, without_secrets
from agent.telemetry.recovery import verdict

TASK_OUTCOMES = ("done", "failed", "refused")
"""A `failed` task may succeed when it is retried. A `refused` task will not."""


def evidence(observed: Observation) -> dict[str, Any]:
    """Return the facts that were read in this round, for `observation` in `/status`. An Unknown has its reason."""
    # The nonce is no fact: it is a random value for the round's own write.
    values = {field.name: getattr(observed, field.name) for field in fields(observed) if field.name != "nonce"}
    asked = {
        name: value
        for name, value in values.items()
        if not isinstance(value, Unknown) or value.why is not UnknownReason.NOT_ASKED
    }
    shown = {
        name: {"unknown": plain(value)} if isinstance(value, Unknown) else plain(value) for name, value in asked.items()
    }
    # `Observation.now` is monotonic, so the wall time is shown in its place.
    return {**shown, "now": plain(observed.wall), "work": work(observed.work)}


def work(state: TaskState) -> dict[str, Any]:
    """Return the state of the task runner: idle, a running task with its progress, or an ended task with its result."""
    match state:
        case TaskRunning():
            return {"state": "working", "task": external_name(state.task), **_fields(state)}
        case TaskEnded():
            return {"state": "ended", "task": external_name(state.task), "outcome": outcome(state), **_fields(state)}
        case _:
            return {"state": "idle"}


def outcome(ended: TaskEnded) -> str:
    """Return one of TASK_OUTCOMES."""
    if ended.trouble is None:
        return "done"
    return "refused" if ended.final else "failed"


def _fields(state: TaskRunning | TaskEnded) -> dict[str, Any]:
    """Return the state's fields as plain values. The task's own fields go under `details`."""
    values = plain(state)
    assert isinstance(values, dict)
    return {"details": values.pop("task"), **values}


def decision(decided: Decision) -> dict[str, Any]:
    """Return a decision with the external name of its action and its runbook entry."""
    return {
        "action": external_name(decided.action),
        "details": plain(decided.action),
        "rule": decided.rule,
        "because": decided.because,
        "runbook": runbook(decided.action),
    }


def runbook(action: Action) -> str | None:
    """Return the runbook entry of a wait or an operator alert, or None for other actions."""
    entry = runbook_entry(action)
    return None if entry is None else f"docs/operate.md#{entry}"


def status_line(round_: Round) -> str:
    """Return the round's decision as systemd's status line."""
    decided = round_.decision
    return without_secrets(f"{plain_names.activity(external_name(decided.action))}: {decided.because}")


def hold(round_: Round) -> Any:
    """Return the last known hold, None if there is none, or why it is unknown."""
    current = current_hold(round_.observation, round_.memory)
    return {"unknown": plain(current)} if isinstance(current, Unknown) else plain(current)


def hazards(seen: AwsSettings | Unknown, prerequisites: Prerequisites) -> dict[str, Any]:
    """Return `hazards` for `/status`: the AWS settings that endanger the quorum, and what could not be read.

    What would hinder a replacement is not in it. Those findings are problems of the summary.
    """
    return {
        "found": [] if isinstance(seen, Unknown) else plain(found(seen)),
        "unknown": plain(unread_settings(seen) | prerequisites.unread),
        "attachments": plain(prerequisites.attachments),
    }


def unread_settings(seen: AwsSettings | Unknown) -> dict[str, Unknown]:
    """Return why each AWS setting could not be read, by its name."""
    return {"settings": seen} if isinstance(seen, Unknown) else {str(what): why for what, why in unread(seen).items()}


def round_status(round_: Round, proof: Lost | NotProven | None) -> dict[str, Any]:
    """Return a round's observation, decision, safety checks and outcome. Without a quorum, add the recovery state."""
    observed = round_.observation
    since = observed.dated(round_.memory.cluster.no_quorum_since)
    recovery = {} if proof is None else {"recovery": {"since": plain(since), **verdict(proof)}}

    # Commands read the spot notice from the observation, but not every round asks IMDS. So show the remembered notice.
    # Without one, show this round's read or, if it has made none, why the last read failed (None: it did not).
    lifecycle = round_.memory.lifecycle
    spot = lifecycle.spot or (lifecycle.spot_unread if observed.spot == NOT_ASKED else observed.spot)

    return {
        "instance": observed.me.instance,
        "at": plain(observed.wall),
        "hold": hold(round_),
        "decision": decision(round_.decision),  # what was carried out
        "decided": decision(round_.decided),  # what the rules chose; it differs if a safety check rejected it
        "objections": list(round_.objections),
        "outcome": str(round_.result.outcome),
        "detail": round_.result.detail,
        **recovery,
        "observation": evidence(replace(observed, spot=spot)),
    }
