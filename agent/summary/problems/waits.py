"""Keeps "Wait" true. A wait gets its end, and gives way to other advice when it cannot be relied on:

- The cluster is on hold, or needs an operator for something else.
- An agent keeps failing at a step of the repair.
- Its time has passed. The agents tell each other how long they have waited, so a restart gains no time.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta

from agent.model.decision.advice import Advice, Do, Step
from agent.model.units import duration
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Awaited, Problem, Summary

LONGEST_GAP = timedelta(seconds=90)
"""Between two summaries. After a longer one, or a step of the clock, the earlier one no longer counts."""

MOST_AWAITED = 24


def with_ends(
    problems: Sequence[Problem], summary: Summary, evidence: Evidence, before: Summary | None
) -> tuple[tuple[Problem, ...], tuple[Awaited, ...]]:
    """Return the problems of the cluster's repair, those for an operator first, and what has been awaited so far."""
    waits = {problem: step for problem in problems if (step := _wait_in(problem)) is not None}
    if not waits:
        return tuple(problems), ()

    others = [problem for problem in problems if problem not in waits]
    failures = list(_failures(evidence, next(iter(waits))))
    if instead := _instead_of_waiting(others, waits, summary):
        blocked = (problem.advising_instead(*instead) for problem in waits)
        return tuple(sorted((*others, *blocked, *failures), key=lambda each: not each.degrades)), ()

    awaited = _awaited([_subject(each) for each in waits.values()], evidence, before)
    if failures:
        found = [*failures, *(problem.advising_instead(*failures[0].advice) for problem in waits)]
    else:
        judged = (_with_end(each, step, awaited[_subject(step)], summary, evidence) for each, step in waits.items())
        found = sorted(judged, key=lambda each: _wait_in(each) is not None)

    return (*found, *others), tuple(awaited.values())[:MOST_AWAITED]


def _wait_in(problem: Problem) -> Step | None:
    return next((step for step in problem.advice if step.do is Do.WAIT), None)


def _subject(wait: Step) -> str:
    return " ".join((wait.what, *wait.instances))


def _instead_of_waiting(others: Sequence[Problem], waits: Mapping[Problem, Step], summary: Summary) -> Advice:
    """Return what the operator has to do before any wait can end."""
    concerned = {None, *(name for step in waits.values() for name in step.instances)}
    holds = tuple(steps.release(hold) for hold in summary.holds or () if hold.instance in concerned)
    return next((problem.advice for problem in others if problem.degrades), holds)


def _awaited(subjects: Sequence[str], evidence: Evidence, before: Summary | None) -> dict[str, Awaited]:
    """Return for how long each subject has been awaited, here or by another agent, without a break in the waiting.

    A subject keeps its time through a short pause, so that two waits that alternate have an end too.
    """
    earlier: list[Awaited] = []
    if before is not None and timedelta(0) <= evidence.now - before.at <= LONGEST_GAP:
        passed = (evidence.now - before.at).total_seconds()
        earlier = [
            Awaited(awaited.subject, awaited.seconds + passed, awaited.idle + passed) for awaited in before.awaited
        ]
    heard = [awaited for view in evidence.views if view.instance != evidence.instance for awaited in view.awaited]
    found = {
        subject: Awaited(
            subject, max((awaited.seconds for awaited in (*earlier, *heard) if awaited.subject == subject), default=0)
        )
        for subject in subjects
    }
    paused = (
        awaited for awaited in earlier if awaited.subject not in found and awaited.idle <= LONGEST_GAP.total_seconds()
    )
    return found | {awaited.subject: awaited for awaited in paused}


def _with_end(problem: Problem, wait: Step, awaited: Awaited, summary: Summary, evidence: Evidence) -> Problem:
    waited = timedelta(seconds=awaited.seconds)
    limit = timedelta(seconds=wait.seconds or 0)
    if waited <= limit:
        ending = replace(wait, until=evidence.now - waited + limit)
        return problem.advising(*(ending if step is wait else step for step in problem.advice))
    late = [replace(step, only_if="") for step in problem.advice if step.only_if == steps.LATE]
    suspects = _suspects(wait, summary)
    others = [step for step in problem.advice if step is not wait and step.only_if != steps.LATE]
    what = (
        f"after {duration(limit)}, {wait.who} did not {wait.what}{_still_awaited(suspects, evidence)}; {problem.what}"
    )
    return replace(problem, what=what).advising(*late or [steps.doctor(*suspects)], *others)


def _suspects(wait: Step, summary: Summary) -> list[str]:
    """Return the instances to look at: without a quorum all, and else those that are no working voters."""
    rows = (row for row in summary.members if not row.is_gone)
    idle = [row.instance for row in rows if summary.no_quorum_since or not (row.votes and row.works)]
    moved_to = [instance for instance in wait.instances if all(row.instance != instance for row in summary.members)]
    return [*idle, *moved_to] or [*wait.instances] or [summary.instance]


def _still_awaited(suspects: Sequence[str], evidence: Evidence) -> str:
    """Return what an agent waits for, in brackets, or "" if none waits."""
    waiting = [each for each in evidence.views if each.activity.entry is not None]
    view = min(waiting, key=lambda each: each.instance not in suspects, default=None)
    return "" if view is None else f" (on {view.instance}: {view.activity.because})"


def _failures(evidence: Evidence, awaited: Problem) -> Iterator[Problem]:
    for view in evidence.views:
        if (failure := view.failure) is not None:
            what = f"the agent on {view.instance} keeps failing: {failure.error} ({failure.because})"
            found = Kind.AGENT_KEEPS_FAILING.problem(what, cause_entry=awaited.entry)
            yield found.advising(steps.doctor(view.instance, and_then="repair the cause"))
