"""`adopt status` and `release status`: the phase, the members, and the clients of those that are to leave.

In this module, "clients" are the applications that use etcd. `via` is the value of `--via`: a command such as ssh,
with which their addresses are listed on a member's machine. `facts.entry` is the handover's state in the bucket. It is
None if no handover has begun, and also in an adoption that has written only its record.
"""

from collections.abc import Iterable, Iterator, Mapping

from agent.cli.adopt.plan.steps import next_step
from agent.cli.adopt.plan.values import COMMANDS, Done, Facts, Goal, Request, Step
from agent.cli.shared import console, member_clients
from agent.cli.shared.member_clients import MemberClients
from agent.etcd.channels import TlsFiles
from agent.model.bucket.handover import Direction, Phase
from agent.model.etcd.cluster import Member, MemberStatus
from agent.model.known import Unknown
from agent.model.units import timestamp
from agent.system.layout import table

GOALS = {phase: goal for goal in Goal for phase in goal.value}
"""The goal that each phase belongs to. For example, TAKING_OVER and TAKEN_OVER belong to TAKE_OVER."""

HEADINGS = ("NAME", "ID", "AGENT", "ROLE", "ETCD", "URL")


def show(facts: Facts, asked: Direction, tls: TlsFiles | None, via: str | None, *, as_json: bool) -> int:
    """Print the status, and return the exit code: 1 if no quorum answers.

    `asked` says whether `adopt status` or `release status` was run. If no handover has begun, it chooses the side whose
    clients are shown. Otherwise the handover's own direction does.
    """
    clients = clients_of(_leaving_at_finish(facts, facts.direction or asked), facts, tls, via)
    if as_json:
        console.result(_document(facts, clients))
    else:
        console.say(*_lines(facts, clients))
    return 1 if isinstance(facts.membership, Unknown) else 0


def _leaving_at_finish(facts: Facts, direction: Direction) -> list[Member]:
    """Return the members that `--finish` removes. Their clients have to move first."""
    if direction is Direction.ADOPT:
        return [member for member in facts.members if member.is_unmanaged]
    return [member for member in facts.members if not member.is_unmanaged]


def clients_of(
    members: Iterable[Member], facts: Facts, tls: TlsFiles | None, via: str | None
) -> dict[Member, MemberClients]:
    """Return the clients of each of these members that answers. `tls` has the certificates with which to ask."""
    urls = {member: facts.urls[member.id] for member in members if member.id in facts.urls}
    clients_by_url = member_clients.read_clients(list(urls.values()), tls, via)
    return {member: clients_by_url[url] for member, url in urls.items()}


# ---- as JSON ---------------------------------------------------------------------------------------------------------


def _document(facts: Facts, clients: Mapping[Member, MemberClients]) -> dict[str, object]:
    """Return the JSON document. `clients` has only the members that are to leave, and the others get null."""
    entry = facts.entry
    return {
        "direction": facts.direction,
        "phase": facts.phase,
        "by": entry and entry.by,
        "at": entry and entry.at.isoformat(),
        "quorum": not isinstance(facts.membership, Unknown),
        "members": [_member_document(member, facts, clients.get(member)) for member in facts.members],
        "next": dict(_next(facts)),
    }


def _member_document(member: Member, facts: Facts, clients: MemberClients | None) -> dict[str, object]:
    status = facts.statuses.get(member.id)
    return {
        "name": _name(member, facts),
        "id": str(member.id),
        "agent": not member.is_unmanaged,
        "role": role_of(member, status),
        "answers": status is not None,
        "etcd": status and status.version,
        "url": facts.urls.get(member.id),
        "clients": None if clients is None else member_clients.document(clients, _fleet_addresses(facts)),
    }


# ---- as text ---------------------------------------------------------------------------------------------------------


def _lines(facts: Facts, clients: Mapping[Member, MemberClients]) -> Iterator[str]:
    yield _headline(facts)
    if facts.members:
        yield ""
        yield from table([HEADINGS, *(_row(member, facts) for member in facts.members)])
    else:
        yield "No quorum answers."

    for member, its_clients in clients.items():
        yield ""
        yield f"Clients of {member}:"
        yield from (f"  {line}" for line in member_clients.describe(its_clients, _fleet_addresses(facts)))
    if commands := list(_next(facts)):
        yield ""
        yield from table(commands)


def _headline(facts: Facts) -> str:
    if facts.direction is None:
        return "No handover has begun in this generation."
    if facts.entry is None:
        return "adopt: the record is written, and no agent joins yet"
    entry = facts.entry
    return f"{entry.direction} is in the phase {entry.phase}, set by {entry.by} at {timestamp(entry.at)}"


def _row(member: Member, facts: Facts) -> tuple[str | None, ...]:
    status = facts.statuses.get(member.id)
    has_agent = "no" if member.is_unmanaged else "yes"
    version = "does not answer" if status is None else status.version
    return _name(member, facts), str(member.id), has_agent, role_of(member, status), version, facts.urls.get(member.id)


# ---- for both --------------------------------------------------------------------------------------------------------


def _name(member: Member, facts: Facts) -> str:
    """Return the member's name. One that has not started has a name only in the handover's entry."""
    return facts.entry.name_of(member) if facts.entry else member.name


def _fleet_addresses(facts: Facts) -> list[str]:
    """Return the instances' addresses, by which an agent's connections are told from those of other clients."""
    return (
        []
        if isinstance(facts.fleet, Unknown)
        else [instance.private_ip for instance in facts.fleet.up if instance.private_ip]
    )


def role_of(member: Member, status: MemberStatus | None) -> str:
    return "learner" if member.is_learner else "leader" if status and status.leads else "voter"


def _next(facts: Facts) -> Iterator[tuple[str, str]]:
    """Yield each command that makes sense now, with what it would do first. Nothing is carried out."""
    if facts.direction is None:
        return

    # While both sides share the cluster, all three goals are open. In any other phase, only its own goal is shown.
    # An adoption without an entry has no phase yet, and shows the goal of a plain `adopt`.
    current_goal = GOALS[facts.phase or Phase.SHARED]
    for goal in list(Goal) if facts.phase is Phase.SHARED else [current_goal]:
        # `by` is the operator's name for a new entry. It can be empty, because no entry is written.
        first = next_step(facts, Request(facts.direction, goal, by=""))
        state = "can go on" if isinstance(first, Step) else "done" if isinstance(first, Done) else "not now"
        yield COMMANDS[facts.direction, goal], f"{state}: {first.text}"
