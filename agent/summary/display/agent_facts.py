"""Chooses and words the lines of `status` about the answering agent itself, from the JSON of its `/status`.

These are the fields that are read here. An agent that is starting lacks most of them.

- `instance`, `observation`, `decision` and `hold`: the agent's last round;
- `recovery`: the state of its proof of loss. It is present only while the agent tries to prove one;
- `hazards`: the settings in AWS that endanger the quorum;
- `version_notes`: lines about etcd's version.

The verdict and its advice stand above these lines. What would distract from that advice shows only with `verbose`: the
decision of an agent that has nothing to do, and during an incident the mild hazards.
"""

import shlex
from collections.abc import Iterator, Mapping
from typing import Any

from agent.model.arrivals import without_blockers
from agent.model.aws.hazards import who_may_run
from agent.model.commands import advised, command_line
from agent.model.decision import plain_names
from agent.model.decision.advice import Do
from agent.model.etcd.cluster import quorum_of
from agent.model.known import UnknownReason, cause_in_words
from agent.model.units import counted, timestamp_in
from agent.summary.display.document import hint_in, summary_in
from agent.summary.problem_kinds import Kind
from agent.summary.values import HandoverPhase, Health, Summary
from agent.summary.wording import Text, is_stated

_NO_ACTION = "Rest"
"""The name of the action `NoAction` in `/status`."""

_DENIED_BY_S3 = ("s3", UnknownReason.DENIED)

_LAST_RULE = "rest"
"""The rule that applies if no other does. It needs no action only while a quorum answers."""


def agent_facts(status: Mapping[str, Any], *, verbose: bool = False) -> Iterator[tuple[str, Text]]:
    """Yield the lines about the agent itself, each with its label, in the order of display.

    They say what the agent does or waits for and why, which hazards it has found, and which of its reads have failed.
    """
    summary = summary_in(status)
    recovery = status.get("recovery")
    if summary is not None and summary.stands_aside:
        recovery = None  # before an adoption or after a release, the cluster is not this fleet's to recover
    if summary is not None and _is_forming(summary) and not verbose:
        recovery = None  # these blockers are of the new generation's loss, for which nothing waits yet

    for label, lines in _own_work(status, recovery, summary, verbose=verbose):
        yield from ((label, Text(line)) for line in lines)

    # A fleet that has handed its cluster over has no quorum that a hazard could endanger.
    if summary is None or summary.phase is not HandoverPhase.HANDED_OVER:
        yield from _hazards(status.get("hazards") or {}, summary, verbose=verbose)

    # An error that a problem has stated is not repeated.
    for line in unknown_facts(status.get("observation") or {}, recovery, stated=None if verbose else summary):
        yield "unknown", Text(line)


def _is_forming(summary: Summary) -> bool:
    """Return whether the verdict is about a generation whose members are starting, and are not late yet."""
    is_waiting = bool(summary.advice) and summary.advice[0].do is Do.WAIT
    return is_waiting and any(map(Kind.FORMING.matches, summary.problems[:1]))


def _own_work(
    status: Mapping[str, Any], recovery: Mapping[str, Any] | None, summary: Summary | None, *, verbose: bool
) -> Iterator[tuple[str, list[str]]]:
    """Yield each label with its lines about what the agent does. A label may have no lines."""
    hold = status.get("hold") or {}
    yield "instance", [status.get("instance", "unknown")]

    # A summary has its own lines for the hold and for a lost quorum. Only a status without one needs them here.
    if "who" in hold and not status.get("summary"):
        yield "HELD", [f"by {hold['who']}: {hold['why'] or 'no reason given'}"]

    # "No action is needed" is true only of this agent. Below "Start the stopped instance", it would read as a denial of
    # that advice. Without a summary there is no advice, and the decision is all that can be shown.
    is_idle = (status.get("decision") or {}).get("action") == _NO_ACTION
    if verbose or summary is None or not is_idle:
        yield from _decision(status, recovery, summary)
    if recovery and recovery.get("since") and not status.get("summary"):
        yield "no quorum since", [timestamp_in(recovery["since"])]

    yield "work", _running_task(status.get("observation") or {})
    yield "etcd version", list(status.get("version_notes") or ())


def _decision(
    status: Mapping[str, Any], recovery: Mapping[str, Any] | None, summary: Summary | None
) -> Iterator[tuple[str, list[str]]]:
    """Yield the last decision, its reasons, and any advice for an operator that the problems do not give already."""
    decision = status.get("decision") or {}
    has_no_quorum = summary is not None and summary.health is Health.NO_QUORUM
    # The round that notices a lost quorum is slow, because its calls time out. Until it ends, the last decision still
    # is that of a cluster with a quorum, which would contradict the verdict.
    if has_no_quorum and (decision.get("rule"), decision.get("action")) == (_LAST_RULE, _NO_ACTION):
        yield "decision", ["none since the quorum was lost"]
        return

    yield "decision", [plain_names.activity(decision.get("action", "none yet"))]
    waiting = f"waiting {status['waiting']}" if "waiting" in status else "-"
    because = decision.get("because", waiting)

    # Only an alert has a hint. If the summary states that alert as a problem, do not repeat its reason and its hint.
    hint = hint_in(decision)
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
    return [plain_names.progress(work["task"], work["bytes_done"], work["entries_done"], work["entries_known"])]


