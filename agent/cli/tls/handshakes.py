"""Reads from each member's handshakes which CAs it trusts, and which issued its certificates."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from agent.cli.tls.plan import Handshakes, Unchecked
from agent.model.etcd.cluster import Member, Membership
from agent.model.faults import CallError
from agent.model.settings.shared_settings import is_tls
from agent.system.clock import SystemClock

if TYPE_CHECKING:
    from agent.tls.authorities import Keys

HANDSHAKE_TIMEOUT = timedelta(seconds=3)


def check_members(membership: Membership, peer_port: int, keys: Mapping[int, Keys]) -> list[Handshakes | Unchecked]:
    """Check every member with a handshake on its client port and its peer port."""
    return [check_member(member, peer_port, keys, HANDSHAKE_TIMEOUT) for member in membership.members]


def check_member(member: Member, peer_port: int, keys: Mapping[int, Keys], within: timedelta) -> Handshakes | Unchecked:
    """Return the CAs that the member trusts on both ports, and those that issued its certificates.

    The number 0 stands for a CA that is not in `keys`. It counts as trusted if either port trusts it.
    """
    from agent.tls.handshake import read_handshake
    from agent.tls.signing import issuer_of, subject_of

    peers = {subject_of(each.peers.certificate): number for number, each in keys.items()}
    clients = {subject_of(each.clients.certificate): number for number, each in keys.items()}
    name = member.name or str(member)
    plain = not all(map(is_tls, member.client_urls))
    url = urlsplit(next(filter(is_tls, member.client_urls), ""))
    if url.hostname is None or url.port is None:
        return Unchecked(name, "answers only plain text" if plain else "was never started", plain, only_plain=plain)

    try:
        client = peer = read_handshake(url.hostname, url.port, within)
        if any(map(is_tls, member.peer_urls)):
            peer = read_handshake(url.hostname, peer_port, within)
        else:
            peers = clients  # only the client port has a handshake
    except CallError as trouble:
        return Unchecked(name, str(trouble), plain)

    (client_issuer, client_end), (peer_issuer, peer_end) = issuer_of(client.certificate), issuer_of(peer.certificate)
    at_client = frozenset(clients.get(authority, 0) for authority in client.authorities)
    at_peer = frozenset(peers.get(authority, 0) for authority in peer.authorities)
    trusts = (at_client & at_peer) | ((at_client | at_peer) & {0})
    shows = frozenset({clients.get(client_issuer, 0), peers.get(peer_issuer, 0)})
    chain_due = client_issuer in clients and bool(keys[clients[client_issuer]].chain_at(SystemClock().wall()))
    return Handshakes(name, trusts, shows, min(client_end, peer_end), plain, chain_due and not client.has_chain)
