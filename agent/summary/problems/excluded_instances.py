"""Finds the instances that were excluded from the replaced generation, and that may still serve it."""

from __future__ import annotations

from collections.abc import Iterator

from agent.model.aws.fleet import UP
from agent.model.decision.advice import stop_excluded
from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import AgentState, Problem, Summary
from agent.summary.views import AgentView


def fenced(evidence: Evidence) -> frozenset[tuple[int, str]]:
    """Return each excluded instance that has rejoined or fenced its data, with the number of the newest generation."""
    head = evidence.facts.generation
    if head is None:
        return frozenset()
    names = {name for number, name in evidence.fenced if number == head.number}
    names |= evidence.roster.instances if evidence.roster.generation == head.number else set()
    names |= {view.instance for view in evidence.views if _has_fenced(view, head.number)}
    return frozenset((head.number, name) for name in head.excluded if name in names)


def _has_fenced(view: AgentView, newest: int) -> bool:
    """An older agent does not tell. It fences in the round after it has heard of the record, if it reads the bucket."""
    if view.may_serve is None:
        return view.facts.generation is not None and view.facts.generation.number >= newest and not view.outages
    return not 0 < view.may_serve < newest


def unfenced(evidence: Evidence) -> set[str]:
    """Return the excluded instances whose data of a replaced generation is not known to be fenced."""
    head = evidence.facts.generation
    return set(head.excluded if head else ()) - {name for _, name in fenced(evidence)}


def of_excluded(summary: Summary, evidence: Evidence) -> Iterator[Problem]:
    """Yield one problem for all of them that are up."""
    machines = evidence.facts.machines.listed if evidence.facts.machines else ()
    names = sorted(unfenced(evidence).intersection(machine.instance for machine in machines if machine.state in UP))
    if not names:
        return
    what = f"{' and '.join(names)} {'is' if len(names) == 1 else 'are'} excluded, but may still serve the replaced data"
    can_be_reached = {row.instance for row in summary.members if row.agent is AgentState.DOWN}.issuperset(names)
    start_agents = (steps.start_agent(*names),) if can_be_reached else ()
    stop = stop_excluded(*names, only_if="that is impossible" if start_agents else "")
    yield Kind.EXCLUDED_UNFENCED.problem(what).advising(*start_agents, stop)
