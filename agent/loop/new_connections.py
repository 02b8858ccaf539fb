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


def with_local_tls(clients: Clients, o: Observation, policy: Policy) -> Observation:
    """Add the TLS files and the handshakes. A port is tried only once served: a starting etcd lets callers wait."""
    probe = clients.tls
    if probe is None or o.issued is None:  # the agent has yet to write the files
        return o
    files = try_read(probe.files)
    if isinstance(files, Unknown):
        return replace(o, tls=files)
    tls = LocalTls(files)
    if not isinstance(o.process, EtcdRunning):
        return replace(o, tls=tls)
    client_url, answers = policy.client_url(o.me.private_ip), isinstance(o.local, MemberStatus)
    if answers or o.leader_seen is True:
        found = try_read(partial(probe.refusal, client_url, Port.CLIENT))
        changed = try_read(partial(probe.bundles_changed, o.process, client_url))
        # An etcd that still catches up lets every caller wait, which says nothing about its certificates.
        refusal = (Refusal(found.detail, unanswered=True) if answers else None) if isinstance(found, Unknown) else found
        tls = replace(tls, client_refusal=refusal, bundles_changed=changed)
    is_member = isinstance(o.disk, Disk) and o.disk.identity is not None and o.disk.identity.stage is Stage.MEMBER
    if answers or (is_member and not isinstance(o.leader_seen, Unknown)):
        peer_url = next(iter(o.process.peer_urls), o.me.peer_url)
        tls = replace(tls, peer_refusal=known_or(try_read(partial(probe.refusal, peer_url, Port.PEER)), None))
    return replace(o, tls=tls)


def with_peers_tls(clients: Clients, o: Observation, memory: Memory) -> Observation:
    """While a restart is due, add what the local etcd would find after it, at each other member that answers."""
    is_due = memory.etcd.must_reload or o.requested_restart is not None
    if clients.tls is None or not is_due or not isinstance(o.membership, Membership):
        return o
    if not isinstance(o.tls, LocalTls) or not isinstance(o.disk, Disk) or o.disk.identity is None:
        return o
    own = o.disk.identity.member_id
    others = (each for each in o.membership.members if each.id != own and o.answers.answered(each.id))
    return replace(o, peers_tls={each.id: _peer(clients, clients.tls, each, o.tls) for each in others})


def _peer(clients: Clients, probe: TlsProbe, member: Member, own: LocalTls) -> PeerTls:
    url = member.peer_urls[0]
    found = PeerTls(try_read(partial(probe.refusal, url, Port.PEER)))
    if own.bundles_changed == NOT_ASKED or member.is_unmanaged or clients.agents is None:
        return found
    return replace(found, reload_due=try_read(partial(clients.agents.reload_due, urlsplit(url).hostname or "")))
