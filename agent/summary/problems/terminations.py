"""Withdraws the advice to terminate an instance that is to be left alone. It applies to every problem of a summary.

- **A hold** says that an operator works on the cluster or on that instance. On hold, the agents would not replace a
  terminated member either. The step that ends the hold takes the termination's place, so the advice still leads on.
  If the end of a hold would delete disks, every step that ends it says so.
- **Another problem** may say to terminate no member, because no replacement could join, and no recovery could run.
  A termination would then only destroy a disk. It is advised again once that problem is fixed.
- **An obstacle to the recovery** is such a problem. It is stated here, because it matters only beside that advice.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace

from agent.decide.lifecycle.revival.hindrances import Delay
from agent.model.aws.fleet import LIVE
from agent.model.decision.advice import Advice, Do, Step, in_words
from agent.model.units import all_of
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.problems.healing import may_get_no_successor
from agent.summary.revivals import kept_in_their_hooks
from agent.summary.values import ActiveHold, Health, Problem, Summary


def holds_on(instances: Iterable[str], summary: Summary, evidence: Evidence) -> list[ActiveHold]:
    """Return the holds that apply to any of these instances: the cluster's, and those of tags."""
    # `summary.holds` lacks the tag of a stopped instance, which pauses no agent. That instance is on hold all the same.
    # Without a quorum, the tag of any instance keeps the agents from booting the others, and may stop the recovery.
    machines = list(map(evidence.machine, instances))
    if summary.health is Health.NO_QUORUM:
        machines = [machine for machine in evidence.machines if machine.state in LIVE]
    return [*steps.cluster_holds(summary), *(machine.hold for machine in machines if machine and machine.hold)]


def without_unwanted_terminations(summary: Summary, evidence: Evidence) -> Summary:
    """Return the summary in which no step terminates an instance that is to be left alone."""
    summary = replace(summary, problems=(*summary.problems, *_obstacle_to_the_recovery(summary, evidence)))
    problems = tuple(
        problem
        if (advice := _allowed(problem.advice, summary, evidence)) == problem.advice
        else problem.advising(*advice)
        for problem in summary.problems
    )

    # The summary's own advice may have more steps than its first problem.
    advice = _allowed(summary.advice, summary, evidence)
    todo = summary.todo if advice == summary.advice else in_words(advice)
    return replace(summary, problems=problems, advice=advice, todo=todo)


def _obstacle_to_the_recovery(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield what would stop the recovery, if the advice gives a silent instance up and no problem warns against it."""
    # With a quorum, an agent that has an obstacle is only cut off, and no recovery is needed.
    if summary.health is not Health.NO_QUORUM:
        return

    answering = {view.instance for view in evidence.views}
    advised = (step for problem in summary.problems for step in problem.advice if step.do is Do.TERMINATE)
    if all(answering.issuperset(step.instances) or _warning_against(step, summary) for step in advised):
        return

    obstacles = {view.instance: view.recovery_obstacle for view in evidence.views if view.recovery_obstacle}
    obstacle = next(iter(obstacles.values()), "") or _lack_of_instances(answering, evidence)
    if obstacle:
        problem = Kind.RECOVERY_WOULD_FAIL.problem("no recovery could follow a termination", obstacle)
        fix = steps.before_any_termination("fix that, or bring the silent instances back", "until then", *obstacles)
        yield problem.advising(fix)


def _lack_of_instances(answering: set[str], evidence: Evidence) -> str:
    machines = [machine for machine in evidence.machines if machine.instance in answering]
    if machines and all(machine.terminating for machine in machines) and may_get_no_successor(evidence):
        return "the remaining instances are terminating, and their group may launch no member"
    return ""


def _allowed(advice: Advice, summary: Summary, evidence: Evidence) -> Advice:
    if any(step.do is Do.TERMINATE for step in advice):
        allowed = (
            each for step in advice for each in _in_place_of(step, summary, evidence, is_first=step is advice[0])
        )
        advice = tuple(dict.fromkeys(allowed))
    return _with_cost_of_releases(advice, summary, evidence)


def _in_place_of(step: Step, summary: Summary, evidence: Evidence, *, is_first: bool) -> Iterator[Step]:
    """Yield the step itself, or the steps that must come before it may be advised."""
    if step.do is not Do.TERMINATE:
        yield step
    elif warning := _warning_against(step, summary):
        # A last resort needs no substitute, because the other problem shows its warning. But advice must have a start.
        if is_first:
            yield warning
    elif holds := holds_on(step.instances, summary, evidence):
        # The step for an overdue wait needs no substitute yet. It comes here again once the wait is overdue.
        if not step.if_late:
            yield from (_under_condition(steps.release(hold), step.only_if) for hold in holds)
    else:
        yield step


def _with_cost_of_releases(advice: Advice, summary: Summary, evidence: Evidence) -> Advice:
    """Return the advice in which each step that ends a hold names the disks that nothing but a hold keeps."""
    names = sorted(name for name, delay in kept_in_their_hooks(evidence).items() if delay is Delay.ONLY_A_HOLD)
    if not names:
        return advice

    releases = {replace(steps.release(hold), only_if="") for hold in holds_on(names, summary, evidence)}
    cost = f"the group then terminates {all_of(names)}, which no agent would boot"
    return tuple(
        replace(step, what=f"{step.what}; {cost}", may_lose_writes=True)
        if replace(step, only_if="") in releases
        else step
        for step in advice
    )


def _under_condition(release: Step, only_if: str) -> Step:
    return replace(release, only_if=f"{only_if}, and {release.only_if}") if only_if else release


def _warning_against(termination: Step, summary: Summary) -> Step | None:
    """Return a step that says to terminate no member, unless its fault would end with this termination."""
    warnings = (step for problem in summary.problems for step in problem.advice if step.forbids_termination)
    ending = set(termination.instances)
    return next((step for step in warnings if not step.instances or not ending.issuperset(step.instances)), None)
