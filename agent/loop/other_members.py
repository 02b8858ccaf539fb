"""Asks the other members for their status and metrics, and for the member list if the local etcd gave none."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from urllib.parse import urlsplit

from agent.decide.membership.idle_log import probe_endpoint
from agent.decide.polling import metrics_wanted
from agent.decide.shared.large_fleet import is_far_back_in_queue
from agent.decide.shared.missing_generation import lacks_own_generation
from agent.decide.shared.unmanaged import unmanaged_urls
from agent.decide.situation import current_handover
from agent.interfaces import Clients
from agent.model.aws.fleet import Fleet
from agent.model.aws.partial_listing import described
from agent.model.bucket.generation import Formed, GenerationRecord
from agent.model.copying import replace
from agent.model.etcd.cluster import Answers, Member, Membership, MemberStatus
from agent.model.etcd.comparison import at_a_glance, compare
from agent.model.faults import try_read
from agent.model.host.disk import Disk
from agent.model.ids import ClientUrl, ClusterId, MemberId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.settings.lockout import LockedOut

Statuses = Mapping[ClientUrl, MemberStatus | Unknown]


def with_others(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the other members' status. If the local etcd gave no member list, read it through one of them."""
    endpoints = _endpoints(observed, memory, policy)
    statuses = clients.etcd.statuses(endpoints) if endpoints else {}  # no other member may have a client URL yet
    seen = _any_voter_sees_a_leader(statuses, _cluster_id(observed, memory))
    membership = observed.membership
    if isinstance(membership, Unknown):
        membership = _membership_through(clients, observed, memory, statuses, policy)
    if lacks_own_generation(observed, memory):
        observed = replace(observed, other_clusters=_other_clusters(statuses, _cluster_id(observed, memory)))
    observed = replace(observed, membership=membership, answers=_answers(observed.local, membership, statuses))
    return replace(
        observed,
        leader_seen=seen or observed.leader_seen,
        answers=observed.answers.with_due(memory.health.due_in(observed)),
    )


