"""Tries new TLS connections: to the local etcd in every round, and to the other members before it restarts."""

from __future__ import annotations

from functools import partial
from urllib.parse import urlsplit

from agent.interfaces import Clients, TlsProbe
from agent.model.copying import replace
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.faults import try_read
from agent.model.host.disk import Disk, EtcdRunning, Stage
from agent.model.host.tls import LocalTls, PeerTls, Port, Refusal
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


def with_local_tls(clients: Clients, observed: Observation, policy: Policy) -> Observation:
    """Add the TLS files and the handshakes. A port is tried only once served: a starting etcd lets callers wait."""
    probe = clients.tls
    if probe is None or observed.issued is None:  # the agent has yet to write the files
        return observed

    files = try_read(probe.files)
    if isinstance(files, Unknown):
        return replace(observed, tls=files)

    tls = LocalTls(files)
    if not isinstance(observed.process, EtcdRunning):
        return replace(observed, tls=tls)

    client_url = policy.client_url(observed.me.private_ip)
    answers = isinstance(observed.local, MemberStatus)
    if answers or observed.leader_seen is True:
        found = try_read(partial(probe.refusal, client_url, Port.CLIENT))
        changed = try_read(partial(probe.bundles_changed, observed.process, client_url))
        # An etcd that still catches up lets every caller wait, which says nothing about its certificates.
        refusal = (Refusal(found.detail, unanswered=True) if answers else None) if isinstance(found, Unknown) else found
        tls = replace(tls, client_refusal=refusal, bundles_changed=changed)

    is_member = (
        isinstance(observed.disk, Disk)
        and observed.disk.identity is not None
        and observed.disk.identity.stage is Stage.MEMBER
    )
    if answers or (is_member and not isinstance(observed.leader_seen, Unknown)):
        peer_url = next(iter(observed.process.peer_urls), observed.me.peer_url)
        tls = replace(tls, peer_refusal=known_or(try_read(partial(probe.refusal, peer_url, Port.PEER)), None))

    return replace(observed, tls=tls)


def with_peers_tls(clients: Clients, observed: Observation, memory: Memory) -> Observation:
    """While a restart is due, add what the local etcd would find after it, at each other member that answers."""
    is_due = memory.etcd.must_reload or observed.requested_restart is not None
    if clients.tls is None or not is_due or not isinstance(observed.membership, Membership):
        return observed
    if not isinstance(observed.tls, LocalTls) or not isinstance(observed.disk, Disk) or observed.disk.identity is None:
        return observed
    own = observed.disk.identity.member_id
    others = (
        member for member in observed.membership.members if member.id != own and observed.answers.answered(member.id)
    )
    return replace(
        observed, peers_tls={member.id: _peer(clients, clients.tls, member, observed.tls) for member in others}
    )


def _peer(clients: Clients, probe: TlsProbe, member: Member, own: LocalTls) -> PeerTls:
    url = member.peer_urls[0]
    found = PeerTls(try_read(partial(probe.refusal, url, Port.PEER)))
    if own.bundles_changed == NOT_ASKED or member.is_unmanaged or clients.agents is None:
        return found
    return replace(found, reload_due=try_read(partial(clients.agents.reload_due, urlsplit(url).hostname or "")))