def unknown_facts(
    observation: Mapping[str, Any], recovery: Mapping[str, Any] | None, stated: Summary | None = None
) -> list[str]:
    """Return a line for each failed read, unless it is a blocker of the recovery, or a problem of `stated` has it."""
    # A blocker's `who` names what the proof waits for. That may be a fact that could not be read.
    blockers = {blocker["who"] for blocker in recovery["blockers"]} if recovery else set()
    failed_reads = {
        name: value["unknown"] for name, value in observation.items() if isinstance(value, dict) and "unknown" in value
    }
    causes = {
        plain_names.fact(name): cause_in_words(read["why"], read["detail"])
        for name, read in failed_reads.items()
        if stated is None
        or not is_stated(read["detail"], stated, (observation[name].get("service"), read["why"]) == _DENIED_BY_S3)
    }
    return [f"{fact}: {cause}" for fact, cause in causes.items() if fact not in blockers]


def reasons(because: str, recovery: Mapping[str, Any] | None) -> Iterator[tuple[str, list[str]]]:
    """Yield a decision's reason, with the recovery blockers at its end moved to lines of their own."""
    yield "because", [without_blockers(because)]
    if recovery is not None:
        yield "loss", ["proven: the cluster can never have a leader again"] if recovery["proven_lost"] else []
        yield "recovery waits", [f"{blocker['who']}: {blocker['why']}" for blocker in recovery["blockers"]]


def _incident(summary: Summary | None) -> Summary | None:
    """Return the summary if it tells of an incident, and otherwise None. A fleet that `stands_aside` has none."""
    is_calm = summary is None or summary.health is Health.HEALTHY or summary.stands_aside
    return None if is_calm else summary


def _hazards(hazards: Mapping[str, Any], summary: Summary | None, *, verbose: bool) -> Iterator[tuple[str, Text]]:
    """Yield the hazards that no problem states. During an incident, only count the mild ones."""
    incident = None if verbose else _incident(summary)
    # A severe hazard is a problem, except in the summary of an agent of 0.9.0.
    stated = " ".join(problem.what for problem in (summary.problems if summary else ()))
    found = [hazard for hazard in hazards.get("found") or () if hazard["fact"] not in stated]
    shown = [hazard for hazard in found if incident is None or hazard.get("severe", True)]
    for hazard in shown:
        yield from (("hazard", line) for line in _hazard(hazard))
    if left_out := len(found) - len(shown):
        count = counted(left_out, "hazard has", "hazards have")
        yield "other hazards", Text(f"{count} no bearing on this incident: see {advised('status', '-v')}")

    # An unread setting matters if a hazard could: the agent then cannot warn that the group may terminate the members.
    if incident is None or _lacks_voters(incident):
        yield from (("hazards unknown", Text(line)) for line in _unread_settings(hazards.get("unknown") or {}))


def _lacks_voters(summary: Summary) -> bool:
    """Return whether a voter is missing, silent, stalled or about to stop, or whether that is unknown."""
    voters = summary.voters
    if voters is None or summary.health is not Health.DEGRADED:
        return True
    full_number = max(voters.present, voters.wanted or 0)
    return voters.answering < full_number or voters.may_fail < full_number - quorum_of(full_number)


def _hazard(hazard: Mapping[str, Any]) -> Iterator[Text]:
    """Yield a hazard's fact, its consequence, the command that fixes it, and who may run that."""
    command = shlex.split(hazard["command"])
    yield Text(hazard["fact"])
    yield Text(f"so:  {hazard['consequence']}", indent=len("so:  "))
    yield Text(f"fix: {command_line(*command)}", wraps=False)
    yield Text(f"     it needs the credentials of {who_may_run(command)}")


def _unread_settings(unknown: Mapping[str, Any]) -> list[str]:
    """Return one line for each cause by which settings could not be read. A read that was not made is no failure."""
    unread_by_cause = dict[str, list[str]]()
    for what, read in unknown.items():
        if read["why"] != UnknownReason.NOT_ASKED:
            unread_by_cause.setdefault(read["detail"] or cause_in_words(read["why"], ""), []).append(what)
    return [f"{', '.join(unread)}: {cause}" for cause, unread in unread_by_cause.items()]
