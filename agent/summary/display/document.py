"""Reads the JSON of an agent's `/status` for display: its summary, and the lines about that agent itself.

`status` in `telemetry/` makes that JSON. These are the fields that are read here:

- `summary`: what the agent says about the whole cluster;
- `instance`, `observation`, `decision` and `hold`: the agent's last round;
- `recovery`: the state of its proof of loss. It is present only while the agent tries to prove one;
- `hazards`: the settings in AWS that endanger the quorum;
- `version_notes`: lines about etcd's version;
- `waiting`: what the agent waits for, such as "for the first round to end". It is present only before that round.

The command `status` also reads an older agent, which runs until it is restarted after an upgrade. So any of these
fields may be missing.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any

import msgspec

from agent.model.aws.hazards import needs_an_administrator
from agent.model.aws.prerequisites import Attachments
from agent.model.decision import plain_names
from agent.model.known import UnknownReason, cause_in_words
from agent.model.units import size, timestamp_in
from agent.summary.display.remote_wording import Reader
from agent.summary.problem_kinds import Kind
from agent.summary.values import HandoverPhase, Health, Summary


def summary_in(status: Mapping[str, Any]) -> Summary | None:
    """Return the summary, or None if there is none that this version can read."""
    try:
        return msgspec.convert(status.get("summary"), Summary)
    except msgspec.ValidationError:
        return None


def shown_summary(status: Mapping[str, Any]) -> Summary | None:
    """Return the summary to show above `agent_facts`, or None.

    A current agent has applied `beside_hazards` itself. An older agent has not, so it is applied here again.
    """
    return beside_hazards(summary_in(status), status.get("hazards") or {})


def beside_hazards(summary: Summary | None, hazards: Mapping[str, Any]) -> Summary | None:
    """Return the summary with a `todo` that does not say "Nothing to do" while a hazard needs its fix.

    A hazard is a setting in AWS that endangers the quorum. `/status` has the hazards outside the summary. A summary
    with problems stays unchanged, because its `todo` is about those problems.
    """
    if summary is None or summary.problems or not hazards.get("found"):
        return summary
    return replace(summary, todo="Nothing is urgent. To prevent an outage, apply the fix of each hazard.")


def attachments_in(status: Mapping[str, Any]) -> dict[str, Attachments]:
    """Return the hooks and target groups of each Auto Scaling group, or {} if the status has none in a known form."""
    try:
        return msgspec.convert((status.get("hazards") or {}).get("attachments"), dict[str, Attachments])
    except msgspec.ValidationError:
        return {}


def observed(status: Mapping[str, Any], fact: str) -> Mapping[str, Any]:
    """Return a field of the last round's `Observation`, or {} if it is missing or is no JSON object.

    A failed read is an object too, with the key `unknown` in place of the fact's own keys.
    """
    value = (status.get("observation") or {}).get(fact)
    return value if isinstance(value, dict) else {}


def reader_in(status: Mapping[str, Any]) -> Reader:
    """Return the `Reader` that adapts the advice for an operator who looks at this agent's own status.

    It adds the agent's region to each command of the AWS CLI, because the operator may paste that on any machine.
    """
    region = (observed(status, "me").get("location") or {}).get("region")
    return Reader(aws_options=("--region", region) if region else ())


def without_summary(status: Mapping[str, Any]) -> str:
    """Return the verdict for a status that has no summary."""
    return f"Unknown: {why_no_summary(status)}"


def why_no_summary(status: Mapping[str, Any]) -> str:
    """Return why the status has no summary, as the end of a sentence."""
    if "waiting" in status:
        return f"the agent is waiting {status['waiting']}."
    # A release that makes summaries always sends the key, if only with null.
    if "summary" in status:
        return "the agent has no summary of the cluster. If that lasts, see its log."
    return "the running agent is older than this command; restart it to see the cluster."


def agent_facts(status: Mapping[str, Any]) -> Iterator[tuple[str, list[str]]]:
    """Yield the lines about the agent itself, under their labels. A label without lines is left out.

    They say what the agent does or waits for and why, which hazards it has found, and which of its reads have failed.
    """
    return ((label, lines) for label, lines in _agent_facts(status) if lines)


def _agent_facts(status: Mapping[str, Any]) -> Iterator[tuple[str, list[str]]]:
    """Yield each label with its lines, in the order of display. A label may have no lines."""
    observation = status.get("observation") or {}
    recovery = status.get("recovery")
    hold = status.get("hold") or {}
    if (summary := summary_in(status)) is not None and summary.stands_aside:
        recovery = None  # before an adoption or after a release, the cluster is not this fleet's to recover

    yield "instance", [status.get("instance", "unknown")]

    # A summary has its own lines for the hold and for a lost quorum. Only a status without one needs them here.
    if "who" in hold and not status.get("summary"):
        yield "HELD", [f"by {hold['who']}: {hold['why'] or 'no reason given'}"]

    yield from _decision(status, recovery, summary)
    if recovery and recovery.get("since") and not status.get("summary"):
        yield "no quorum since", [timestamp_in(recovery["since"])]

    yield "work", _running_task(observation)

    yield "etcd version", list(status.get("version_notes") or ())
    # A fleet that has handed its cluster over has no quorum that a hazard could endanger.
    if summary is None or summary.phase is not HandoverPhase.HANDED_OVER:
        yield from _hazards(status.get("hazards") or {})

    yield "unknown", unknown_facts(observation, recovery)


def _decision(
    status: Mapping[str, Any], recovery: Mapping[str, Any] | None, summary: Summary | None
) -> Iterator[tuple[str, list[str]]]:
    """Yield the last decision, its reasons, and any advice for an operator that the problems do not give already."""
    decision = status.get("decision") or {}
    has_no_quorum = summary is not None and summary.health is Health.NO_QUORUM
    # The round that notices a lost quorum is slow, because its calls time out. Until it ends, the last decision still
    # says "a quorum answers" (`decide/no_action.py`), which would contradict the verdict.
    if has_no_quorum and decision.get("because", "").startswith("a quorum answers"):
        yield "decision", ["none since the quorum was lost"]
        return

    yield "decision", [plain_names.activity(decision.get("action", "none yet"))]
    waiting = f"waiting {status['waiting']}" if "waiting" in status else "-"
    because = decision.get("because", waiting)

    # Only an alert has a hint. If the summary states that alert as a problem, do not repeat its reason and its hint.
    hint = (decision.get("details") or {}).get("hint")
    is_in_summary = bool(hint and summary and _covers(summary, because, decision.get("runbook") or ""))
    for label, lines in reasons(because, recovery):
        if not is_in_summary or label != "because":
            yield label, lines
    yield "what to do", [hint] if hint and not is_in_summary else []
    yield "runbook", [decision["runbook"]] if decision.get("runbook") else []


def _covers(summary: Summary, because: str, runbook: str) -> bool:
    """Return whether the summary states the alert that has this reason and this link to the runbook.

    The problem for an alert reads "i-0abc needs an operator: REASON", so it ends with the reason. A full database is
    the exception: the summary states it in its own, more exact words, so that alert is recognised by its link.
    """
    is_full_database = runbook.endswith(f"#{Kind.DATABASE_FULL.entry}")
    return is_full_database or any(problem.what.endswith(because) for problem in summary.problems)


def _running_task(observation: Mapping[str, Any]) -> list[str]:
    """Return one line about the task that is running, or no line if none is."""
    work = observation.get("work") or {}
    if work.get("state") != "working":
        return []
    return [f"{plain_names.activity(work['task'])}, {size(work['bytes_done'])} so far"]


def unknown_facts(observation: Mapping[str, Any], recovery: Mapping[str, Any] | None) -> list[str]:
    """Return a line for each failed read, unless `reasons` prints that read as a blocker of the recovery."""
    # A blocker's `who` names what the proof waits for. That may be a fact that could not be read.
    blockers = {blocker["who"] for blocker in recovery["blockers"]} if recovery else set()
    failed_reads = {
        name: value["unknown"] for name, value in observation.items() if isinstance(value, dict) and "unknown" in value
    }
    causes = {
        plain_names.fact(name): cause_in_words(read["why"], read["detail"]) for name, read in failed_reads.items()
    }
    return [f"{fact}: {cause}" for fact, cause in causes.items() if fact not in blockers]


def reasons(because: str, recovery: Mapping[str, Any] | None) -> Iterator[tuple[str, list[str]]]:
    """Yield a decision's reason, with the recovery blockers at its end moved to lines of their own."""
    # `decide/recovery/outage.py` appends the blockers with these words.
    yield "because", [because.partition("; recovery waits for ")[0]]
    if recovery is not None:
        yield "loss", ["proven: the cluster can never have a leader again"] if recovery["proven_lost"] else []
        yield "recovery waits", [f"{blocker['who']}: {blocker['why']}" for blocker in recovery["blockers"]]


def _hazards(hazards: Mapping[str, Any]) -> Iterator[tuple[str, list[str]]]:
    """Yield each hazard with its consequence, the command that fixes it, and who may run that."""
    for hazard in hazards.get("found") or ():
        who = "an AWS administrator" if needs_an_administrator(hazard["command"]) else "an operator"
        fix = f"fix: {hazard['command']}", f"     it needs the credentials of {who}"
        yield "hazard", [hazard["fact"], f"so:  {hazard['consequence']}", *fix]

    # The settings that could not be read get one line for each cause. A read that was not made is no failure.
    unread_by_cause = dict[str, list[str]]()
    for what, unknown in (hazards.get("unknown") or {}).items():
        if unknown["why"] != UnknownReason.NOT_ASKED:
            unread_by_cause.setdefault(unknown["detail"] or cause_in_words(unknown["why"], ""), []).append(what)
    yield "hazards unknown", [f"{', '.join(unread)}: {cause}" for cause, unread in unread_by_cause.items()]
