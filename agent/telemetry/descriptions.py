"""Converts a round to the plain values that `/status`, `plan --json` and the log show.

Plain values are those that JSON can hold, as `plain` returns them. A fact that could not be read is shown as
`{"unknown": …}` with its reason, so that it differs from None, which means that the object does not exist.
"""

import shlex
from dataclasses import fields, replace
from typing import Any

from agent.decide.recovery.loss import Lost, NotProven
from agent.decide.shared.hold import current_hold
from agent.model.aws.finding import AccountFinding
from agent.model.aws.hazards import found
from agent.model.aws.prerequisites import Prerequisites
from agent.model.decision import plain_names
from agent.model.decision.actions import Action, Decision
from agent.model.decision.names import external_name, runbook_entry
from agent.model.decision.tasks import TaskEnded, TaskRunning, TaskState
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.limits import STATUS_LIST
from agent.model.observation import FACTS, Observation
from agent.model.round import Round
from agent.telemetry.json_values import plain, without_secrets
from agent.telemetry.recovery import verdict

TASK_OUTCOMES = ("done", "failed", "refused")
"""The outcomes of a task. A `failed` task may succeed on a retry. A `refused` one has found its data unusable."""


def evidence(observed: Observation) -> dict[str, Any]:
    """Return `observation` for `/status`: each fact that this round has read, or has tried to read."""
    # The nonce is no fact: it is a random value for the round's own write.
    values = {field.name: getattr(observed, field.name) for field in fields(observed) if field.name != "nonce"}
    asked = {
        name: value
        for name, value in values.items()
        if not isinstance(value, Unknown) or value.why is not UnknownReason.NOT_ASKED
    }
    shown = {
        name: {"unknown": plain(value), "service": FACTS.get(name)} if isinstance(value, Unknown) else plain(value)
        for name, value in asked.items()
    }
    shown = {name: _with_short_lists(value) for name, value in shown.items()}

    # Replace two fields. `now` is monotonic, so the wall time is shown in its place. `work` is the task runner's state,
    # which gets the task's external name.
    return {**shown, "now": plain(observed.wall), "work": work(observed.work)}


def _with_short_lists(value: object) -> object:
    if isinstance(value, dict):
        return {key: _with_short_lists(inner) for key, inner in value.items()}
    return value[: STATUS_LIST.most] if isinstance(value, list) else value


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
    """Return the link to the runbook's entry for a wait or an operator alert, or None for other actions."""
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


def hazards(prerequisites: Prerequisites) -> dict[str, Any]:
    """Return `hazards` for `/status`.

    - `found`: the settings that endanger the quorum. An empty list means "none" only if `unknown` is empty too.
    - `unknown`: what could not be read, of those settings and of the `prerequisites` for launching a new instance.
    - `attachments`: the hooks and target groups that this agent has seen on each group, for `doctor`. AWS keeps no
      trace of deleted ones.

    A missing prerequisite is not listed here. The summary reports it as a problem.
    """
    return {
        "found": [plain(_hazard(finding)) for finding in found(prerequisites.settings)],
        "unknown": plain(prerequisites.all_unread),
        "attachments": plain(prerequisites.attachments),
    }


def _hazard(finding: AccountFinding) -> dict[str, object]:
    texts = {"fact": finding.fact, "consequence": finding.consequence, "command": shlex.join(finding.command)}
    return {"hazard": finding.check, "group": finding.group, **texts, "severe": finding.severe}


def round_status(round_: Round, proof: Lost | NotProven | None) -> dict[str, Any]:
    """Return a round's observation, decision, safety checks and outcome.

    `proof` is the state of the proof of loss, which is shown as `recovery`. It is None if there is none, as while a
    quorum answers.
    """
    observed = round_.observation
    since = observed.dated(round_.memory.cluster.no_quorum_since)
    recovery = {} if proof is None else {"recovery": {"since": plain(since), **verdict(proof)}}

    # Commands take the spot interruption notice from `observation`, but not every round asks IMDS for it. So show the
    # first of these that exists:
    # 1. the remembered notice;
    # 2. this round's read, if it has made one;
    # 3. why the last read has failed, or None if it has succeeded.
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
