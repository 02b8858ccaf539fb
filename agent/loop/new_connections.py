"""Tries new TLS connections: to the local etcd in every round, and to the other members before the local one restarts.

TLS checks a certificate only in the handshake. So etcd may keep its quorum and answer its agent on old connections,
while it accepts no new client and could not reconnect after a restart. Only a new connection shows that.
"""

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
    """Add this instance's TLS files, and the result of a handshake on each port of the local etcd.

    A port is not tried until etcd is known to serve it: a starting etcd accepts the connection, and lets it wait.
    With the client port, this also tests whether the operator's CA files have changed since etcd loaded them.
    """
    probe = clients.tls
    # `issued` is None until the agent has written its certificates, so there is nothing to try yet. If the agent
    # issues none, it is NOT_ASKED, and the handshakes are made.
    if probe is None or observed.issued is None:
        return observed

    files = try_read(probe.files)
    if isinstance(files, Unknown):
        return replace(observed, tls=files)

    tls = LocalTls(files)
    if not isinstance(observed.process, EtcdRunning):
        return replace(observed, tls=tls)

    # The client port. A leader in etcd's metrics counts too, because TLS itself may be why Status failed.
    client_url = policy.client_url(observed.me.private_ip)
    gave_status = isinstance(observed.local, MemberStatus)
    if gave_status or observed.leader_seen is True:
        refusal = try_read(partial(probe.refusal, client_url, Port.CLIENT))
        bundles_changed = try_read(partial(probe.bundles_changed, observed.process, client_url))
        if isinstance(refusal, Unknown):
            # Silence is a fault only if etcd serves. One that still catches up lets every caller wait.
            refusal = Refusal(refusal.detail, unanswered=True) if gave_status else None
        tls = replace(tls, client_refusal=refusal, bundles_changed=bundles_changed)

    # The peer port. A member needs it to find a leader, so it is also tried without one, if etcd's metrics answer.
    # Only a rejected handshake counts as a fault here, and silence does not.
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    is_member = identity is not None and identity.stage is Stage.MEMBER
    if gave_status or (is_member and not isinstance(observed.leader_seen, Unknown)):
        peer_url = next(iter(observed.process.peer_urls), observed.me.peer_url)
        peer_refusal = try_read(partial(probe.refusal, peer_url, Port.PEER))
        tls = replace(tls, peer_refusal=known_or(peer_refusal, None))

    return replace(observed, tls=tls)


def with_peers_tls(clients: Clients, observed: Observation, memory: Memory) -> Observation:
    """While a restart of the local etcd is due, add whether each other member would accept its new connection.

    Members that gave no status in this round are left out.
    """
    restart_is_due = memory.etcd.must_reload or observed.requested_restart is not None
    if clients.tls is None or not restart_is_due or not isinstance(observed.membership, Membership):
        return observed
    if not isinstance(observed.tls, LocalTls) or not isinstance(observed.disk, Disk) or observed.disk.identity is None:
        return observed

    own_id = observed.disk.identity.member_id
    others = (member for member in observed.membership.members if member.id != own_id)
    answering = (member for member in others if observed.answers.answered(member.id))
    peers_tls = {member.id: _peer(clients, clients.tls, member, observed.tls) for member in answering}
    return replace(observed, peers_tls=peers_tls)


def _peer(clients: Clients, probe: TlsProbe, member: Member, own: LocalTls) -> PeerTls:
    """Return the result of a handshake on this member's peer port, and whether it must restart too, for new CAs."""
    url = member.peer_urls[0]
    peer = PeerTls(try_read(partial(probe.refusal, url, Port.PEER)))

    # `bundles_changed` is NOT_ASKED if the operator's CA files are not in use. The member's agent need not be asked
    # then: for the agents' own CA, `Observation.trusting` shows which members have yet to restart.
    if own.bundles_changed == NOT_ASKED or member.is_unmanaged or clients.agents is None:
        return peer
    return replace(peer, reload_due=try_read(partial(clients.agents.reload_due, urlsplit(url).hostname or "")))
