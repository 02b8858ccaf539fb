"""All reading, in one place: one frozen Observation a round, in which each read may have failed alone.

Near facts first (own disk, process and etcd), then what they make worth asking for behind AWS, then what
depends on that. Nothing here decides; a read that fails becomes an Unknown, and the next one is made.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from datetime import timedelta
from functools import partial
from typing import TypeVar
from urllib.parse import urlsplit

from agent.decide import Reads, facts_to_read
from agent.decide.large_fleet import SKIPPED, is_far_back
from agent.decide.polling import ails, may_be_the_last
from agent.decide.recovery.source import manifest_wanted
from agent.decide.standing_in import checks_the_others, show_trouble
from agent.decide.upgrade.rules import changes_the_version, wants_a_snapshot_first
from agent.interfaces import Clients
from agent.model.cluster import Answers, Membership, MemberStatus
from agent.model.copying import replace
from agent.model.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.expected import asked_for
from agent.model.faults import Refused, Unavailable
from agent.model.fleet import Fleet
from agent.model.founders import instance_of
from agent.model.generation import FIRST, FOREIGN, FiledReport, Formed, GenerationRecord
from agent.model.ids import ClientUrl, ClusterId, GenerationNumber, MemberId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import Memory, groups_are_due
from agent.model.observation import BucketVerdict, Me, Observation
from agent.model.policy import Policy
from agent.model.unlisted import described
from agent.model.versions import panics_on_v2_requests

T = TypeVar("T")
Statuses = Mapping[ClientUrl, MemberStatus | Unknown]


def ask(read: Callable[[], T]) -> T | Unknown:
    """The answer, or why there is none."""
    try:
        return read()
    except (Unavailable, Refused) as trouble:
        return trouble.unknown


def observe(clients: Clients, me: Me, memory: Memory, policy: Policy) -> Observation:
    """One round's facts."""
    near = _with_a_watch(clients, _near(clients, me, policy), memory, policy)
    asks = facts_to_read(near, memory, policy)
    o = replace(near, bucket=_bucket(clients, asks, memory), head=_head(clients, asks, near, memory))
    if Reads.LISTENING in asks and not isinstance(o.head, GenerationRecord):
        o = _with_listeners(clients, o, memory, policy)
    o = replace(
        o,
        fleet=_fleet(clients, near, memory, groups_are_due(memory, near.now, policy))
        if Reads.FLEET in asks
        else NOT_ASKED,
        lifecycle_target=ask(clients.metadata.target_lifecycle_state) if Reads.LIFECYCLE in asks else NOT_ASKED,
        spot=ask(clients.metadata.spot_notice) if Reads.LIFECYCLE in asks else NOT_ASKED,
        rebalance=ask(clients.metadata.rebalance_recommended) if Reads.REBALANCE in asks else NOT_ASKED,
    )
    o = _with_documents(clients, _unless_the_fleet_grew(o, memory), memory)
    if o.is_foreign:
        return with_hold(clients, o) if Reads.HOLD in asks else o  # that cluster is not ours to ask
    if Reads.OTHERS in asks and o.head is not None and o.formed is not None:
        # where nothing has formed there is no list to ask for, and an etcd that starts keeps callers waiting
        o = _with_others(clients, o, memory, policy)
    if ails(o, memory):
        o = replace(o, survey=ask(clients.host.survey), obstacle=ask(clients.host.obstacle))
    elif may_be_the_last(o, memory):
        o = replace(o, survey=ask(clients.host.survey))
    o = _with_agent_ports(clients, _with_fitness(clients, o, asks, memory))
    o = _with_snapshots(clients, o, asks, memory)
    o = _with_upkeep(clients, o, asks, policy)
    o = with_hold(clients, o) if Reads.HOLD in asks else o
    return _with_assembly(clients, _with_authorities(clients, o, asks, policy), asks, memory, policy)


def with_hold(clients: Clients, o: Observation) -> Observation:
    """The same observation, and whether an operator holds the cluster at this moment."""
    return replace(o, hold=ask(clients.bucket.hold))


def with_groups(clients: Clients, o: Observation, memory: Memory) -> Observation:
    """The same observation, with the fleet and its lifecycle states of this moment."""
    return _with_agent_ports(clients, replace(o, fleet=_fleet(clients, o, memory, groups_too=True)))


