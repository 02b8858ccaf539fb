"""Reads the facts for one step of a handover: from the bucket, from EC2, and from the members of both sides.

The two sides are the fleet's members and the unmanaged ones. The *entry* is the handover's last state in the bucket:
its phase, and the unmanaged members with their URLs. `runner.py` calls `read_facts` before every step.
"""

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
    store_snapshot: Callable[[GenerationNumber, ClientUrl], object]  # streams it from the member at that URL to S3
    alert_of: Callable[[Instance], Alert | None] = lambda _: None  # asks the agent on that instance


def read_facts(
    clients: HandoverClients, endpoints: Collection[ClientUrl] = (), ending: Collection[ClientUrl] = ()
) -> Facts:
    """Return the facts. A failure of EC2 or etcd becomes an Unknown, and one of the bucket is raised.

    Raise Refused if the bucket has no record. `endpoints` are URLs from the command line, which are asked besides those
    of the known members. `ending` are the URLs of members that this run has removed. They are not asked, because a
    status request in the last second before a removed etcd exits can make it panic.
    """
    # 1. The bucket and the fleet. The entry must be read before the member list. Otherwise it could name a member that
    # was added between the two reads, and the steps would record that member as removed.
    bucket = clients.bucket
    record = bucket.head()
    if record is None:
        raise Refused(NO_RECORD, UnknownReason.OURS)

    formed = bucket.formed(record.generation)
    last = bucket.handover()
    entry = applying_to(record, last)
    snapshot_age = last_snapshot_age(record, bucket.snapshots())
    fleet = try_read(lambda: clients.cloud.fleet(read_groups_again=True))
    hold = next(iter(cluster_holds(fleet, bucket.hold(), has_generation=True)), None)

    # 2. Ask each URL at which a member may run, and read the member list through one that is of this cluster.
    addresses = (
        () if isinstance(fleet, Unknown) else (instance.private_ip for instance in fleet.up if instance.private_ip)
    )
    asked = {*endpoints, *unmanaged_urls(record, entry), *map(clients.policy.client_url, addresses)} - {*ending}
    # Until an adoption has written `formed.json`, its record has the cluster's ID. Any other cluster that has not
    # formed has no ID, and then no answer counts.
    cluster_id = record.adopted_cluster if formed is None else formed.cluster_id
    answers = clients.etcd.statuses(sorted(asked))
    membership = _membership(clients.etcd, _of_cluster(cluster_id, answers), answers)

    # 3. The list may name members at other URLs, such as those that another tool has added. Ask them too. A quorum's
    # list has no removed member, so `ending` does not matter here.
    if isinstance(membership, Membership):
        answered = {status.member_id for status in _of_cluster(cluster_id, answers).values()}
        silent = (member for member in membership.members if member.id not in answered)
        further_urls = {url for member in silent for url in member.client_urls} - asked
        answers = {**answers, **_statuses(clients.etcd, further_urls)}

    status_by_url = _of_cluster(cluster_id, answers)
    statuses = {status.member_id: status for status in status_by_url.values()}
    urls = {status.member_id: url for url, status in status_by_url.items()}

    # 4. Mark the agentless groups in the fleet, so that their capacity does not count for the wanted voters. The
    # agents' own function does that. A command has no nonce, instance or memory to give it, so those are placeholders.
    now = clients.clock.wall()
    observed = Observation(now, Nonce(""), OPERATOR, head=record, fleet=fleet, membership=membership)
    fleet = with_agentless_groups(observed, Memory(), clients.policy).fleet

    # 5. While `adopt` waits for the agents to join, their alerts may show why one does not.
    agents_join = entry is not None and (entry.direction, entry.phase) == (Direction.ADOPT, Phase.SHARED)
    alerts = _alerts(clients, fleet, membership) if agents_join else {}
    return Facts(
        now=now,
        record=record,
        formed=formed,
        last=last,
        entry=entry,
        snapshot_age=snapshot_age,
        hold=hold,
        fleet=fleet,
        membership=membership,
        statuses=statuses,
        urls=urls,
        alerts=alerts,
    )


def _alerts(clients: HandoverClients, fleet: Fleet | Unknown, membership: Membership | Unknown) -> dict[str, Alert]:
    """Return the alerts of the first few instances that have no member yet, by instance ID."""
    if isinstance(fleet, Unknown) or isinstance(membership, Unknown):
        return {}
    # Each instance costs a request in each step, and no more than `MOST_VOTERS` of them are to become voters.
    outside = [instance for instance in fleet.up_with_agent if not membership.named(instance.id)][:MOST_VOTERS]
    return {instance.id: alert for instance in outside if (alert := clients.alert_of(instance)) is not None}


def probed(clients: HandoverClients, facts: Facts, via: ClientUrl) -> Facts:
    """Return the facts with the statuses after a probe through the leader at `via`.

    In an idle cluster, a member with a hung disk looks healthy. The probe commits an entry that it fails to apply.
    """
    answers_by_url = clients.etcd.probe(via, sorted(facts.urls.values()))

    # A member that has fallen silent is left out, and so is one at whose URL another member answers now.
    statuses = {}
    for member_id, url in facts.urls.items():
        status = answers_by_url[url]
        if isinstance(status, MemberStatus) and status.member_id == member_id:
            statuses[member_id] = status
    return replace(facts, statuses=statuses)


def _statuses(etcd: Etcd, urls: Iterable[ClientUrl]) -> Statuses:
    wanted = sorted(urls)
    return etcd.statuses(wanted) if wanted else {}


def _of_cluster(cluster_id: ClusterId | None, answers: Statuses) -> dict[ClientUrl, MemberStatus]:
    """Return the answers of this cluster's members, without failures and without the members of other clusters."""
    statuses = ((url, answer) for url, answer in answers.items() if isinstance(answer, MemberStatus))
    return {url: status for url, status in statuses if status.cluster_id == cluster_id}


def _membership(etcd: Etcd, members: Mapping[ClientUrl, MemberStatus], answers: Statuses) -> Membership | Unknown:
    """Read the member list through the first voter that reaches a quorum. The leader is tried first.

    `members` are those of `answers` that come from this cluster.
    """
    membership = read_membership(etcd, sorted(members.items(), key=lambda url_and_status: not url_and_status[1].leads))
    if membership is not None:
        return membership

    # No voter sees a leader. If no member has answered at all, the first URL's failure is the better reason.
    failures = (status for status in answers.values() if isinstance(status, Unknown) and not members)
    return next(failures, Unknown(UnknownReason.FAILED, "no member of this cluster that answers has a leader"))
