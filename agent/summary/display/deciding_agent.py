"""Chooses, among the `/status` of several agents, the one that a command shows for the whole cluster.

A command off an instance asks several agents, and they may disagree. An agent that is cut off says "No quorum"
although the others have one. So evidence of a quorum always wins.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from agent.summary.display.document import observed, summary_in
from agent.summary.values import AgentState, Health, Role, Row, Summary

Status = Mapping[str, Any]
"""An agent's `/status`, as parsed JSON."""


def deciding(statuses: Iterable[Status]) -> Status | None:
    """Return the status of the best informed agent, or None if there is no status. In a tie, the first one wins."""
    return max(statuses, key=_rank, default=None)


def is_final(status: Status) -> bool:
    """Return whether no other agent can know better: this is the leader's agent, it runs, and a quorum answers it.

    The leader of a generation that a later one has replaced does not count.
    """
    summary = summary_in(status)
    return summary is not None and _has_quorum(summary) and not summary.replaced and _runs(summary) and _leads(summary)


def reaches_quorum(status: Status) -> bool:
    """Return whether a quorum answers this agent. The first release has no summary, so its last round counts."""
    summary = summary_in(status)
    return "members" in observed(status, "membership") if summary is None else _has_quorum(summary)


def _rank(status: Status) -> tuple[int, ...]:
    """Return how well informed the agent is. The higher rank wins, and its first number is the tier:

    3  a quorum answers it, or it needs none, because a handover leaves its fleet without members
    2  it reaches no quorum, but has evidence that the members have one
    1  it has no summary, but a quorum answered in its last round
    0  it knows of no quorum

    The further numbers break a tie within the tier, the most important first.
    """
    summary = summary_in(status)
    if summary is None:
        return (1 if reaches_quorum(status) else 0,)

    if _has_quorum(summary) or summary.stands_aside:
        has_a_member = any(row.member for row in _own_rows(summary))
        return (3, not summary.replaced, _runs(summary), _leads(summary), has_a_member)
    if summary.health is Health.DEGRADED:
        return (2,)
    return (
        0,
        summary.health is Health.NO_QUORUM,
        0 if summary.voters is None else summary.voters.answering,
        _runs(summary),
    )


def _has_quorum(summary: Summary) -> bool:
    return summary.no_quorum_since is None and summary.voters is not None


def _runs(summary: Summary) -> bool:
    """Return whether the agent that made the summary has ended a round, and is not stuck."""
    return any(row.agent is AgentState.RUNNING for row in _own_rows(summary))


def _leads(summary: Summary) -> bool:
    return any(row.role is Role.LEADER for row in _own_rows(summary))


def _own_rows(summary: Summary) -> list[Row]:
    """Return the row of the instance that made the summary, if it has one."""
    return [row for row in summary.members if row.instance == summary.instance]