def _near(clients: Clients, me: Me, policy: Policy) -> Observation:
    """Our own disk, process and etcd; costs no request that leaves the instance, but for a quorum's read."""
    process = ask(clients.host.process)
    now, nonce = clients.clock.now(), clients.clock.nonce()
    clock_step = timedelta(seconds=round((clients.clock.wall() - now).total_seconds()))
    disk, etcd_version, work = ask(clients.host.disk), ask(clients.host.etcd_version), clients.task_runner.state()
    local: MemberStatus | Unknown = NOT_ASKED
    leader_seen: bool | Unknown = False
    membership: Membership | Unknown = NOT_ASKED
    if isinstance(process, EtcdRunning):
        endpoint = policy.client_url(me.private_ip)
        local = ask(lambda: clients.etcd.status(endpoint))
        leader_seen = _leader_seen(clients, disk, local, policy.metrics_url(me.private_ip))
        if isinstance(local, MemberStatus) and not local.is_learner and local.leader is not None:
            membership = ask(lambda: clients.etcd.membership(endpoint))
    o = Observation(
        now=now,
        nonce=nonce,
        me=me,
        clock_step=clock_step,
        disk=disk,
        etcd_version=etcd_version,
        process=process,
        work=work,
        issued=NOT_ASKED if clients.certificates is None else ask(clients.certificates.issued),
        local=local,
        leader_seen=leader_seen,
        membership=membership,
    )
    return _with_data_versions(clients, o)


