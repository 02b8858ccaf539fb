"""`etcd-asg-agent status`: prints the latest round of the agent on this instance.

It needs only one HTTP request. To start quickly, it must not import the rules or the clients.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Iterator, Mapping
from typing import Any

from agent.cli.config import add_settings_arguments, load_settings
from agent.daemon.status_client import read_agent_status
from agent.model.known import UnknownReason
from agent.system.layout import labelled

DESCRIPTION = "Shows the latest round of the agent on this instance, from its /status page at http.listen."


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=show_status)


def show_status(args: argparse.Namespace) -> int:
    settings = load_settings(args)
    status = read_agent_status(settings)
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
    yield from labelled("instance", [status.get("instance", "unknown")])
    hold = status.get("hold") or {}
    yield from labelled("HELD", [f"by {hold['who']}: {hold['why'] or 'no reason given'}"] if "who" in hold else [])
    yield from labelled("decision", [f"{decision.get('action', 'none yet')} (rule {decision.get('rule', '-')})"])
    hint = (decision.get("details") or {}).get("hint")
    waiting = f"waiting {status['waiting']}" if "waiting" in status else "-"
    yield from reason_lines(decision.get("because", waiting), recovery)
    yield from labelled("what to do", [hint] if hint else [])
    yield from labelled("runbook", [decision["runbook"]] if decision.get("runbook") else [])
    if recovery and recovery.get("since"):
        yield from labelled("no quorum since", [recovery["since"]])
    work = observation.get("work") or {}
    if work.get("state") == "working":
        yield from labelled("work", [f"{work['task']}, {work['bytes_done'] / 1e6:.0f} MB so far"])
    yield from labelled("etcd version", status.get("version_notes") or ())
    yield from _hazard_lines(status.get("hazards") or {})
    unknown = {name: value["unknown"] for name, value in observation.items() if _is_unknown(value)}
    yield from labelled("unknown", [f"{name}: {each['why']} {each['detail']}" for name, each in unknown.items()])


def reason_lines(because: str, recovery: Mapping[str, Any] | None) -> Iterator[str]:
    """Yield the reason, with the recovery blockers at its end moved to lines of their own."""
    yield from labelled("because", [because.partition("; recovery waits for ")[0]])
    if recovery is not None:
        lost = ["proven: the cluster can never have a leader again"] if recovery["proven_lost"] else []
        yield from labelled("loss", lost)
        yield from labelled("recovery waits", [f"{each['who']}: {each['why']}" for each in recovery["blockers"]])


def _hazard_lines(hazards: Mapping[str, Any]) -> Iterator[str]:
    """Yield each hazard with its consequence and the command that fixes it."""
    for each in hazards.get("found") or ():
        lines = [each["fact"], f"so:  {each['consequence']}", f"fix: {each['command']}"]
        yield from labelled("hazard", lines)
    reasons = dict[str, list[str]]()
    for what, why in (hazards.get("unknown") or {}).items():
        if why["why"] != UnknownReason.NOT_ASKED:
            reasons.setdefault(why["detail"] or why["why"], []).append(what)
    yield from labelled("hazards unknown", [f"{', '.join(what)}: {why}" for why, what in reasons.items()])


def _is_unknown(value: Any) -> bool:
    return isinstance(value, dict) and "unknown" in value
