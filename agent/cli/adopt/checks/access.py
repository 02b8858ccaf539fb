"""Checks that the group and the old members can reach and trust each other: network, TLS and authentication. Pure.

The old members are those of the cluster that `adopt` takes over. The group is the new Auto Scaling group, whose members
will join them. `old_cluster.py` has made the requests, and this module judges their results.

Each finding names its check and says what was found. Unless it is `ok`, the impact and the fix follow. A failure
refuses the adoption, and a warning does not.
"""

from collections.abc import Iterator

from agent.cli.adopt.checks.old_cluster import LOCAL_HOSTS, ClusterFacts, OldMember, listed, own_urls
from agent.cli.shared.finding import Finding, failure, ok, unknown, warning
from agent.model.etcd.cluster import Membership
from agent.model.ids import PeerUrl
from agent.model.known import Unknown, UnknownReason
from agent.model.settings.shared_settings import is_tls
from agent.model.units import all_of

# Fixes that several findings share.
USE_OLD_CA = 'set tls.mode = "files", with certificates of the old cluster\'s CA'
GRANT_ROOT = "give the agents the role root: a login in [auth], or the common name of tls.cert (docs/tasks/auth.md)"


def check_transport(facts: ClusterFacts, own_peer_url: PeerUrl, *, has_certificates: bool) -> Iterator[Finding]:
    """Yield one finding on whether the group's use of TLS fits the old members'.

    The group uses TLS in one of three ways:

    - Not at all: `tls.mode` is "off", so `has_certificates` is false.
    - Beside plain text: `tls.also = "off"` means "also the mode off". The group has certificates, and a plain peer URL.
    - Only TLS: its peer URL begins with https.
    """
    # Each set is {True} if all those URLs use TLS, {False} if none does, and has both for a mix.
    peer_tls = {is_tls(url) for member in facts.members for url in member.entry.peer_urls}
    client_tls = {is_tls(url) for member in facts.members for url in member.entry.client_urls}
    old_use_tls = any(peer_tls | client_tls)
    old_have_plain_peer = False in peer_tls
    old_have_port_with_only_tls = client_tls == {True} or peer_tls == {True}
    group_has_only_tls = is_tls(own_peer_url)

    check = "tls"
    found = f"the old members use {_kind(client_tls)} for clients and {_kind(peer_tls)} for peers"
    # The failures are connections that cannot work. The warnings are differences from what the old members enforce.
    if old_use_tls and not has_certificates:
        yield failure(check, f'{found}, and tls.mode is "off"', "the group cannot connect to them", USE_OLD_CA)
    elif old_have_plain_peer and group_has_only_tls:
        fix = 'set tls.also = "off" until the old members are gone (docs/tasks/tls.md)'
        yield failure(check, f"{found}, and the group only TLS", "they cannot connect to the group's members", fix)
    elif old_have_port_with_only_tls and not group_has_only_tls:
        impact = "the group's members answer clients and peers in plain text, without a certificate"
        yield warning(check, f'{found}, and tls.also is "off"', impact, "remove tls.also after `adopt --finish`")
    elif group_has_only_tls and any(member.serves_anonymous for member in facts.members):
        impact = "the group's members answer only clients that have a certificate of tls.ca"
        fix = "give every client one before `adopt --finish`"
        yield warning(check, f"{found}, and answer clients without a certificate", impact, fix)
    else:
        yield ok(check, f"{found}; the group's settings fit")


def _kind(tls: set[bool]) -> str:
    """Return "plain text", "TLS", or both."""
    return all_of("TLS" if uses_tls else "plain text" for uses_tls in sorted(tls))


