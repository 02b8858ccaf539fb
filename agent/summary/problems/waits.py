"""Makes sure that `status` advises to wait only while waiting can help.

A *wait* is a step of advice that says to do nothing until the agents or the group have done something. Its `seconds`
say how long that may take. Each summary is made anew, so it recognises a wait by its text (its *subject*), and keeps
the time that it has lasted in an `Awaited`.

Each wait gets a deadline (its *end*), and gives way to other advice in these cases:

- The cluster is on hold, or needs an operator for something else.
- An agent keeps failing at a step of the repair.
- The deadline has passed. The agents share how long they have waited, so the restart of an agent does not extend it.

The wait for a boot brings its own deadline, and no hold delays it. Without a quorum, a wait for the agents counts from
their tasks' last progress, because a replay of days takes longer than any fixed wait.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from datetime import timedelta

from agent.model.decision.advice import Advice, Do, Step
from agent.model.units import duration
from agent.summary import steps
from agent.summary.booting import is_for_a_boot
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Awaited, Problem, Summary

LONGEST_GAP = timedelta(seconds=90)
"""The longest pause through which a wait keeps its time.

In a pause, either no summary is made, or the summaries advise other waits. After a longer one, the time begins at 0.
"""

MOST_AWAITED = 24
"""How many waits a summary remembers, and a view shares."""

MOST_RESTARTS = 2
"""How often a replay may begin again, and still count as progress. An agent that dies at it remembers no failure."""


def with_ends(
    problems: Sequence[Problem], summary: Summary, evidence: Evidence, before: Summary | None
) -> tuple[tuple[Problem, ...], tuple[Awaited, ...]]:
    """Return the problems with each wait given a deadline or replaced, and how long each wait has lasted.

    `problems` are those of the cluster's repair, the most urgent first. In the result, a problem that degrades the
    cluster and needs an operator comes before the waits. `before` is the previous summary, with the waits' times.
    """
    waits = {problem: step for problem in problems if (step := _wait_in(problem)) is not None}
    if not waits:
        return tuple(problems), ()

    others = [problem for problem in problems if problem not in waits]
    failures = list(_failures(evidence, most_urgent=next(iter(waits))))

    # 1. An operator must act first. The waits' times are dropped, so each wait gets its whole length again afterwards.
    if instead := _instead_of_waiting(others, waits, summary):
        blocked = (problem.advising_instead(*instead) for problem in waits)
        return tuple(sorted((*others, *blocked, *failures), key=lambda problem: not problem.degrades)), ()

    awaited = _awaited([_subject(step) for step in waits.values()], evidence, before)
    for step in waits.values():
        if step.who == steps.AGENTS and summary.no_quorum_since is not None:
            awaited[_subject(step)] = _since_progress(awaited[_subject(step)], evidence)

    if failures:
        # 2. An agent keeps failing. It goes on trying, so the waits' times go on too.
        judged = [*failures, *(problem.advising_instead(*failures[0].advice) for problem in waits)]
    else:
        # 3. Each wait gets its deadline. Those that are overdue are no waits any more, and come first.
        dated = (
            _with_end(problem, step, awaited[_subject(step)], summary, evidence) for problem, step in waits.items()
        )
        judged = sorted(dated, key=lambda problem: _wait_in(problem) is not None)

    return (*judged, *others), tuple(awaited.values())[:MOST_AWAITED]


def _wait_in(problem: Problem) -> Step | None:
    return next((step for step in problem.advice if step.do is Do.WAIT), None)


def _subject(wait: Step) -> str:
    """Return the text that identifies a wait across summaries and agents."""
    return " ".join((wait.what, *wait.instances))


def _instead_of_waiting(others: Sequence[Problem], waits: Mapping[Problem, Step], summary: Summary) -> Advice:
    """Return what the operator has to do before any wait can end, or no step."""
    # A hold counts if it is on the whole cluster (its instance is None), or on an instance that a wait names. Holds
    # that have not been read count as none.
    pausable = [step for step in waits.values() if not is_for_a_boot(step)]
    concerned = {name for step in pausable for name in (None, *step.instances)}
    holds = tuple(steps.release(hold) for hold in summary.holds or () if hold.instance in concerned)

    # `others` advise no wait, so they need an operator. The first of them that degrades the cluster gives the advice.
    # If none does, the advice is to end the holds.
    return next((problem.advice for problem in others if problem.degrades), holds)


def _awaited(subjects: Sequence[str], evidence: Evidence, before: Summary | None) -> dict[str, Awaited]:
    """Return for how long each subject has been awaited, here or by another agent, without a break in the waiting."""
    # This agent's own times. After a long gap, or a step of the clock, the previous summary no longer counts.
    # `idle` is the time since a summary last advised the subject. It grows here, and a present subject resets it below.
    earlier: list[Awaited] = []
    if before is not None and timedelta(0) <= evidence.now - before.at <= LONGEST_GAP:
        passed = (evidence.now - before.at).total_seconds()
        earlier = [
            replace(awaited, seconds=awaited.seconds + passed, idle=awaited.idle + passed) for awaited in before.awaited
        ]

    # Each present subject gets the longest time that any agent knows.
    heard = [awaited for view in evidence.views if view.instance != evidence.instance for awaited in view.awaited]
    present = {}
    for subject in subjects:
        own = next((awaited for awaited in earlier if awaited.subject == subject), Awaited(subject, 0))
        times = [awaited.seconds for awaited in (own, *heard) if awaited.subject == subject]
        present[subject] = replace(own, seconds=max(times), idle=0)

    # A subject keeps its time through a short pause. Otherwise two waits that alternate would never be overdue.
    paused = (
        awaited for awaited in earlier if awaited.subject not in present and awaited.idle <= LONGEST_GAP.total_seconds()
    )
    return present | {awaited.subject: awaited for awaited in paused}


def _since_progress(awaited: Awaited, evidence: Evidence) -> Awaited:
    """Return the wait with its time counted from the agents' last progress, unless a replay keeps beginning again."""
    entries = max((view.task.entries_done for view in evidence.views if view.task), default=0) or awaited.entries
    awaited = replace(awaited, entries=entries, restarts=awaited.restarts + (entries < awaited.entries))

    progress_at = max((view.progress_at for view in evidence.views if view.progress_at), default=None)
    if progress_at is None or awaited.restarts > MOST_RESTARTS:
        return awaited
    still = max(evidence.now - progress_at, timedelta(0))  # another agent's clock may be ahead
    return replace(awaited, seconds=min(awaited.seconds, still.total_seconds()))


