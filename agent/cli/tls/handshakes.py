"""Reads from each member's TLS handshakes which CAs it trusts, and which issued its certificates.

`tls rotate` and `tls status` judge by the handshakes, and not by a member's files: etcd loads its trusted CAs only when
it starts. A server that asks for a client's certificate lists the CAs that it accepts, so no certificate is needed to
read them. `keys` has the cluster's trusted CAs by number, and the results name CAs by these numbers.
"""

from collections.abc import Mapping
from datetime import timedelta
from urllib.parse import urlsplit

from agent.cli.tls.plan import Handshakes, Unchecked
from agent.model.etcd.cluster import Member, Membership
from agent.model.faults import CallError
from agent.model.host.certificates import UNKNOWN_AUTHORITY
from agent.model.settings.shared_settings import is_tls
lazy from agent.tls.authorities import Keys
lazy from agent.tls.handshake import read_handshake
lazy from agent.tls.signing import issuer_of, subject_of

HANDSHAKE_TIMEOUT = timedelta(seconds=3)


def check_members(membership: Membership, peer_port: int, keys: Mapping[int, Keys]) -> list[Handshakes | Unchecked]:
    """Check every member with a handshake on its client port and its peer port."""
    return [check_member(member, peer_port, keys, HANDSHAKE_TIMEOUT) for member in membership.members]


def check_member(member: Member, peer_port: int, keys: Mapping[int, Keys], within: timedelta) -> Handshakes | Unchecked:
    """Return the CAs that the member trusts on both ports, and those that issued its certificates.

    `UNKNOWN_AUTHORITY` stands for any CA that is not in `keys`, such as the operator's own or a retired one. The result
    is `Unchecked` if the member has no TLS URL, or a handshake fails. `within` is the timeout of each socket operation.
    """
    # A handshake names a CA by its subject. Each numbered CA has two root certificates, one for each port.
    peer_cas = {subject_of(ca.peers.certificate): number for number, ca in keys.items()}
    client_cas = {subject_of(ca.clients.certificate): number for number, ca in keys.items()}

    # Find the member's TLS URL. During a change of mode it may have a plain one too. A member that has never started
    # has no client URL at all.
    name = member.name or str(member)
    plain = not all(map(is_tls, member.client_urls))
    url = urlsplit(next(filter(is_tls, member.client_urls), ""))
    if url.hostname is None or url.port is None:
        return Unchecked(name, "answers only plain text" if plain else "was never started", plain, only_plain=plain)

    # During a change from or to plain text, the peer port may have no TLS. The client port's handshake and CAs then
    # count for both ports.
    try:
        client = peer = read_handshake(url.hostname, url.port, within)
        if any(map(is_tls, member.peer_urls)):
            peer = read_handshake(url.hostname, peer_port, within)
        else:
            peer_cas = client_cas
    except CallError as trouble:
        return Unchecked(name, str(trouble), plain)

    # A wrong trust on either port must delay a rotation. So a CA of the cluster counts as trusted only if both ports
    # trust it, and an unknown CA counts if either does.
    at_client = frozenset(client_cas.get(authority, UNKNOWN_AUTHORITY) for authority in client.authorities)
    at_peer = frozenset(peer_cas.get(authority, UNKNOWN_AUTHORITY) for authority in peer.authorities)
    trusts = (at_client & at_peer) | ((at_client | at_peer) & {UNKNOWN_AUTHORITY})

    client_issuer, client_expiry = issuer_of(client.certificate)
    peer_issuer, peer_expiry = issuer_of(peer.certificate)
    issuers = frozenset(
        {client_cas.get(client_issuer, UNKNOWN_AUTHORITY), peer_cas.get(peer_issuer, UNKNOWN_AUTHORITY)}
    )
    return Handshakes(name, trusts, issuers, min(client_expiry, peer_expiry), answers_plain=plain)
