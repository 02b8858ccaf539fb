"""Reads the facts for one step of a handover."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, replace

from agent.cli.adopt.plan.values import Alert, Facts
from agent.cli.shared.cluster import read_membership
from agent.cli.shared.holds import cluster_holds
from agent.decide.formation.agentless_groups import with_agentless_groups
from agent.decide.shared.unmanaged import unmanaged_urls
from agent.decide.upkeep.snapshots import last_snapshot_age
from agent.interfaces import Bucket, Clock, Cloud, Etcd
from agent.model.aws.fleet import Fleet, Instance
from agent.model.bucket.handover import Direction, Phase, applying_to
from agent.model.etcd.cluster import MOST_VOTERS, Membership, MemberStatus
from agent.model.faults import Refused, try_read
from agent.model.ids import ClientUrl, ClusterId, GenerationNumber, Nonce
from agent.model.known import Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.observation import OPERATOR, Observation
from agent.model.policy import Policy

Statuses = Mapping[ClientUrl, MemberStatus | Unknown]

NO_RECORD = "the bucket has no generation: begin with `adopt URL --dry-run`, or check the settings"


@dataclass(frozen=True, slots=True)
class HandoverClients:
    """The clients of a handover. They work on any machine that reaches the members' client ports."""

    clock: Clock
    bucket: Bucket
    cloud: Cloud
    etcd: Etcd
    policy: Policy
    store_snapshot: Callable[[GenerationNumber, ClientUrl], object]
    alert_of: Callable[[Instance], Alert | None] = lambda _: None


def read_facts(
    clients: HandoverClients, endpoints: Collection[ClientUrl] = (), ending: Collection[ClientUrl] = ()
) -> Facts:
    """Return the facts. Errors of the bucket propagate. `endpoints` are asked besides the members that are known.

    `ending` are those of members that were just removed: etcd panics if it is asked in its last second.
    The entry is read before the member list. So a member of the entry that the list lacks has been removed.
    """
    bucket = clients.bucket
    record = bucket.head(None)
    if record is None:
        raise Refused(NO_RECORD, UnknownReason.OURS)

    formed = bucket.formed(record.generation)
    last = bucket.handover()
    entry = applying_to(record, last)
    age = last_snapshot_age(record, bucket.snapshots())
    fleet = try_read(lambda: clients.cloud.fleet(frozenset(), True))
    hold = next(iter(cluster_holds(fleet, bucket.hold(), has_generation=True)), None)
    addresses = (
        () if isinstance(fleet, Unknown) else (instance.private_ip for instance in fleet.up if instance.private_ip)
    )
    known = {*endpoints, *unmanaged_urls(record, entry), *map(clients.policy.client_url, addresses)} - {*ending}
    cluster_id = record.adopted_cluster if formed is None else formed.cluster_id
    answers = clients.etcd.statuses(sorted(known))
    membership = _membership(clients.etcd, _of_cluster(cluster_id, answers), answers)
    if isinstance(membership, Membership):
        answered = {status.member_id for status in _of_cluster(cluster_id, answers).values()}
        silent = (member for member in membership.members if member.id not in answered)
        answers = {
            **answers,
            **_statuses(clients.etcd, {url for member in silent for url in member.client_urls} - known),
        }

    members = _of_cluster(cluster_id, answers)
    statuses = {status.member_id: status for status in members.values()}
    urls = {each.member_id: url for url, each in members.items()}
    now = clients.clock.wall()
    seen = Observation(now, Nonce(""), OPERATOR, head=record, fleet=fleet, membership=membership)
    fleet = with_agentless_groups(seen, Memory(), clients.policy).fleet
    agents_join = entry is not None and (entry.direction, entry.phase) == (Direction.ADOPT, Phase.SHARED)
    alerts = _alerts(clients, fleet, membership) if agents_join else {}
    return Facts(now, record, formed, last, entry, age, hold, fleet, membership, statuses, urls, alerts)


def _alerts(clients: HandoverClients, fleet: Fleet | Unknown, membership: Membership | Unknown) -> dict[str, Alert]:
    """Return the alerts of the first few instances that have no member."""
    if isinstance(fleet, Unknown) or isinstance(membership, Unknown):
        return {}
    outside = [instance for instance in fleet.up_with_agent if not membership.named(instance.id)][:MOST_VOTERS]
    return {instance.id: alert for instance in outside if (alert := clients.alert_of(instance)) is not None}


def probed(clients: HandoverClients, facts: Facts, via: ClientUrl) -> Facts:
    """Return the facts with the members' status after a new commit: an idle cluster shows no hung disk."""
    found = clients.etcd.probe(via, sorted(facts.urls.values()))
    answers = ((member, found[url]) for member, url in facts.urls.items())
    return replace(
        facts,
        statuses={
            id_: status for id_, status in answers if isinstance(status, MemberStatus) and status.member_id == id_
        },
    )


def _statuses(etcd: Etcd, urls: Iterable[ClientUrl]) -> Statuses:
    wanted = sorted(urls)
    return etcd.statuses(wanted) if wanted else {}


def _of_cluster(cluster_id: ClusterId | None, answers: Statuses) -> dict[ClientUrl, MemberStatus]:
    found = ((url, each) for url, each in answers.items() if isinstance(each, MemberStatus))
    return {url: each for url, each in found if each.cluster_id == cluster_id}


def _membership(etcd: Etcd, members: Mapping[ClientUrl, MemberStatus], answers: Statuses) -> Membership | Unknown:
    """Read the member list through the first voter that reaches a quorum. The leader is tried first."""
    found = read_membership(etcd, sorted(members.items(), key=lambda each: not each[1].leads))
    if found is not None:
        return found
    failures = (status for status in answers.values() if isinstance(status, Unknown) and not members)
    return next(failures, Unknown(UnknownReason.FAILED, "no member of this cluster that answers has a leader"))
