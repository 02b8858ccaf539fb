"""Makes the rows of `members`, and reads them from an agent's `/status` for a machine that cannot ask etcd.

There the summary says which members answer now. The last round adds their peer URLs, and the raft progress of those
that it asked.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from agent.summary.display.deciding_agent import Status
from agent.summary.display.document import observed, summary_in
from agent.summary.values import AgentState, Role, Row


def cluster_id_in(status: Status) -> str | None:
    found = (observed(status, fact).get("cluster_id") for fact in ("membership", "local", "formed"))
    return next(filter(None, found), None)


def member_rows(status: Status) -> list[dict[str, Any]]:
    """Return a row for each member that the agent knows, in etcd's order: by ID."""
    summary = summary_in(status)
    entries = {each["id"]: each for each in _entries(status)}
    is_stuck = summary is not None and any(
        r.instance == summary.instance and r.agent is AgentState.STUCK for r in summary.members
    )
    asked = () if is_stuck else (*(observed(status, "answers").get("of") or {}).values(), observed(status, "local"))
    answers = {each["member_id"]: each for each in asked if "member_id" in each}
    if summary is None:
        listed = observed(status, "membership").get("members") or ()
        return [_of_round(each, answers.get(each["id"])) for each in listed]
    rows = sorted((row for row in summary.members if row.member), key=lambda each: str(each.member).zfill(16))
    return [_of_summary(row, entries.get(row.member, {}), answers.get(row.member, {})) for row in rows]


def _entries(status: Status) -> Iterator[Mapping[str, Any]]:
    """Yield the entries of every member list in the round, those of the most direct source last."""
    observation = status.get("observation") or {}
    reports = observation.get("reports")
    own = observation.get("own_list")
    for filed in reports if isinstance(reports, list) else ():
        yield from filed["report"]["members"]
    yield from own if isinstance(own, list) else ()
    yield from observed(status, "membership").get("members") or ()


def _of_summary(row: Row, entry: Mapping[str, Any], answer: Mapping[str, Any]) -> dict[str, Any]:
    name = row.instance if row.started else ""
    peers = entry.get("peer_urls", ())
    found = silent_row(name, row.member, peers, is_learner=row.role is Role.LEARNER) | {"unmanaged": row.unmanaged}
    if row.db_bytes is None:
        return found
    progress = answer.get("raft_term"), answer.get("applied_index")
    return found | answering(row.etcd_version, row.db_bytes, *progress, leads=row.role is Role.LEADER)


def _of_round(entry: Mapping[str, Any], answer: Mapping[str, Any] | None) -> dict[str, Any]:
    """The first release has no summary, and its round may not have asked every member."""
    found = silent_row(entry["name"], entry["id"], entry["peer_urls"], is_learner=entry["is_learner"])
    if answer is None:
        return found | {"answers": "unknown"}
    facts = (answer[each] for each in ("version", "db_size_bytes", "raft_term", "applied_index"))
    return found | answering(*facts, leads=answer["leader"] == entry["id"])


def silent_row(name: str, member: str | None, peer_urls: Sequence[str], *, is_learner: bool) -> dict[str, Any]:
    """Return the columns of a member that has not answered."""
    return {
        "instance": name or "(never started)",
        "member": member,
        "state": "learner" if is_learner else "voter",
        "peer": ", ".join(peer_urls),
        "answers": "silent",
        "version": "",
        "term": None,
        "applied": None,
        "db_mb": None,
        "db_bytes": None,
        "unmanaged": False,
    }


def answering(
    version: str | None, db_bytes: int, term: int | None, applied: int | None, *, leads: bool
) -> dict[str, Any]:
    """Return the columns that a member's answer fills."""
    progress = {"term": term, "applied": applied}
    database = {"db_mb": round(db_bytes / 1e6, 1), "db_bytes": db_bytes}
    return {"answers": "leader" if leads else "yes", "version": version, **progress, **database}
