"""`etcd-asg-agent members`: prints the member list with the status of each member, and changes nothing.

The list comes from the best source that can be had:

    where the command runs    first choice                     otherwise
    on an instance            a quorum of the members          the local etcd, its files, or the bucket
    elsewhere                 the best informed agent's list   the bucket, if no agent answers

A list that no quorum has confirmed is still printed, because an operator needs it during an outage. The command then
raises Unavailable, so that its exit code is 1. A quorum's list consists of `Member`s. The last known list consists of
`MemberEntry`s, which lack the client URLs.
"""

import argparse
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any
from urllib.parse import urlsplit

from agent.cli.shared import console
from agent.cli.shared.planned_round import plan_round, unlisted
from agent.cli.shared.remote_cluster import is_outside, look, read_fleet
from agent.cli.shared.settings_arguments import add_settings_arguments, load_settings
from agent.decide.situation import current_handover
from agent.model.bucket.catalogue import newest_snapshot
from agent.model.bucket.handover import Handover, is_unmanaged
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.etcd.members import MemberEntry
from agent.model.faults import Unavailable, try_read
from agent.model.host.disk import Data, Disk
from agent.model.ids import ClientUrl, ClusterId, MemberId, is_foreign_name
from agent.model.known import NOT_ASKED, Unknown, UnknownReason, known_or
from agent.model.observation import Observation
from agent.model.units import size
from agent.summary.display.deciding_agent import reaches_quorum
from agent.summary.display.member_list import answering, cluster_id_in, member_rows, silent_row
from agent.summary.intake.last_known_members import LastKnownMembers, last_known_members
from agent.system.layout import table
from agent.system.terminal import one_line
from agent.wiring.clients import Wiring
from agent.wiring.instance import InstanceWiring, wire

DESCRIPTION = """\
Reads the member list through a quorum and asks each member for its status. A
member that does not answer is shown as silent, which does not mean that it is
dead. Without a quorum, it shows the last known list with its source, and exits
with code 1. Off an instance it shows what the cluster's agents see. If none
answers, it shows the last list in the bucket, and exits with code 1."""

NO_QUORUM = "NO QUORUM"
ONLY_IN_JSON = ("db_mb", "db_bytes", "unmanaged")
"""A member's row is a dictionary, whose keys `summary/display/member_list.py` defines. The table omits these keys."""


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.description = DESCRIPTION
    add_settings_arguments(parser)
    parser.add_argument("--json", action="store_true", help="print JSON")
    parser.set_defaults(command=show_members)


def show_members(args: argparse.Namespace) -> int:
    """Print a quorum's member list. Without a quorum, print the last known list and raise Unavailable."""
    settings = load_settings(args)
    clients = Wiring(settings)
    if is_outside(clients):
        return _show_from_outside(clients, as_json=args.json)

    # On an instance, observe as its agent would. `wire` adds the clients of this instance's disk and etcd.
    wiring = wire(settings)
    planned = plan_round(wiring)
    observed = planned.observation
    handover = current_handover(planned.observation, planned.memory)  # names the unmanaged members, if there are any

    membership = observed.membership
    if isinstance(membership, Membership):
        urls = {member.id: url for member in membership.members if (url := wiring.policy.client_url_of(member))}
        rows = _rows(wiring, membership.members, urls, handover)
        _print(membership.cluster_id, membership.via, rows, doubt=None, as_json=args.json)
        return 0

    # No quorum answers, and `membership` is the Unknown that says why. Show the last list that can be found.
    if warning := unlisted(observed):  # EC2's listing has failed
        console.note(f"warning: {warning}")

    last = last_known_members(_with_local_lists(wiring, observed))
    if last is None:
        raise Unavailable(membership.why, f"no quorum answers, so the member list is unknown: {membership.cause}")

    # Such a list has no client URLs. So each member is asked at the host of its first peer URL.
    hosts = {member.id: urlsplit(url).hostname for member in last.members for url in member.peer_urls[:1]}
    urls = {id_: wiring.policy.client_url(host) for id_, host in hosts.items() if host}
    rows = _rows(wiring, last.members, urls, handover)
    _print(last.cluster_id, last.source, rows, NO_QUORUM, as_json=args.json)
    raise Unavailable(
        membership.why, f"no quorum answers, so this list may be outdated ({membership.cause}); see `status`"
    )


