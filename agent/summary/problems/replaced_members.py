"""Finds members that still serve although a later generation has replaced them. Their writes will be lost."""

from agent.summary import steps
from agent.summary.evidence import Evidence
from agent.summary.problem_kinds import Kind
from agent.summary.values import Problem, Summary


def is_replaced(evidence: Evidence) -> bool:
    """Return whether the known members are of an earlier generation than the newest record.

    That is so after `recover --from` on a cluster that serves. A record with their cluster ID replaces nothing.
    """
    head = evidence.facts.generation
    own = evidence.roster.generation
    return (
        head is not None
        and own is not None
        and own < head.number
        and head.cluster_id != str(evidence.roster.cluster_id)
    )


def replacement(summary: Summary, evidence: Evidence) -> Problem:
    """Return the problem of members that still serve although they are replaced."""
    # Generation 0 stands for the members that an imported snapshot lists.
    number = evidence.roster.generation
    old = f"generation {number}" if number else "the cluster that it starts from"
    what = f"generation {summary.generation} has replaced {old}, whose members still serve"
    wait = steps.wait(steps.AGENTS, f"stop them and start generation {summary.generation}", evidence.policy)
    return Kind.MEMBERS_REPLACED.problem(what).advising(wait)
