"""Finds the member that `give-back` writes through, and checks that its cluster is the right one and has room."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from agent.cli.give_back.key_client import KeyClient
from agent.cli.shared.cluster import urls_of
from agent.model.etcd.cluster import AlarmKind
from agent.model.faults import Refused, Unavailable, try_read
from agent.model.ids import ClientUrl, ClusterId
from agent.model.known import Unknown, UnknownReason
from agent.model.units import size
from agent.wiring.clients import Wiring

PAGE_OVERHEAD = 2
"""Keys take up to about this many times their size in the database's pages."""

LOGIN = "check auth.user and auth.password_file, the certificates, and that the role covers the prefix"


@dataclass(frozen=True, slots=True)
class Target:
    etcd: KeyClient
    endpoint: ClientUrl
    cluster_id: ClusterId
    revision: int
    quota_bytes: int
    is_own: bool  # the bucket shows that it is the newest generation

    def check(self, stored_bytes: int) -> list[str]:
        """Return what to warn of. Raise Refused if the keys could fill the database, which stops all clients' writes.

        Free pages do not count as room: the quota limits the file, and a large value needs pages in a row.
        """
        found = [] if self.is_own else [f"warning: the bucket does not show that {self.endpoint} is of this cluster."]
        status = try_read(partial(self.etcd.status, self.endpoint))
        if isinstance(status, Unknown):
            return [*found, f"warning: check that the database has room for the keys: its size is {status}."]
        needed = stored_bytes * PAGE_OVERHEAD
        room = max(0, self.quota_bytes - status.db_size_bytes)
        if any(AlarmKind.NOSPACE in each for each in status.errors):
            raise Refused("nothing was changed: etcd refuses writes, because of the alarm NOSPACE: see `status`")
        if needed > room:
            why = f"they may need {size(needed)}, and its file is {size(room)} below etcd.quota_backend_bytes"
            hint = "compact and defragment it first, or raise the quota; see `space`"
            raise Refused(f"nothing was changed: these keys could fill the database ({why}): {hint}")
        return found


def find_target(etcd: KeyClient, named: Sequence[ClientUrl], prefix: bytes, clients: Wiring) -> Target:
    """Return the first endpoint that serves the prefix. One that EC2 lists must be of the newest generation."""
    head = clients.bucket.head(None)
    formed = None if head is None else clients.bucket.formed(head.generation)
    failures, is_local = [], False
    for endpoint in named or _listed_by_ec2(etcd, clients):
        found = try_read(partial(etcd.position, endpoint, prefix))
        if isinstance(found, Unknown):
            is_local |= found.why is UnknownReason.OURS
            failures.append(found.detail)
        elif (is_own := formed is not None and found[0] == formed.cluster_id) or named:
            return Target(etcd, endpoint, *found, clients.settings.etcd.quota_backend_bytes, is_own)
        else:
            failures.append(f"the bucket does not show that {endpoint} belongs to the newest generation")
    why = f"no member can be used ({failures[0]})" if failures else "EC2 lists no running instance"
    hint = LOGIN if is_local else "see `status`, or name a member with --endpoint"
    raise Unavailable(UnknownReason.FAILED, f"nothing was changed: {why}; {hint}")


def _listed_by_ec2(etcd: KeyClient, clients: Wiring) -> list[ClientUrl]:
    """Return the client URLs of the fleet's instances, first those that answer."""
    fleet = clients.cloud.fleet(frozenset(), desired_capacity_too=False)
    urls = urls_of(clients.policy, fleet)
    answers = etcd.statuses(urls)
    return sorted(urls, key=lambda url: isinstance(answers[url], Unknown))
