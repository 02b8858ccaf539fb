"""Reads the CAs, and tries new TLS connections: to the local etcd in every round, and at times to the other members.

TLS checks a certificate only in the handshake. So etcd may keep its quorum and answer its agent on old connections,
while it accepts no new client and could not reconnect after a restart. Only a new connection shows that.

A handshake (`probe.refusal`) has three results: None if it succeeded, a `Refusal` that says why it failed, or an
Unknown if there was no answer. Each caller below says what silence means for its port.
"""

from functools import partial
from urllib.parse import urlsplit

from agent.decide.alerts.settings import is_about_to_join
from agent.interfaces import Clients, TlsProbe
from agent.loop.facts import Reads
from agent.loop.reads.other_members import answering_urls
from agent.model.copying import replace
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.faults import try_read
from agent.model.host.disk import Disk, EtcdRunning, Stage
from agent.model.host.tls import LocalTls, PeerTls, Port, Refusal
from agent.model.known import NOT_ASKED, Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.settings.shared_settings import is_tls


def with_local_tls(clients: Clients, observed: Observation, policy: Policy) -> Observation:
    """Add this instance's TLS files, and the result of a handshake on each port of the local etcd.

    A port is not tried until etcd is known to serve it: a starting etcd accepts the connection, and lets it wait. An
    untried port has no refusal. This also reads `bundles_changed`: whether the operator's CA files have changed since
    etcd loaded them, so that etcd must restart.
    """
    probe = clients.tls
    # There is no probe without TLS. If the agent issues this instance's certificates, `issued` is None until it has
    # written them, so there is nothing to try yet. If the operator supplies them, `issued` is NOT_ASKED, not None.
    if probe is None or observed.issued is None:
        return observed

    files = try_read(probe.files)
    if isinstance(files, Unknown):
        return replace(observed, tls=files)

    tls = LocalTls(files)
    if not isinstance(observed.process, EtcdRunning):
        return replace(observed, tls=tls)

    # Try the client port if etcd gave a status. TLS itself may be why Status failed, so also try it if etcd's metrics
    # show a leader (`leader_seen`).
    client_url = policy.client_url(observed.me.private_ip)
    gave_status = isinstance(observed.local, MemberStatus)
    serves_clients = gave_status or observed.leader_seen is True
    if serves_clients:
        refusal = try_read(partial(probe.refusal, client_url, Port.CLIENT))
        if isinstance(refusal, Unknown):
            # An etcd that gave a status serves, so its silence on a new connection is a fault. Any other may still be
            # catching up, and then lets every caller wait.
            refusal = Refusal(refusal.detail, unanswered=True) if gave_status else None
        tls = replace(tls, client_refusal=refusal)

    # A member needs the peer port to find a leader. So for a member that has served before, the port is tried even
    # without a leader: `leader_seen` is then False, and Unknown only if etcd's metrics do not answer either.
    # Only a rejected handshake counts as a fault here, and silence does not.
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    is_member = identity is not None and identity.stage is Stage.MEMBER
    if gave_status or (is_member and not isinstance(observed.leader_seen, Unknown)):
        peer_url = next(iter(observed.process.peer_urls), observed.me.peer_url)
        peer_refusal = try_read(partial(probe.refusal, peer_url, Port.PEER))
        tls = replace(tls, peer_refusal=known_or(peer_refusal, None))

    # An etcd that has started without its peers' CA never finds a leader. It must still learn of a mended file.
    if serves_clients or tls.rejects_peers:
        tls = replace(tls, bundles_changed=try_read(partial(probe.bundles_changed, observed.process, client_url)))

    return replace(observed, tls=tls)


def with_peers_tls(clients: Clients, observed: Observation, memory: Memory) -> Observation:
    """While a restart of the local etcd is due, add whether each other member would accept its new connection.

    A restart drops the old connections, so the rules use this to keep a member running that could not reconnect.
    Members that gave no status in this round are left out. A handshake without an answer stays Unknown.
    """
    # A restart is due if etcd must load other CAs (`must_reload`), or if the command `restart` has asked for one.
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

    # With the operator's CA files, only the member's agent can say whether its etcd must restart, so ask that agent.
    # Without such files, `bundles_changed` is NOT_ASKED. No agent need be asked then: for the agents' own CA,
    # `Observation.trusting` shows which members have yet to restart. An unmanaged member has no agent to ask.
    if own.bundles_changed == NOT_ASKED or member.is_unmanaged or clients.agents is None:
        return peer
    return replace(peer, reload_due=try_read(partial(clients.agents.reload_due, urlsplit(url).hostname or "")))


def with_authorities(clients: Clients, observed: Observation, due: frozenset[Reads], policy: Policy) -> Observation:
    """Add the current CAs, and the CAs trusted by the local etcd and each member that answered."""
    if clients.certificates is None:
        return observed

    if Reads.AUTHORITIES in due:
        observed = replace(observed, authorities=try_read(clients.certificates.authorities))

    if Reads.TRUSTING not in due or not isinstance(observed.membership, Membership):
        return observed
    urls = answering_urls(observed, policy)
    trusted_at = try_read(partial(clients.certificates.trusted_by, tuple(urls.values())))
    trusting = (
        trusted_at if isinstance(trusted_at, Unknown) else {member: trusted_at[url] for member, url in urls.items()}
    )
    return replace(observed, trusting=trusting)


def with_distrust(clients: Clients, observed: Observation, policy: Policy) -> Observation:
    """Before this instance joins, add the members that reject its CA, or whose CA it rejects.

    That happens if a step of a change of the TLS mode was skipped. `policy.tls_also` is the other mode during such a
    change: "off" (plain text), "files" or "ca". Otherwise it is "".
    """
    if clients.handshakes is None or not is_about_to_join(observed) or not isinstance(observed.membership, Membership):
        return observed

    # A status over TLS shows that the certificates fit. While plain text is allowed too, a status shows nothing.
    may_be_plain_text = policy.tls_also == "off"
    members = observed.membership.members
    doubted = (member for member in members if may_be_plain_text or not observed.answers.answered(member.id))
    urls = {member.id: url for member in doubted if (url := policy.client_url_of(member)) and is_tls(url)}
    if not urls or observed.issued is None:  # None: this instance has no certificate to present yet
        return observed

    # The local settings name no change of mode, but the cluster may be in the middle of one. A member that trusts both
    # the operator's CA and the agents' CA shows that. Only during such a change does `distrust` prevent the join.
    if not policy.tls_also:
        answering = tuple(answering_urls(observed, policy).values())
        observed = replace(observed, trusts_both=try_read(partial(clients.handshakes.any_trusts_both, answering)))

    distrust_at = try_read(partial(clients.handshakes.distrust, tuple(urls.values())))
    if isinstance(distrust_at, Unknown):
        return replace(observed, distrust=distrust_at)
    return replace(observed, distrust={member: distrust_at[url] for member, url in urls.items() if url in distrust_at})