def _with_end(problem: Problem, wait: Step, awaited: Awaited, summary: Summary, evidence: Evidence) -> Problem:
    """Return the problem with the deadline of its `wait` or, once that has passed, with other advice in its place."""
    if is_for_a_boot(wait):
        return problem  # past its deadline, the instance no longer counts as booting

    waited = timedelta(seconds=awaited.seconds)
    limit = timedelta(seconds=wait.seconds or 0)
    if waited <= limit:
        ending = replace(wait, until=evidence.now - waited + limit)
        return problem.advising(*(ending if step is wait else step for step in problem.advice))

    # The wait is overdue. Its problem may have steps for this case (`if_late`): they lose their
    # condition, and come first. Without such steps, `doctor` looks for the cause.
    late = [replace(step, only_if="", if_late=False) for step in problem.advice if step.if_late]
    suspects = _suspects(wait, summary)
    others = [step for step in problem.advice if step is not wait and not step.if_late]
    overdue = f"after {duration(limit)}, {wait.who} did not {wait.what}{_still_awaited(suspects, evidence)}"
    detail = "; ".join(filter(None, (overdue, problem.detail)))
    problem = problem.reworded(f"the wait is overdue; {problem.headline}", detail)
    return problem.advising(*(late or [steps.doctor(*suspects)]), *others)


def _suspects(wait: Step, summary: Summary) -> list[str]:
    """Return the instances on which to look for the cause of an overdue wait. There is always at least one."""
    # Without a quorum, any instance may be the cause. With one, only an instance that has no working voter.
    rows = (row for row in summary.members if not row.is_gone and not row.unmanaged)  # `doctor` needs the agent
    not_working = [row.instance for row in rows if summary.no_quorum_since or not (row.votes and row.works)]
    # The wait may name an instance that has no row, such as the one that a kept volume has moved to.
    without_row = [name for name in wait.instances if all(row.instance != name for row in summary.members)]
    return [*not_working, *without_row] or [*wait.instances] or [summary.instance]


def _still_awaited(suspects: Sequence[str], evidence: Evidence) -> str:
    """Return what an agent waits for, in brackets, or "" if none waits. A suspect's agent is preferred."""
    # An activity has an entry in the runbook only while its agent waits or alerts.
    waiting = [view for view in evidence.views if view.activity.entry is not None]
    view = min(waiting, key=lambda view: view.instance not in suspects, default=None)
    return "" if view is None else f" (on {view.instance}: {view.activity.because})"


def _failures(evidence: Evidence, most_urgent: Problem) -> Iterator[Problem]:
    """Yield a problem for each agent that keeps failing at a step of the repair.

    A failure names no entry in the runbook, so its problem points to the entry of `most_urgent`, the first wait.
    """
    for view in evidence.views:
        if (failure := view.failure) is not None:
            what = f"the agent on {view.instance} keeps failing"
            detail = f"{failure.error} ({failure.because})"
            problem = Kind.AGENT_KEEPS_FAILING.problem(
                what, detail, instances=[view.instance], cause_entry=most_urgent.entry
            )
            yield problem.advising(steps.doctor(view.instance, and_then="repair the cause"))
