"""Finds the running cluster into which `give-back` writes keys, and checks that it is the right one and has room.

By default, the cluster must be the newest generation in the bucket. With `--endpoint`, the operator may name a member
of any cluster. The command then only warns if the bucket does not know that cluster.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial

from agent.cli.give_back.key_client import KeyClient
from agent.cli.give_back.members import Members
from agent.cli.shared.cluster import read_newest, urls_of
from agent.cli.shared.quota import quota_in_force
from agent.cli.shared.remote_cluster import read_any_summary
from agent.model.etcd.cluster import AlarmKind
from agent.model.faults import NothingChanged, NothingChangedYet, try_read
from agent.model.ids import ClientUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.units import size
from agent.wiring.clients import Wiring

PAGE_OVERHEAD = 2
"""Keys take up to about this many times their size in the database's pages."""

# The advice if a call has failed because of this machine's own settings.
LOGIN = "check auth.user and auth.password_file, the certificates, and that the role covers the prefix"


@dataclass(frozen=True, slots=True)
class Target:
    """The running cluster that gets the keys."""

    members: Members  # the connection, which moves to another member if the one in use fails
    quota_bytes: int  # the quota of `--set`, or else the lowest that a member's agent reports, or else the setting
    is_own: bool  # the bucket shows that this cluster is the newest generation

    def check(self, stored_bytes: int) -> list[str]:
        """Return what to warn of. Raise Refused if the keys could fill the database, which stops all clients' writes.

        `stored_bytes` is the size of the keys and values to write. If the database's size cannot be read, the operator
        only gets a warning, and must check the room.
        """
        endpoint = self.members.serving()
        warnings = [] if self.is_own else [f"warning: the bucket does not show that {endpoint} is of this cluster."]
        status = try_read(partial(self.members.etcd.status, endpoint))
        if isinstance(status, Unknown):
            return [*warnings, f"warning: check that the database has room for the keys: its size is {status}."]

        # Free pages do not count as room: the quota limits the file, and a large value needs pages in a row.
        needed = stored_bytes * PAGE_OVERHEAD
        room = max(0, self.quota_bytes - status.db_size_bytes)
        if any(AlarmKind.NOSPACE in error for error in status.errors):
            raise NothingChanged("etcd refuses writes, because of the alarm NOSPACE: see `status`")
        if needed > room:
            why = f"they may need {size(needed)}, and its file is {size(room)} below the quota"
            hint = "compact and defragment it first, or raise etcd.quota_backend_bytes and restart the agents and etcd"
            raise NothingChanged(f"these keys could fill the database ({why}): {hint}; see `space`")

        return warnings


def find_target(etcd: KeyClient, named: Sequence[ClientUrl], prefix: bytes, clients: Wiring) -> Target:
    """Return the cluster of the first endpoint that serves `prefix`. Raise Unavailable if no endpoint can be used.

    `prefix` is one of the prefixes to give back: the user's role may allow no read outside them.

    `named` are the URLs of `--endpoint`, which may be any cluster's. Without them, the fleet's instances are tried, and
    only a member of the newest generation is accepted.
    """
    # `serving_cluster` asks for statuses and the member list, which the user's role may not allow.
    newest = read_newest(clients.bucket)
    listing = partial(_endpoints, etcd, named, clients)  # `Members` calls it again when it looks for another member
    listed = listing()

    failures = []
    is_our_fault = False  # a call has failed for this machine's own settings, such as its login
    for endpoint in listed:
        # This is a linearizable read, so it succeeds only at a member that has a quorum.
        position = try_read(partial(etcd.position, endpoint, prefix))
        if isinstance(position, Unknown):
            is_our_fault |= position.why is UnknownReason.OURS
            failures.append(position.detail)
            continue

        cluster_id, revision = position
        is_own = newest is not None and newest.has_formed_as(cluster_id)
        if is_own or named:
            etcd.cluster_id = cluster_id  # from here on, the client rejects the answers of any other cluster
            members = Members(etcd, prefix, endpoint, revision, listing, listed)
            # The agents' summary has the members' quotas. It says nothing about another cluster.
            summary = read_any_summary(clients) if is_own else None
            return Target(members, quota_in_force(summary, clients.settings), is_own)
        failures.append(f"the bucket does not show that {endpoint} belongs to the newest generation")

    why = f"no member can be used ({failures[0]})" if failures else "EC2 lists no running instance"
    hint = LOGIN if is_our_fault else "see `status`, or name a member with --endpoint"
    raise NothingChangedYet(UnknownReason.FAILED, f"{why}; {hint}")


def _endpoints(etcd: KeyClient, named: Sequence[ClientUrl], clients: Wiring) -> Sequence[ClientUrl]:
    """Return the named endpoints, or else the client URLs of the fleet's instances, first those that answer."""
    if named:
        return named
    fleet = clients.cloud.fleet()
    urls = urls_of(clients.policy, fleet)
    answers = etcd.statuses(urls)
    return sorted(urls, key=lambda url: isinstance(answers[url], Unknown))