def with_comparison(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Ask the members that answered again, if one seems to differ or is known to. Otherwise this costs no request."""
    assert isinstance(observed.membership, Membership)
    members = observed.membership.members
    first = observed.answers.of.values()
    if not memory.cluster.differing and not at_a_glance(members, first).differing():
        return observed
    second = clients.etcd.statuses(sorted(set(answering_urls(observed, policy).values())))
    return replace(
        observed, comparison=compare(members, first, _answers(NOT_ASKED, observed.membership, second).of.values())
    )


def with_findings(clients: Clients, observed: Observation) -> Observation:
    """Add the members that the other voters' agents name as differing. A silent voter's would only cost a timeout."""
    if clients.agents is None or isinstance(observed.membership, Unknown):
        return observed
    others = (voter for voter in observed.membership.managed_voters if voter.name != observed.me.instance)
    addresses = [
        urlsplit(member.peer_urls[0]).hostname or "" for member in others if observed.answers.answered(member.id)
    ]
    return replace(observed, said_to_differ=try_read(partial(clients.agents.differing, addresses)))


def answering_urls(observed: Observation, policy: Policy) -> dict[MemberId, ClientUrl]:
    """Return where each member has answered in this round. It needs the member list."""
    assert isinstance(observed.membership, Membership)
    own = (
        {observed.local.member_id: policy.client_url(observed.me.private_ip)}
        if isinstance(observed.local, MemberStatus)
        else {}
    )
    others = {
        member.id: url
        for member in observed.membership.members
        if (url := policy.client_url_of(member)) and observed.answers.answered(member.id) and member.id not in own
    }
    return {**own, **others}


def with_probe(
    clients: Clients, observed: Observation, membership: Membership, policy: Policy
) -> Observation | Unknown:
    """Return the observation with the members' status after a new commit: an idle cluster shows no hung disk.

    Members that are known not to work are not awaited.
    """
    asked = [member for member in membership.members if observed.answers.works(member.id) or not observed.answers.of]
    via = probe_endpoint(observed, membership, policy)
    found = try_read(partial(clients.etcd.probe, via, [*filter(None, map(policy.client_url_of, asked))]))
    if isinstance(found, Unknown):
        return found
    probed = _answers(NOT_ASKED, membership, found).of
    due = max((status.due_index for status in probed.values() if isinstance(status, MemberStatus)), default=0)
    answers = {**probed, **observed.answers.of, **{member.id: probed[member.id] for member in asked}}
    return replace(observed, answers=Answers(answers).with_due(due))


def with_metrics(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the metrics that `metrics_wanted` names."""
    urls = {member.id: url for member in metrics_wanted(observed, memory) if (url := policy.client_url_of(member))}
    return replace(
        observed, metrics={member: try_read(partial(clients.etcd.metrics, url)) for member, url in urls.items()}
    )


def _other_clusters(statuses: Statuses, own: ClusterId | None) -> dict[ClientUrl, ClusterId]:
    answered = ((url, each) for url, each in statuses.items() if isinstance(each, MemberStatus))
    return {url: each.cluster_id for url, each in answered if each.cluster_id != own}


def _any_voter_sees_a_leader(statuses: Statuses, cluster_id: ClusterId | None) -> bool:
    answered = [status for status in statuses.values() if isinstance(status, MemberStatus)]
    return any(status.sees_a_leader and status.cluster_id == (cluster_id or status.cluster_id) for status in answered)


def _endpoints(observed: Observation, memory: Memory, policy: Policy) -> Sequence[ClientUrl]:
    """Return where other members may answer, according to the member list, the fleet and the initial members."""
    membership = observed.membership if isinstance(observed.membership, Membership) else memory.cluster.membership
    record = observed.head if isinstance(observed.head, GenerationRecord) else memory.bucket.head
    found: set[ClientUrl] = set()
    if membership is not None:
        found.update(filter(None, map(policy.client_url_of, membership.members)))

    found.update(unmanaged_urls(record, current_handover(observed, memory)))
    if membership is None or isinstance(observed.membership, Unknown):
        ips = _fleet_ips(observed, memory)
        if membership is not None and observed.fleet == NOT_ASKED and is_far_back_in_queue(observed, memory):
            ips = []  # the known members are enough until the fleet is read again
        initial_urls = record.founders.values() if record is not None else ()
        ips += [urlsplit(url).hostname for url in initial_urls]
        found.update(url for ip in ips if ip for url in policy.client_urls(ip))

    return sorted(found - {*policy.client_urls(observed.me.private_ip)})


def _fleet_ips(observed: Observation, memory: Memory) -> list[str | None]:
    """Return the addresses of the instances that are up. A complete listing, even an old one, beats a partial one."""
    complete = observed.fleet if isinstance(observed.fleet, Fleet) else memory.ec2.fleet
    fleet = complete or described(observed.fleet) or memory.ec2.described
    return [] if fleet is None else [instance.private_ip for instance in fleet.up]


def _membership_through(
    clients: Clients, observed: Observation, memory: Memory, statuses: Statuses, policy: Policy
) -> Membership | Unknown:
    """Read the member list through the first voter of this cluster that reaches a quorum. The leader is tried first."""
    cluster_id = _cluster_id(observed, memory)
    answered = {url: each for url, each in statuses.items() if isinstance(each, MemberStatus)}
    if not answered and (refusal := _lockout(observed.local, statuses, policy)) is not None:
        return refusal
    if not answered and isinstance(observed.membership, Unknown) and observed.membership.why is UnknownReason.TIMEOUT:
        return Unknown(observed.membership.why, "no other member answers, and a read through the local one timed out")
    if not answered:
        return Unknown(UnknownReason.UNREACHABLE, "no other member answers")

    related = [url for url, each in answered.items() if each.cluster_id == cluster_id and not each.is_learner]
    if not related and any(status.cluster_id == cluster_id for status in answered.values()):
        return Unknown(UnknownReason.FAILED, "no other voter answers, only a learner")
    if not related:
        return Unknown(UnknownReason.FAILED, f"the members that answer belong to another cluster than {cluster_id}")

    leading = [url for url in related if answered[url].leader is not None]
    last = Unknown(UnknownReason.FAILED, "the members that answer know no leader")
    for url in sorted(leading, key=lambda each: (policy.has_other_scheme(each), not answered[each].leads, each)):
        found = try_read(partial(clients.etcd.membership, url))
        if isinstance(found, Membership):
            return found
        last = found

    return last


def _lockout(local: MemberStatus | Unknown, statuses: Statuses, policy: Policy) -> LockedOut | None:
    """Return etcd's refusal of this agent's login, if any.

    Another etcd's refusal says nothing if the local one accepts the agent, or if plain text hid the certificate.
    """
    asked = (local, *(each for url, each in statuses.items() if not policy.has_other_scheme(url)))
    refusals = (status for status in asked if isinstance(status, LockedOut))
    return None if isinstance(local, MemberStatus) else next(refusals, None)


def _cluster_id(observed: Observation, memory: Memory) -> ClusterId | None:
    """Return the ID of this instance's cluster: from the identity file, or else from `formed.json`."""
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    if identity is not None and identity.cluster_id is not None:
        return identity.cluster_id
    formed = observed.formed if isinstance(observed.formed, Formed) else memory.bucket.formed
    return None if formed is None else formed.cluster_id


def _answers(local: MemberStatus | Unknown, membership: Membership | Unknown, statuses: Statuses) -> Answers:
    """Return the status of each member in the member list, with Unknown for those that did not answer."""
    answered = [status for status in (*statuses.values(), local) if isinstance(status, MemberStatus)]
    if isinstance(membership, Unknown):
        return Answers()
    by_id: dict[MemberId, MemberStatus | Unknown] = {
        member.id: _no_answer(member, statuses) for member in membership.members
    }
    cluster = membership.cluster_id
    by_id.update(
        {status.member_id: status for status in answered if status.cluster_id == cluster and status.member_id in by_id}
    )
    return Answers(by_id)


def _no_answer(member: Member, statuses: Statuses) -> Unknown:
    """Return why a member has no status. After a failed handshake the fault may be this instance's."""
    tried = (statuses.get(url) for url in member.client_urls)
    ours = (status for status in tried if isinstance(status, Unknown) and status.why is UnknownReason.OURS)
    return next(ours, Unknown(UnknownReason.UNREACHABLE, "did not answer Status"))
