"""Says what the agents try in order to bring a stopped or hung majority back, and what has come of it.

An *attempt* is the one start or reboot that the agents give an instance (`agent.decide.lifecycle.revival`).

    the attempt                          the summary
    is planned                           advises the start, which is quicker, and says that the agents will try it
    is under way                         counts the instance as booting (`booting.py`), and so advises to wait
    is refused, denied or has failed     says so, and gives the advice for any stopped or silent instance

All of that comes from `Facts.revivals`. Without that fact, nothing is claimed of the agents. Only their heartbeats
are known from their views, because the bucket may be unreadable then.
"""

from collections.abc import Collection, Sequence
from datetime import timedelta

from agent.decide.lifecycle.revival.hindrances import Delay
from agent.decide.lifecycle.revival.progress import Progress
from agent.model.bucket.revival import Boot
from agent.model.units import all_of, counted, one_of
from agent.summary.evidence import Evidence
from agent.summary.values import Problem
from agent.summary.views import AgentView, BootAttempt, Revivals

CURRENT_FOR = timedelta(minutes=2)
"""Without a quorum, the agents read the attempts every few seconds. An older read may be of an earlier outage."""

MOST_IN_A_VERDICT = 2
"""A third instance ID would make the first line of `status` too long. The advice names all instances."""

_SETBACKS = {
    Progress.STOPPED_AGAIN: (
        "{names} stopped again after the agents' start. The cause may be a scheduler, or a volume's KMS key, which is "
        "disabled, or which the instance role may not use"
    ),
    Progress.NOT_CURED: "the agents' {boot} has not brought {names} back, and they do not repeat it",
    Progress.DENIED: "AWS does not allow the agents to {boot} {names}",
    Progress.REFUSED: "EC2 has refused to {boot} {names}, and the agents try again ({error})",
}
"""What is said of an attempt that has not worked. A `Progress` of a later version gets no words."""


def _current(evidence: Evidence) -> Revivals:
    """Return the fact if it is recent and about the newest generation, and else an empty one."""
    fact = evidence.facts.revivals
    head = evidence.facts.generation
    if fact is None or head is None or fact.generation != head.number or evidence.now - fact.read_at > CURRENT_FOR:
        return Revivals(evidence.now, 0)
    return fact


def attempt_on(instance: str, evidence: Evidence) -> BootAttempt | None:
    return next((attempt for attempt in _current(evidence).attempts if attempt.instance == instance), None)


def under_way(evidence: Evidence) -> dict[str, BootAttempt]:
    """Return, by instance, the attempts whose instances still have time to report."""
    booting = (attempt for attempt in _current(evidence).attempts if attempt.progress == Progress.BOOTING)
    return {attempt.instance: attempt for attempt in booting if attempt.until > evidence.now}


def stopped_again(evidence: Evidence) -> str:
    """Return a phrase such as "i-0abc stopped again", or "" if no instance has done so after the agents' start."""
    attempts = [attempt for attempt in _current(evidence).attempts if attempt.progress == Progress.STOPPED_AGAIN]
    return f"{_instances_of(attempts)} stopped again" if attempts else ""


def are_bringing_back(attempts: Sequence[BootAttempt]) -> str:
    """Return a phrase such as "the agents are rebooting i-0abc and i-0def"."""
    verbs = {"starting" if attempt.boot == Boot.START else "rebooting" for attempt in attempts}
    return f"the agents are {one_of(sorted(verbs, reverse=True))} {_instances_of(attempts)}"


def _instances_of(attempts: Sequence[BootAttempt]) -> str:
    names = sorted(attempt.instance for attempt in attempts)
    return all_of(names) if len(names) <= MOST_IN_A_VERDICT else counted(len(names), "instance")


def with_setbacks(problem: Problem, silent: Collection[str], evidence: Evidence) -> Problem:
    """Return the problem with a detail that says why the attempts on these silent instances have not worked."""
    names_by_setback: dict[tuple[str, str, str], list[str]] = {}
    for attempt in _current(evidence).attempts:
        if attempt.instance in silent and attempt.progress in _SETBACKS:
            # Only a refusal's error is quoted. A denial's is long, and differs for each instance.
            error = attempt.error if attempt.progress == Progress.REFUSED else ""
            names_by_setback.setdefault((attempt.progress, attempt.boot, error), []).append(attempt.instance)

    setbacks = [
        _SETBACKS[Progress(progress)].format(names=all_of(sorted(names)), boot=boot, error=error)
        for (progress, boot, error), names in names_by_setback.items()
    ]
    if not setbacks:
        return problem
    return problem.reworded(problem.headline, "; ".join(filter(None, (*setbacks, problem.detail))))


def planned_starts(evidence: Evidence) -> tuple[str, ...]:
    """Return the stopped instances that the agents will start, if a terminating hook comes to wait for them."""
    return _current(evidence).planned


def kept_in_their_hooks(evidence: Evidence) -> dict[str, Delay]:
    """Return the instances whose terminating hooks an agent keeps waiting, each with what delays its boot."""
    current = (view for view in evidence.views if evidence.now - view.at <= CURRENT_FOR)
    return {name: _delay_in(view) for view in current for name in view.keeps_hooks_of}


def _delay_in(view: AgentView) -> Delay:
    return Delay(view.keeps_hooks_for) if view.keeps_hooks_for in Delay else Delay.FAILING_CALLS
