"""The read-only commands `plan`, `status` and `members`."""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Any

from agent.cli.config import load_settings
from agent.daemon.status_client import ask_the_agent
from agent.daemon.wiring import Wired, wire
from agent.decide import Reads, decide
from agent.decide.holding import hold_on
from agent.loop.rounds import plan
from agent.model.actions import Action, AlertOperator
from agent.model.cluster import Member, Membership, MemberStatus
from agent.model.faults import Unavailable
from agent.model.generation import GenerationRecord
from agent.model.hold import Hold
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory, remember
from agent.model.names import external_name
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.round import Round
from agent.safety.checks import failed_checks, rejected
from agent.system.terminal import one_line
from agent.telemetry import describe
from agent.telemetry.recovery import judge, report_line, verdict

A_DAY = timedelta(days=1)


def show_plan(args: argparse.Namespace) -> int:
    """Observe and decide as the agent would, and print the result without acting."""
    wired = wire(load_settings(args))
    planned = _plan_round(wired)
    if args.json:
        print(json.dumps(describe.whole_round(planned, judge(planned, wired.policy)), indent=2))
        return 0
    for line in plan_lines(planned, wired.policy):
        print(line)
    return 0


def plan_lines(planned: Round, policy: Policy) -> Iterator[str]:
    """Yield the observation, the decision and its reason, with one line for each blocker of a recovery."""
    for name, value in describe.evidence(planned.observation).items():
        yield from _labelled(name, _evidence_lines(planned.observation, name, value))
    yield ""
    hold = hold_on(planned.observation, planned.memory)
    yield from _labelled("HELD", [str(hold)] if isinstance(hold, Hold) else [])
    yield from _labelled("decision", [f"{external_name(planned.decided.action)} (rule {planned.decided.rule})"])
    judged = judge(planned, policy)
    recovery = None if judged is None else verdict(judged)
    yield from _reason_lines(planned.decided.because, recovery)
    yield from _what_to_do(planned.decided.action)
    for objection in planned.objections:
        yield from _labelled("rejected", [objection])


def _what_to_do(action: Action) -> Iterator[str]:
    entry = describe.runbook(action)
    yield from _labelled("what to do", [action.hint] if isinstance(action, AlertOperator) else [])
    yield from _labelled("runbook", [] if entry is None else [entry])


def _evidence_lines(o: Observation, name: str, value: Any) -> list[str]:
    """Return the lines for one observed fact. Reports get one line each, and snapshots are summarized."""
    if name == "reports" and not isinstance(o.reports, Unknown) and o.reports:
        return [report_line(each) for each in o.reports]
    if name == "snapshots" and not isinstance(o.snapshots, Unknown) and o.snapshots:
        sound = [each for each in o.snapshots if each.usable]
        newest = f"; the newest is {sound[-1].name}, {sound[-1].age_seconds:.0f} s old" if sound else ""
        return [f"{len(sound)} of {len(o.snapshots)} are sound{newest}"]
    return [value if isinstance(value, str) else json.dumps(value)]


def _reason_lines(because: str, recovery: Mapping[str, Any] | None) -> Iterator[str]:
    """Yield the reason, with the recovery blockers at its end moved to lines of their own."""
    yield from _labelled("because", [because.partition("; recovery waits for ")[0]])
    if recovery is not None:
        lost = ["proven: the cluster can never have a leader again"] if recovery["proven_lost"] else []
        yield from _labelled("loss", lost)
        yield from _labelled("recovery waits", [f"{each['who']}: {each['why']}" for each in recovery["blockers"]])


def _labelled(label: str, lines: Iterable[str]) -> Iterator[str]:
    for number, line in enumerate(lines):
        yield one_line(f"{'' if number else label:>18}  {line}")


def _plan_round(wired: Wired) -> Round:
    """Plan a round. Without a quorum, plan again as if it had been lost long ago, so that recovery is evaluated."""
    now = wired.clients.clock.now()
    asked_at: dict[str, datetime] = {Reads.BUCKET: now + A_DAY}  # skip the bucket check, which writes a probe
    first = plan(wired.clients, wired.me, Memory(asked_at=asked_at), wired.policy)
    o = first.observation
    if not isinstance(o.membership, Unknown) or not isinstance(o.head, GenerationRecord):
        return first
    long_ago = now - A_DAY  # the running agents have known these facts for a while, so skip the grace periods
    backdated = replace(
        first.memory,
        asked_at=asked_at,
        no_quorum_since=long_ago,
        leaderless_since=None,
        ended_since=dict.fromkeys(first.memory.ended_since, long_ago),
        listed_at=tuple(now - timedelta(seconds=ago) for ago in range(300, 0, -30)),
    )
    second = plan(wired.clients, wired.me, backdated, wired.policy)
    return with_reported_leader_loss(second, backdated, wired.policy)


def with_reported_leader_loss(second: Round, backdated: Memory, policy: Policy) -> Round:
    """Decide the round again, with the time without a leader taken from the reports."""
    o = second.observation
    if not isinstance(o.membership, Unknown):
        return second
    since = _leaderless_since(o)
    known = remember(replace(backdated, no_quorum_since=since, leaderless_since=since), o, policy)
    decided = decide(o, known, policy)
    objections = failed_checks(decided, o, known)
    decision = rejected(decided, objections) if objections else decided
    return replace(second, memory=known, decided=decided, objections=objections, decision=decision)