def _show_from_outside(wiring: Wiring, *, as_json: bool) -> int:
    """Print the best informed agent's list, or else the bucket's. Raise Unavailable unless a quorum confirms it."""
    sight = look(wiring, read_fleet(wiring))
    if (status := sight.agents.deciding) is not None:
        source = f"the agent on {status['instance']}"
        rows = member_rows(status)
        has_quorum = reaches_quorum(status)
        if rows:
            _print(cluster_id_in(status), source, rows, doubt=None if has_quorum else NO_QUORUM, as_json=as_json)
        if rows and has_quorum:
            return 0
        result = "this list may be outdated" if rows else "the member list is unknown"
        raise Unavailable(UnknownReason.UNREACHABLE, f"no quorum answers {source}, so {result}; see `status`")

    # No agent has answered. The members were not asked, so they must not be shown as silent. A member counts as
    # unmanaged if its name is no instance ID, because agents name their members after their instances.
    assert sight.aws is not None  # `look` reads EC2 and the bucket whenever no agent answers
    if (last := _last_in_bucket(wiring, sight.aws.observed)) is not None:
        rows = [
            _row(member, None) | {"answers": "unknown", "unmanaged": is_foreign_name(member.name)}
            for member in last.members
        ]
        _print(last.cluster_id, last.source, rows, "NO AGENT ANSWERS", as_json=as_json)

    raise sight.agents.failure(wiring.settings, "members")


def _last_in_bucket(wiring: Wiring, observed: Observation) -> LastKnownMembers | None:
    """Return the last member list that the bucket has, or None.

    `observed` has the lists in the reports and in `formed.json`. The newest snapshot's manifest has one too, and is
    read here. A read that has failed only leaves fewer lists to choose from.
    """
    head = known_or(observed.head, None)
    newest = None if head is None else newest_snapshot(head, known_or(observed.snapshots, ()))
    manifest = None if newest is None else try_read(lambda: wiring.bucket.manifest(newest.name))
    return last_known_members(replace(observed, manifest=manifest))


def _with_local_lists(wiring: InstanceWiring, observed: Observation) -> Observation:
    """Return the observation with the member list that this instance has: in its running etcd, or else in its files.

    Those two facts are `own_list` and `survey`. A round reads them only for a recovery, so it leaves them `NOT_ASKED`
    if, for example, the bucket was unreadable. `observed.local` is the local etcd's status, if that etcd answers.
    """
    if observed.own_list == NOT_ASKED and isinstance(observed.local, MemberStatus):
        endpoint = wiring.policy.client_url(observed.me.private_ip)
        observed = replace(observed, own_list=try_read(lambda: wiring.clients.etcd.local_member_list(endpoint)))

    # If etcd has not given its list, inspect its files.
    has_data = isinstance(observed.disk, Disk) and observed.disk.data is Data.PRESENT
    if observed.survey == NOT_ASKED and isinstance(observed.own_list, Unknown) and has_data:
        observed = replace(observed, survey=try_read(wiring.clients.host.inspect_data))
    return observed


def _rows(
    wiring: InstanceWiring,
    members: Sequence[Member | MemberEntry],
    urls: Mapping[MemberId, ClientUrl],
    handover: Handover | None,
) -> list[dict[str, Any]]:
    """Ask the members for their status, and return their rows. `urls` says where to ask each member."""
    # The handover has the URL at which each unmanaged member has answered. That URL replaces the one in `urls`, because
    # the URL that such a member advertises may be unreachable.
    named = handover.members if handover is not None else ()
    urls = {**urls, **{member.id: member.client_url for member in named if member.id is not None and member.client_url}}

    statuses = wiring.clients.etcd.statuses(sorted(set(urls.values())))
    return [
        _row(member, statuses.get(urls[member.id]) if member.id in urls else None)
        | {"unmanaged": is_unmanaged(member, handover)}
        for member in members
    ]


def _row(member: Member | MemberEntry, status: MemberStatus | Unknown | None) -> dict[str, Any]:
    """Return the member's columns. It counts as silent unless the status carries its own ID."""
    row = silent_row(member.name, str(member.id), member.peer_urls, is_learner=member.is_learner)
    if not isinstance(status, MemberStatus) or status.member_id != member.id:  # its address may have been reused
        return row
    progress = (status.raft_term, status.applied_index)
    return row | answering(status.version, status.db_size_bytes, *progress, leads=status.leads)


def _print(
    cluster_id: ClusterId | str | None, source: str, rows: list[dict[str, Any]], doubt: str | None, *, as_json: bool
) -> None:
    """Print the list, which must not be empty, as a table or as JSON.

    `source` says where the list was read. `doubt` says why no quorum has confirmed it, or is None if one has.
    """
    cluster = None if cluster_id is None else str(cluster_id)
    if as_json:
        document = {"cluster_id": cluster, "confirmed": doubt is None, "source": source, "members": rows}
        console.result(document)
        return

    how = "read through" if doubt is None else f"{doubt}: last known list, from"
    heading = one_line(f"cluster {cluster or 'unknown'}, {how} {source}")
    shown = [_cells(row) for row in rows]
    columns = list(shown[0])
    console.say(heading, *table([columns, *(list(cells.values()) for cells in shown)]))


def _cells(row: dict[str, Any]) -> dict[str, Any]:
    """Return a member's cells in the table, by column."""
    cells = {column: value for column, value in row.items() if column not in ONLY_IN_JSON}
    state = f"{row['state']}, unmanaged" if row["unmanaged"] else row["state"]
    return cells | {"state": state, "database": None if row["db_bytes"] is None else size(row["db_bytes"])}