def check_authentication(facts: ClusterFacts) -> Iterator[Finding]:
    """Yield one finding on whether the agents may make the calls that need etcd's role root."""
    check = "authentication"
    root_failure = facts.root_failure  # None: a test call that needs the role root has succeeded
    if root_failure is None and isinstance(facts.authenticates, Unknown):
        # That call is all that matters. It is only unknown whether authentication is on.
        yield ok(check, "the agents may make the calls that need the role root")
    elif root_failure is None:
        yield ok(check, "on, and the agents have the role root" if facts.authenticates else "off")
    elif root_failure.why is UnknownReason.NOT_ASKED:
        found = "not checked: no voter answers the agents"
        yield unknown(check, found, "the agents may lack the role root", "fix the failures first")
    else:
        found = f"a call that needs the role root failed: {root_failure.detail}"
        # OURS means that etcd has rejected the agents' credentials or their role. Any other failure may be temporary.
        fix = GRANT_ROOT if root_failure.why is UnknownReason.OURS else "run the command again"
        yield failure(check, found, "the agents can neither add members nor take snapshots", fix)


def check_client_ports(facts: ClusterFacts, membership: Membership) -> Iterator[Finding]:
    """Check that each old member answers the agents' credentials, at a client URL that it advertises."""
    check = "client-ports"
    # `old.status` is the member's answer to any credentials. `old.url` is where it answered to those of the agents.
    for old in facts.members:
        if isinstance(old.status, Unknown):
            continue  # it does not answer the operator's credentials either, which `check_health` reports
        if isinstance(old.url, Unknown):
            found = f"{old.entry} does not answer the agents: {old.url.detail}"
            fix = f"{USE_OLD_CA}; its client port must listen on an address that its certificate names"
            yield failure(check, found, "the agents cannot see its state", fix)
        elif old.url not in own_urls(old.entry, membership, old.entry.client_urls):
            # The member was found at another URL. The advertised ones may be localhost or a shared load balancer.
            found = f"{old.entry} advertises {listed(old.entry.client_urls)}, and answers at {old.url}"
            impact = "the agents use the latter; clients that follow the member list may not reach it"
            yield warning(check, found, impact, "nothing, or restart it with that URL in --advertise-client-urls")
    urls = [member.url for member in facts.members]
    if not any(isinstance(url, Unknown) for url in urls):
        yield ok(check, f"the agents reach {listed(urls)}")


def check_peer_ports(facts: ClusterFacts) -> Iterator[Finding]:
    """Check that this instance reaches each old member's peer port. `probe.py` checks the opposite direction."""
    faults = [fault for member in facts.members if (fault := _peer_fault(member))]
    urls = listed(url for member in facts.members for url in member.entry.peer_urls)
    yield from faults or [ok("peer-ports", f"this instance reaches {urls}")]


def _peer_fault(member: OldMember) -> Finding | None:
    """Return the first reason why the group cannot reach the member's peer port, or None."""
    check = "peer-ports"
    entry = member.entry
    impact = "the group's members cannot exchange raft messages with it"
    # The keys of `addresses` are the hosts of the member's peer URLs. At localhost, a new member would dial itself.
    if member.addresses.keys() & LOCAL_HOSTS:
        fix = f"let it listen on its private address, and `etcdctl member update {entry.id} --peer-urls=URL`"
        return failure(check, f"{entry} has the peer URL {listed(entry.peer_urls)}", impact, fix)
    if unresolved := [host for host, addresses in member.addresses.items() if not addresses]:
        fix = "add the name to the VPC's DNS, or to /etc/hosts on every instance of the group"
        return failure(check, f"{listed(unresolved)}, the host of {entry}, does not resolve here", impact, fix)
    if member.peer_failure is None:
        return None

    fix = "check that it runs, and that its security group admits the group to its peer port"
    if member.peer_failure.why is UnknownReason.OURS:  # how `member_pages` reports a failure of TLS
        fix = (
            "give both sides peer certificates of one CA (tls.peer_ca) that name their addresses;"
            " --peer-auto-tls has no CA, and --peer-cert-allowed-cn must allow the group's name"
        )

    return failure(check, f"{entry}: {member.peer_failure.detail}", impact, fix)