def _with_a_watch(clients: Clients, near: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the other members' status. A follower's occasional check is kept only if it finds a member in trouble.

    Metrics that are derived from the answers would otherwise come and go with each check.
    """
    always = near.beside_the_leader or policy.protect_voters or memory.must_reload
    if not isinstance(near.membership, Membership) or not (always or checks_the_others(near, memory)):
        return near
    o = _with_others(clients, near, memory, policy)
    return o if always or show_trouble(o.answers) else near


def _with_data_versions(clients: Clients, o: Observation) -> Observation:
    """What wrote this instance's data. Read only before a start: while etcd runs, its version fits."""
    if isinstance(o.process, EtcdRunning | Unknown) or isinstance(o.disk, Unknown):
        return o
    if o.disk.data is not Data.PRESENT:
        return replace(o, data_version=None)
    o = replace(o, data_version=ask(clients.host.data_version), last_run=ask(clients.host.last_run))
    at_risk = panics_on_v2_requests(str(o.etcd_version)) and changes_the_version(o)
    return replace(o, v2_requests=ask(clients.host.v2_requests)) if at_risk else o


def _leader_seen(
    clients: Clients, disk: Disk | Unknown, local: MemberStatus | Unknown, metrics_url: str
) -> bool | Unknown:
    """A second witness where the first cannot be asked: a certificate of ours that expired is no lost quorum.

    Not of a learner that was sent nothing yet: it does not know that it is one, and names its last leader for ever.
    """
    if isinstance(local, MemberStatus):
        return local.sees_a_leader
    identity = disk.identity if isinstance(disk, Disk) else None
    if identity is not None and identity.stage is Stage.JOINING:
        return False
    return ask(lambda: clients.etcd.has_leader(metrics_url))


def _with_listeners(clients: Clients, o: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the instances on which an etcd runs, of those that EC2 last listed as up.

    An etcd starts after its record was written. So if one listens, the head is read again: it may be of this bucket.
    """
    if memory.fleet is None:
        return o
    urls = {policy.client_url(each.private_ip): each.id for each in memory.fleet.up if each.private_ip}
    found = ask(lambda: clients.etcd.listening(sorted(urls)))
    if isinstance(found, Unknown):
        return replace(o, listening=found)
    o = replace(o, listening=frozenset(urls[each] for each in found))
    return replace(o, head=ask(partial(clients.bucket.head, None))) if found else o


def _unless_the_fleet_grew(o: Observation, memory: Memory) -> Observation:
    """Drops "no etcd listens" if EC2 now lists more instances than were tried: the last listing may be minutes old."""
    if o.listening != frozenset() or not isinstance(o.fleet, Fleet) or memory.fleet is None:
        return o
    untried = {each.private_ip for each in o.fleet.up} - {each.private_ip for each in memory.fleet.up}
    return replace(o, listening=NOT_ASKED) if untried else o


def _bucket(clients: Clients, asks: frozenset[Reads], memory: Memory) -> BucketVerdict | Unknown:
    if memory.bucket is not None:
        return memory.bucket
    return ask(clients.bucket.verdict) if Reads.BUCKET in asks else NOT_ASKED


def _head(
    clients: Clients, asks: frozenset[Reads], near: Observation, memory: Memory
) -> GenerationRecord | Unknown | None:
    """Only what comes after the head we know; but from the first beside the leader, and where a quorum was lost.

    A bucket that was emptied is then noticed before the others' agents take it for a first start.
    """
    if Reads.HEAD not in asks:
        return NOT_ASKED
    voter = isinstance(near.local, MemberStatus) and not near.local.is_learner
    lost = voter and isinstance(near.membership, Unknown)
    afresh = lost or near.beside_the_leader
    return ask(lambda: clients.bucket.head(None if afresh else memory.head))


def _fleet(clients: Clients, near: Observation, memory: Memory, groups_too: bool) -> Fleet | Unknown:
    known = near.membership if isinstance(near.membership, Membership) else memory.membership
    named = {instance_of(each, memory.head, memory.formed) for each in known.members} if known else set()
    named |= {*memory.named_since, *asked_for(memory.expected)}
    if isinstance(near.disk, Disk) and near.disk.identity is not None:
        named |= {near.disk.identity.instance} - {near.me.instance}  # the disk was moved or copied from there
    names = frozenset(filter(None, named))
    return ask(lambda: clients.cloud.fleet(names, groups_too))


def _with_documents(clients: Clients, o: Observation, memory: Memory) -> Observation:
    """What the bucket holds beside the head. Documents are written once: those seen are not read again."""
    record = memory.head if isinstance(o.head, Unknown) else o.head
    if record is None:
        return o
    if memory.formed is not None and memory.head == record:
        o = replace(o, formed=memory.formed)
    elif not isinstance(o.head, Unknown):
        o = replace(o, formed=ask(lambda: clients.bucket.formed(record.generation)))
    location = record.location or (memory.location if memory.head == record else None)
    if location is not None or not isinstance(o.head, Unknown):
        o = replace(o, location=location or ask(lambda: clients.bucket.location(record.generation)))
    idle = not isinstance(o.process, EtcdRunning) and isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    if idle and not isinstance(o.head, Unknown) and o.me.instance in record.founders:
        o = replace(o, claim=ask(lambda: clients.bucket.claim(record.generation, o.me.instance)))
    return o


def _with_fitness(clients: Clients, o: Observation, asks: frozenset[Reads], memory: Memory) -> Observation:
    """Whether an etcd could start here and, while no quorum answers, which settings serving members have."""
    new = isinstance(o.process, EtcdStopped) and isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    alone = isinstance(o.membership, Unknown) and (o.head is None or Reads.ASSEMBLY in asks or o.issued is None)
    if (new or alone) and o.obstacle == NOT_ASKED:
        o = replace(o, obstacle=ask(clients.host.obstacle))
    fleet = described(o.fleet) or memory.all_told
    if not alone or fleet is None or clients.agents is None:
        return o
    return replace(o, serving=clients.agents.serving([each for each in fleet.own_up if each.id != o.me.instance]))


def _with_agent_ports(clients: Clients, o: Observation) -> Observation:
    """Before the first generation: where an agent runs, whichever bucket it reports to."""
    if o.head is not None or not isinstance(o.fleet, Fleet) or len(o.fleet.groups) < 2 or clients.agents is None:
        return o
    return replace(o, agent_ports=ask(partial(clients.agents.listening, o.fleet.up)))


def _with_snapshots(clients: Clients, o: Observation, asks: frozenset[Reads], memory: Memory) -> Observation:
    """Which snapshots there are, and the manifest of the one that matters: manifests are written once, too."""
    if o.head is None or Reads.SNAPSHOTS in asks or wants_a_snapshot_first(o):
        o = replace(o, snapshots=ask(clients.bucket.snapshots))
    record = memory.head if isinstance(o.head, Unknown) else o.head
    name = None if record is None else manifest_wanted(record, o)
    if name is None:
        return o
    if memory.manifest is not None and memory.manifest.name == name:
        return replace(o, manifest=memory.manifest)
    return replace(o, manifest=ask(lambda: clients.bucket.manifest(name)))


def _with_authorities(clients: Clients, o: Observation, asks: frozenset[Reads], policy: Policy) -> Observation:
    """Whom to trust, and whom the etcds trust that answered: ours and, where others were asked, theirs."""
    if clients.certificates is None:
        return o
    if Reads.AUTHORITIES in asks:
        o = replace(o, authorities=ask(clients.certificates.authorities))
    if Reads.TRUSTING not in asks or not isinstance(o.membership, Membership):
        return o
    asked = _answering(o, policy)
    found = ask(partial(clients.certificates.trusted_by, tuple(asked.values())))
    trusting = found if isinstance(found, Unknown) else {member: found[url] for member, url in asked.items()}
    return replace(o, trusting=trusting)


def _answering(o: Observation, policy: Policy) -> dict[MemberId, ClientUrl]:
    assert isinstance(o.membership, Membership)
    own = {o.local.member_id: policy.client_url(o.me.private_ip)} if isinstance(o.local, MemberStatus) else {}
    others = {
        each.id: each.client_urls[0]
        for each in o.membership.members
        if each.client_urls and o.answers.answered(each.id) and each.id not in own
    }
    return {**own, **others}


def _with_upkeep(clients: Clients, o: Observation, asks: frozenset[Reads], policy: Policy) -> Observation:
    """What a cluster that serves may need: inherited alarms, how clients find it, and when the last drill was."""
    if o.head is None:
        return o
    if Reads.ALARMS in asks and isinstance(o.membership, Membership):
        o = replace(o, alarms=ask(partial(clients.etcd.alarms, o.membership.via)))
    if Reads.DNS in asks and policy.dns is not None and clients.dns is not None:
        o = replace(o, dns=ask(partial(clients.dns.records, policy.dns.watched)))
    if Reads.TARGETS in asks and clients.targets is not None:
        o = replace(o, targets=ask(clients.targets.groups))
    if Reads.FOREIGN in asks:
        o = replace(o, foreign_reports=ask(lambda: clients.bucket.reports(FOREIGN)))
    if Reads.DRILL in asks:
        o = replace(o, last_drill=ask(clients.bucket.last_drill))
    return o


def _with_assembly(
    clients: Clients, o: Observation, asks: frozenset[Reads], memory: Memory, policy: Policy
) -> Observation:
    """Before the first generation, and where a quorum is lost: who else is here, and with what."""
    if o.head is None:
        return replace(o, reports=_reports(clients, FIRST, o, memory))
    record = memory.head if isinstance(o.head, Unknown) else o.head
    if record is None or isinstance(o.membership, Membership):
        return o
    if record.seed is not None or Reads.ASSEMBLY in asks:
        o = replace(o, can_bump_revisions=ask(clients.host.can_bump_revisions))
    if Reads.ASSEMBLY not in asks:
        return o
    o = replace(
        o,
        reports=_reports(clients, record.generation, o, memory),
        exclusions=ask(lambda: clients.bucket.exclusions(record.generation)),
    )
    return _with_our_own(clients, o, policy)


def _reports(
    clients: Clients, of: GenerationNumber, o: Observation, memory: Memory
) -> tuple[FiledReport, ...] | Unknown:
    """Each costs a request: 300 agents that all read them in every round would exceed what S3 serves."""
    if not isinstance(o.fleet, Fleet) and is_far_back(o, memory):
        return SKIPPED
    return ask(lambda: clients.bucket.reports(of))


def _with_our_own(clients: Clients, o: Observation, policy: Policy) -> Observation:
    """What our own data says by itself: its files and, where it answers, its etcd."""
    if not isinstance(o.disk, Disk) or o.disk.data is not Data.PRESENT:
        return o
    if o.survey == NOT_ASKED:  # else it was read in this round to find out why etcd keeps ending
        o = replace(o, survey=ask(clients.host.survey))
    if not isinstance(o.local, MemberStatus) or o.local.is_learner:
        return o  # a learner refuses to tell any list
    return replace(o, own_list=ask(partial(clients.etcd.members_locally, policy.client_url(o.me.private_ip))))


def _with_others(clients: Clients, o: Observation, memory: Memory, policy: Policy) -> Observation:
    """The other members' status; and the member list through one of them where our own etcd gives none."""
    endpoints = _endpoints(o, memory, policy)
    statuses = clients.etcd.statuses(endpoints) if endpoints else {}  # a list of ghosts has nobody to ask
    seen = _somebody_sees_a_leader(statuses, _cluster_id(o, memory))
    membership = o.membership
    if isinstance(membership, Unknown):
        membership = _membership_through(clients, o, memory, statuses)
    answers = _answers(o.local, membership, statuses)
    return replace(o, leader_seen=seen or o.leader_seen, membership=membership, answers=answers)


def _somebody_sees_a_leader(statuses: Statuses, ours: ClusterId | None) -> bool:
    said = [each for each in statuses.values() if isinstance(each, MemberStatus)]
    return any(each.sees_a_leader and each.cluster_id == (ours or each.cluster_id) for each in said)


def _endpoints(o: Observation, memory: Memory, policy: Policy) -> Sequence[ClientUrl]:
    """Where members may answer: the member list, the fleet, and the founders; ourselves apart."""
    membership = o.membership if isinstance(o.membership, Membership) else memory.membership
    fleet = o.fleet if isinstance(o.fleet, Fleet) else memory.fleet or described(o.fleet) or memory.described
    record = o.head if isinstance(o.head, GenerationRecord) else memory.head
    found: set[ClientUrl] = set()
    if membership is not None:
        found.update(url for each in membership.members for url in each.client_urls[:1])
    if membership is None or isinstance(o.membership, Unknown):
        ips = [each.private_ip for each in fleet.up] if fleet is not None else []
        if membership is not None and o.fleet == NOT_ASKED and is_far_back(o, memory):
            ips = []  # the known members will do until the fleet is read again
        founders = record.founders.values() if record is not None else ()
        ips += [urlsplit(url).hostname for url in founders]
        found.update(policy.client_url(ip) for ip in ips if ip)
    return sorted(found - {policy.client_url(o.me.private_ip)})


def _membership_through(clients: Clients, o: Observation, memory: Memory, statuses: Statuses) -> Membership | Unknown:
    """A list with a quorum behind it, from the first member of our own cluster that has a leader."""
    ours = _cluster_id(o, memory)
    answered = {url: each for url, each in statuses.items() if isinstance(each, MemberStatus)}
    if not answered:
        return Unknown(UnknownReason.UNREACHABLE, "no other member answers")
    related = [url for url, each in answered.items() if each.cluster_id == ours and not each.is_learner]
    if not related and any(each.cluster_id == ours for each in answered.values()):
        return Unknown(UnknownReason.FAILED, "no other voter answers, only a learner")
    if not related:
        return Unknown(UnknownReason.FAILED, f"who answers belongs to another cluster than {ours}")
    leading = [url for url in related if answered[url].leader is not None]
    last = Unknown(UnknownReason.FAILED, "the members that answer know no leader")
    for url in sorted(leading, key=lambda each: (not answered[each].leads, each)):
        found = ask(partial(clients.etcd.membership, url))
        if isinstance(found, Membership):
            return found
        last = found
    return last


def _cluster_id(o: Observation, memory: Memory) -> ClusterId | None:
    """Whose member list we want: that of our data, or of the formed head."""
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    if identity is not None and identity.cluster_id is not None:
        return identity.cluster_id
    formed = o.formed if isinstance(o.formed, Formed) else memory.formed
    return None if formed is None else formed.cluster_id


def _answers(local: MemberStatus | Unknown, membership: Membership | Unknown, statuses: Statuses) -> Answers:
    """By member: what those of the list said, and Unknown for those who said nothing."""
    said = [each for each in (*statuses.values(), local) if isinstance(each, MemberStatus)]
    if isinstance(membership, Unknown):
        return Answers()
    silent = Unknown(UnknownReason.UNREACHABLE, "did not answer Status")
    by_id: dict[MemberId, MemberStatus | Unknown] = {each.id: silent for each in membership.members}
    cluster = membership.cluster_id
    by_id.update({each.member_id: each for each in said if each.cluster_id == cluster and each.member_id in by_id})
    return Answers(by_id)