def _leaderless_since(o: Observation) -> datetime:
    """Return when the leader was lost: by this instance's report, else by the earliest report, else now."""
    reports = [] if isinstance(o.reports, Unknown) else [each.report for each in o.reports]
    local = [each for each in reports if each.instance == o.me.instance]
    times = [each.leaderless_since for each in local or reports if each.leaderless_since is not None]
    return min(times, default=o.now)


def show_status(args: argparse.Namespace) -> int:
    """Print the latest round of the running agent."""
    settings = load_settings(args)
    status = ask_the_agent(settings)
    if args.json:
        print(json.dumps(status, indent=2))
        return 0
    for line in status_lines(status):
        print(line)
    return 0


def status_lines(status: Mapping[str, Any]) -> Iterator[str]:
    """Yield a summary of `/status`: decision, reason, running task, hazards and unknown facts."""
    decision, observation = status.get("decision") or {}, status.get("observation") or {}
    recovery = status.get("recovery")
    yield from _labelled("instance", [status.get("instance", "unknown")])
    hold = status.get("hold") or {}
    yield from _labelled("HELD", [f"by {hold['who']}: {hold['why'] or 'no reason given'}"] if "who" in hold else [])
    yield from _labelled("decision", [f"{decision.get('action', 'none yet')} (rule {decision.get('rule', '-')})"])
    hint = (decision.get("details") or {}).get("hint")
    waiting = f"waiting {status['waiting']}" if "waiting" in status else "-"
    yield from _reason_lines(decision.get("because", waiting), recovery)
    yield from _labelled("what to do", [hint] if hint else [])
    yield from _labelled("runbook", [decision["runbook"]] if decision.get("runbook") else [])
    if recovery and recovery.get("since"):
        yield from _labelled("no quorum since", [recovery["since"]])
    work = observation.get("work") or {}
    if work.get("state") == "working":
        yield from _labelled("work", [f"{work['task']}, {work['bytes_done'] / 1e6:.0f} MB so far"])
    yield from _labelled("etcd version", status.get("version_notes") or ())
    yield from _hazard_lines(status.get("hazards") or {})
    unknown = {name: value["unknown"] for name, value in observation.items() if _is_unknown(value)}
    yield from _labelled("unknown", [f"{name}: {each['why']} {each['detail']}" for name, each in unknown.items()])


def _hazard_lines(hazards: Mapping[str, Any]) -> Iterator[str]:
    """Yield each hazard with its consequence and the command that fixes it."""
    for each in hazards.get("found") or ():
        lines = [each["fact"], f"so:  {each['consequence']}", f"fix: {each['command']}"]
        yield from _labelled("hazard", lines)
    reasons = dict[str, list[str]]()
    for what, why in (hazards.get("unknown") or {}).items():
        if why["why"] != UnknownReason.NOT_ASKED:
            reasons.setdefault(why["detail"] or why["why"], []).append(what)
    yield from _labelled("hazards unknown", [f"{', '.join(what)}: {why}" for why, what in reasons.items()])


def _is_unknown(value: Any) -> bool:
    return isinstance(value, dict) and "unknown" in value


def show_members(args: argparse.Namespace) -> int:
    """Print the member list with the status of each member."""
    wired = wire(load_settings(args))
    planned = _plan_round(wired)
    membership = planned.observation.membership
    if isinstance(membership, Unknown):
        raise Unavailable(membership.why, f"no quorum answers, so the member list is unknown: {membership}")
    urls = {each.id: each.client_urls[0] for each in membership.members if each.client_urls}
    statuses = wired.clients.etcd.statuses(sorted(urls.values()))
    rows = [_row(each, statuses.get(urls[each.id]) if each.id in urls else None) for each in membership.members]
    if args.json:
        print(json.dumps({"cluster_id": str(membership.cluster_id), "members": rows}, indent=2))
        return 0
    _print_table(membership, rows)
    return 0


def _row(member: Member, status: MemberStatus | Unknown | None) -> dict[str, Any]:
    row: dict[str, Any] = {
        "instance": member.name or "(never started)",
        "member": str(member.id),
        "state": "learner" if member.is_learner else "voter",
        "peer": ", ".join(member.peer_urls),
    }
    if not isinstance(status, MemberStatus):
        return row | {"answers": "silent", "version": "", "term": None, "applied": None, "db_mb": None}
    return row | {
        "answers": "leader" if status.leads else "yes",
        "version": status.version,
        "term": status.raft_term,
        "applied": status.applied_index,
        "db_mb": round(status.db_size_bytes / 1e6, 1),
    }


def _print_table(membership: Membership, rows: list[dict[str, Any]]) -> None:
    print(f"cluster {membership.cluster_id}, read through {membership.via}")
    shown = [{key: "-" if value is None else one_line(str(value)) for key, value in row.items()} for row in rows]
    widths = {key: max(len(key), *(len(row[key]) for row in shown)) for key in shown[0]}
    for row in [{key: key for key in widths}, *shown]:
        print("  ".join(f"{row[key]:<{width}}" for key, width in widths.items()).rstrip())
