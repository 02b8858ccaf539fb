"""Finds the member that `give-back` writes through, and checks that its cluster is the right one and has room."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from agent.cli.open_snapshot import Snapshots
from agent.daemon.wiring import operator_clients
from agent.etcd.key_client import KeyClient
from agent.model.cluster import MemberStatus
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import ClientUrl, ClusterId
from agent.model.known import Unknown, UnknownReason
from agent.settings.schema import Settings
from agent.summary.wording import size

PAGE_OVERHEAD = 1.5
"""Keys take up to about this many times their size in the database's pages."""

HINT = "name a member with --endpoint; for a login, set auth.user and auth.password_file, or pass --cert"


@dataclass(frozen=True, slots=True)
class Target:
    endpoint: ClientUrl
    cluster_id: ClusterId
    room_bytes: int | None  # below the quota; None: unknown
    warnings: tuple[str, ...]

    def require_room(self, stored_bytes: int) -> None:
        """Raise Refused if the keys could fill the database. etcd would then refuse the writes of all clients."""
        if self.room_bytes is not None and stored_bytes * PAGE_OVERHEAD > self.room_bytes:
            room = f"{size(self.room_bytes)} are left below etcd.quota_backend_bytes"
            raise Refused(f"nothing was changed: these keys could fill the database, because {room}; see `space`")


def find_target(
    etcd: KeyClient, named: Sequence[ClientUrl], prefix: bytes, settings: Settings, snapshots: Snapshots
) -> Target:
    """Return the first endpoint that serves the prefix. One that EC2 lists must be of the newest generation."""
    formed = None if snapshots.head is None else snapshots.bucket.formed(snapshots.head.generation)
    failures = []
    for endpoint in named or _listed_by_ec2(etcd, settings):
        found = try_read(partial(etcd.position, endpoint, prefix))
        if isinstance(found, Unknown):
            failures.append(found.detail)
        elif formed is not None and found[0] == formed.cluster_id:
            return _target(etcd, endpoint, found[0], settings, ())
        elif named:
            warning = f"warning: the bucket does not show that {endpoint} belongs to {settings.cluster.name}."
            return _target(etcd, endpoint, found[0], settings, (warning,))
        else:
            failures.append(f"the bucket does not show that {endpoint} belongs to the newest generation")
    why = failures[0] if failures else "EC2 lists no running instance"
    raise Unavailable(UnknownReason.UNREACHABLE, f"nothing was changed: no member serves the prefix ({why}): {HINT}")


def _listed_by_ec2(etcd: KeyClient, settings: Settings) -> list[ClientUrl]:
    """Return the client URLs of the fleet's instances, first those that answer."""
    clients = operator_clients(settings)
    fleet = clients.cloud.fleet(frozenset(), desired_capacity_too=False)
    urls = sorted({url for each in fleet.up if each.private_ip for url in clients.policy.client_urls(each.private_ip)})
    answers = etcd.statuses(urls)
    return sorted(urls, key=lambda url: (isinstance(answers[url], Unknown), clients.policy.is_second_choice(url)))


def _target(
    etcd: KeyClient, endpoint: ClientUrl, cluster_id: ClusterId, settings: Settings, warnings: tuple[str, ...]
) -> Target:
    status = try_read(partial(etcd.status, endpoint))
    if isinstance(status, MemberStatus):
        room_bytes = max(0, settings.etcd.quota_backend_bytes - status.db_size_in_use_bytes)
        return Target(endpoint, cluster_id, room_bytes, warnings)
    unknown = f"warning: check that the database has room for the keys: its size is {status}."
    return Target(endpoint, cluster_id, None, (*warnings, unknown))
