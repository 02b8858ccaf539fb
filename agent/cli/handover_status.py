"""`adopt status` and `release status`: the phase, the members, and the clients of those that are to leave."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from agent.cli import member_clients
from agent.cli.member_clients import MemberClients
from agent.decide.handover.steps import next_step
from agent.decide.handover.values import COMMANDS, Done, Facts, Goal, Request, Step
from agent.etcd.channels import TlsFiles
from agent.model.cluster import Member, MemberStatus
from agent.model.handover import Direction, Phase
from agent.model.known import Unknown
from agent.system.layout import table
from agent.system.terminal import one_line

GOALS = {phase: goal for goal in Goal for phase in goal.value}
COLUMNS = ("name", "id", "agent", "role", "etcd", "url")


def show(facts: Facts, asked: Direction, tls: TlsFiles | None, via: str | None, *, as_json: bool) -> int:
    """Print the status. Return 1 if no quorum answers."""
    entry = facts.entry
    direction = entry.direction if entry is not None else Direction.ADOPT if facts.record.is_adopted else None
    members, adopts = facts.members, (direction or asked) is Direction.ADOPT
    clients = clients_of([each for each in members if each.is_unmanaged == adopts], facts, tls, via)
    agents = () if isinstance(facts.fleet, Unknown) else [each.private_ip for each in facts.fleet.up if each.private_ip]
    document: dict[str, Any] = {
        "direction": direction,
        "phase": facts.phase,
        "by": entry and entry.by,
        "at": entry and entry.at.isoformat(),
        "quorum": not isinstance(facts.membership, Unknown),
        "members": [_member(each, facts, clients, agents) for each in members],
        "next": dict(_next(facts, direction)) if direction else {},
    }
    if as_json:
        print(json.dumps(document, indent=2))
    else:
        print(*map(one_line, _lines(document, clients, agents)), sep="\n")
    return 0 if document["quorum"] else 1


def clients_of(
    members: Iterable[Member], facts: Facts, tls: TlsFiles | None, via: str | None
) -> dict[Member, MemberClients]:
    """Return the clients of each of these members that answers."""
    urls = {each: facts.urls[each.id] for each in members if each.id in facts.urls}
    read = member_clients.read_clients(list(urls.values()), tls, via)
    return {member: read[url] for member, url in urls.items()}


def _member(
    member: Member, facts: Facts, clients: Mapping[Member, MemberClients], agents: Collection[str]
) -> dict[str, object]:
    status = facts.statuses.get(member.id)
    return {
        "name": facts.entry.name_of(member) if facts.entry else member.name,
        "id": str(member.id),
        "agent": not member.is_unmanaged,
        "role": role_of(member, status),
        "answers": status is not None,
        "etcd": status and status.version,
        "url": facts.urls.get(member.id),
        "clients": member_clients.document(clients[member], agents) if member in clients else None,
    }


def role_of(member: Member, status: MemberStatus | None) -> str:
    return "learner" if member.is_learner else "leader" if status and status.leads else "voter"


def _next(facts: Facts, direction: Direction) -> Iterator[tuple[str, str]]:
    """Yield each command that makes sense now, with what it would do first."""
    goal = GOALS[facts.phase or Phase.SHARED]
    for each in list(Goal) if facts.phase is Phase.SHARED else [goal]:
        first = next_step(facts, Request(direction, each, by=""))
        state = "can go on" if isinstance(first, Step) else "done" if isinstance(first, Done) else "not now"
        yield COMMANDS[direction, each], f"{state}: {first.text}"


def _lines(
    document: Mapping[str, Any], clients: Mapping[Member, MemberClients], agents: Collection[str]
) -> Iterator[str]:
    if document["direction"] is None:
        yield "No handover has begun in this generation."
    elif document["phase"] is None:
        yield "adopt: the record is written, and no agent joins yet"
    else:
        yield f"{document['direction']}: {document['phase']}, set by {document['by']} at {document['at'][:19]}Z"
    shown = (
        each | {"agent": "yes" if each["agent"] else "no", "etcd": each["etcd"] or "does not answer"}
        for each in document["members"]
    )
    rows = [[each[column] for column in COLUMNS] for each in shown]
    yield from ("", *table([[each.upper() for each in COLUMNS], *rows])) if rows else ("No quorum answers.",)
    for member, found in clients.items():
        yield from ("", f"Clients of {member}:", *(f"  {line}" for line in member_clients.describe(found, agents)))
    if document["next"]:
        yield from ("", *table(document["next"].items()))
