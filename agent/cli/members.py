"""`etcd-asg-agent members`: prints the member list with the status of each member, and changes nothing."""

from __future__ import annotations

import argparse
import json
from typing import Any

from agent.cli.config import add_settings_arguments, load_settings
from agent.cli.plan import plan_round
from agent.daemon.wiring import wire
from agent.model.cluster import Member, MemberStatus
from agent.model.faults import Unavailable
from agent.model.known import Unknown
from agent.system.layout import table

DESCRIPTION = """Reads the member list through a quorum and asks each member for its status. A member that does not
answer is shown as silent, which does not mean that it is dead."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=show_members)


def show_members(args: argparse.Namespace) -> int:
    wired = wire(load_settings(args))
    planned = plan_round(wired)
    membership = planned.observation.membership
    if isinstance(membership, Unknown):
        raise Unavailable(membership.why, f"no quorum answers, so the member list is unknown: {membership}")
    urls = {each.id: each.client_urls[0] for each in membership.members if each.client_urls}
    statuses = wired.clients.etcd.statuses(sorted(urls.values()))
    rows = [_row(each, statuses.get(urls[each.id]) if each.id in urls else None) for each in membership.members]
    if args.json:
        print(json.dumps({"cluster_id": str(membership.cluster_id), "members": rows}, indent=2))
        return 0
    print(f"cluster {membership.cluster_id}, read through {membership.via}")
    for line in table([rows[0].keys(), *(row.values() for row in rows)]):
        print(line)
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
