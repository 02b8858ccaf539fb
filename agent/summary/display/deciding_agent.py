"""Chooses, among the `/status` of several agents, the one that speaks for the cluster.

An agent that is cut off says "No quorum" although the others have one. So evidence of a quorum always wins.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from agent.summary.display.document import observed, summary_in
from agent.summary.values import AgentState, Health, Role, Row, Summary

Status = Mapping[str, Any]


def deciding(statuses: Iterable[Status]) -> Status | None:
    """Return the best informed status, the first of equals, or None if there is none."""
    return max(statuses, key=_rank, default=None)


def is_final(status: Status) -> bool:
    """Return whether no other agent can know better: it is the leader's, it runs, and a quorum answers it."""
    summary = summary_in(status)
    return summary is not None and _has_quorum(summary) and not summary.replaced and _runs(summary) and _leads(summary)


def reaches_quorum(status: Status) -> bool:
    """Return whether a quorum answers this agent. The first release has no summary, so its last round counts."""
    summary = summary_in(status)
    return "members" in observed(status, "membership") if summary is None else _has_quorum(summary)


def _rank(status: Status) -> tuple[int, ...]:
    summary = summary_in(status)
    if summary is None:
        return (reaches_quorum(status),)
    if _has_quorum(summary) or summary.stands_aside:
        return (3, not summary.replaced, _runs(summary), _leads(summary), any(row.member for row in _own(summary)))
    if summary.health is Health.DEGRADED:  # other agents have told it of their quorum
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
    return any(row.agent is AgentState.RUNNING for row in _own(summary))


def _leads(summary: Summary) -> bool:
    return any(row.role is Role.LEADER for row in _own(summary))


def _own(summary: Summary) -> list[Row]:
    return [row for row in summary.members if row.instance == summary.instance]
