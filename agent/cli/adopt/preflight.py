"""Examines a running cluster, and the group that is to adopt it. Any failure refuses the adoption."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, replace

from agent.cli.adopt.checks import access, database, group, members, old_cluster, versions
from agent.cli.adopt.checks import probe as probing
from agent.cli.adopt.checks import settings as compared
from agent.cli.adopt.checks.old_cluster import ClusterFacts, probe_entry
from agent.cli.doctor.finding import Finding, exit_code
from agent.cli.doctor.known import known
from agent.etcd.channels import TlsFiles
from agent.etcd.client import EtcdClient
from agent.model.aws.fleet import Fleet
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import Unknown
from agent.model.observation import OPERATOR
from agent.settings.schema import Settings
from agent.wiring.clients import Wiring
from agent.wiring.credentials import login
from agent.wiring.tls_files import client_tls_files


@dataclass(frozen=True, slots=True)
class OldCluster:
    """The findings, and the facts that the adoption needs. None: it could not be read, and a finding says why."""

    findings: tuple[Finding, ...]
    membership: Membership | None
    """Without a probe's learner."""
    client_urls: Mapping[MemberId, ClientUrl]
    """Where each member answered to the agents' credentials."""
    statuses: Mapping[MemberId, MemberStatus]
    fleet: Fleet | None


def examine_old_cluster(
    settings: Settings, clients: Wiring, endpoints: Sequence[ClientUrl], tls: TlsFiles | None, *, probe: bool
) -> OldCluster:
    """Run all checks. `tls` reads the cluster where the settings' certificates fail. Only `probe` writes to etcd."""
    assert endpoints, "without an endpoint there is nothing to examine"
    facts = _read(settings, clients, endpoints, tls)
    me = clients.me
    fleet = known(lambda: clients.cloud.fleet(frozenset(), desired_capacity_too=True))
    misplaced = group.misplaced(None if me is OPERATOR else me.instance, fleet)
    membership = None if isinstance(facts.membership, Unknown) else facts.membership
    urls = {member.entry.id: member.url for member in facts.members if not isinstance(member.url, Unknown)}
    found = list(members.check_endpoints(facts))
    if membership is not None:
        found += [*members.check_list(membership, me.peer_url), *members.check_health(facts)]
        found += compared.check(facts.members, settings.etcd)
    if misplaced is not None:
        found.append(misplaced)
    else:
        assert isinstance(fleet, Fleet)
        group_facts = group.read(clients, fleet)
        found += group.check(group_facts)
        if membership is not None:
            found += [*group.check_overlap(group_facts, facts.members), *_fit(settings, clients, facts, membership)]
            if probe and exit_code(found) == 0:
                found += probing.examine(clients, facts, membership, list(urls.values()))
            else:
                found.append(probing.not_probed(me.peer_url, asked=probe))
    if membership is not None:
        leftover = probe_entry(membership, me.peer_url)
        membership = replace(membership, members=tuple(member for member in membership.members if member != leftover))

    statuses = {status.member_id: status for status in facts.statuses.values()}
    return OldCluster(tuple(found), membership, urls, statuses, None if isinstance(fleet, Unknown) else fleet)


def _read(settings: Settings, clients: Wiring, endpoints: Sequence[ClientUrl], tls: TlsFiles | None) -> ClusterFacts:
    agents = old_cluster.Reader(clients.etcd, client_tls_files(settings))
    with closing(EtcdClient(tls, login=login(settings))) as etcd:
        operator = None if tls is None else old_cluster.Reader(etcd, tls)
        return old_cluster.read(endpoints, agents, operator, old_cluster.peer_tls_files(settings))


def _fit(settings: Settings, clients: Wiring, facts: ClusterFacts, membership: Membership) -> Iterator[Finding]:
    """Check that a member on this instance could join."""
    yield from versions.examine(settings, facts, clients.policy)
    yield from database.examine(settings, facts)
    yield from access.check_transport(facts, clients.me.peer_url, has_certificates=settings.tls.mode != "off")
    yield from access.check_authentication(facts)
    yield from access.check_client_ports(facts, membership)
    yield from access.check_peer_ports(facts)
