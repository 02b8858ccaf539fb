"""Chooses, among the `/status` of several agents, the one that speaks for the cluster.

An agent that is cut off says "No quorum" although the others have one. So evidence of a quorum always wins.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from agent.summary.document import observed, summary_in
from agent.summary.values import AgentState, Health, Role, Row, Summary

Status = Mapping[str, Any]


def deciding(statuses: Iterable[Status]) -> Status | None:
    """Return the best informed status, the first of equals, or None if there is none."""
    return max(statuses, key=_rank, default=None)


def is_final(status: Status) -> bool:
    """Return whether no other agent can know better: it is the leader's, it runs, and a quorum answers it."""
    s = summary_in(status)
    return s is not None and _has_quorum(s) and not s.replaced and _runs(s) and _leads(s)


def reaches_quorum(status: Status) -> bool:
    """Return whether a quorum answers this agent. The first release has no summary, so its last round counts."""
    s = summary_in(status)
    return "members" in observed(status, "membership") if s is None else _has_quorum(s)


def _rank(status: Status) -> tuple[int, ...]:
    s = summary_in(status)
    if s is None:
        return (reaches_quorum(status),)
    if _has_quorum(s) or s.stands_aside:
        return (3, not s.replaced, _runs(s), _leads(s), any(each.member for each in _own(s)))
    if s.health is Health.DEGRADED:  # other agents have told it of their quorum
        return (2,)
    return (0, s.health is Health.NO_QUORUM, 0 if s.voters is None else s.voters.answering, _runs(s))


def _has_quorum(s: Summary) -> bool:
    return s.no_quorum_since is None and s.voters is not None


def _runs(s: Summary) -> bool:
    return any(each.agent is AgentState.RUNNING for each in _own(s))


def _leads(s: Summary) -> bool:
    return any(each.role is Role.LEADER for each in _own(s))


def _own(s: Summary) -> list[Row]:
    return [each for each in s.members if each.instance == s.instance]
