"""Asks the other members for their status and metrics, and for the member list if the local etcd gave none.

Answers arrive by URL. They are matched to members by the cluster ID and member ID that they contain, because another
etcd may have taken an address over.

`Statuses` are the answers by URL, from whatever etcd listens there. `Answers` are the same by member ID, and exist only
with a member list that a quorum has confirmed. In the observation, `local` is the local etcd's status.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from urllib.parse import urlsplit

from agent.decide.membership.idle_log import probe_endpoint
from agent.decide.polling.key_hashes import member_to_hash
from agent.decide.polling.services import learner_starts_wanted, metrics_wanted, needs_every_status
from agent.decide.shared.failover import has_unhealthy_member, polls_other_members
from agent.decide.shared.large_fleet import is_far_back_in_queue
from agent.decide.shared.missing_generation import lacks_own_generation
from agent.decide.shared.unmanaged import unmanaged_urls
from agent.decide.situation import current_handover
from agent.decide.upkeep.maintenance_window import spaces_wanted
from agent.interfaces import Clients
from agent.loop.reads.key_hash import read_key_hash
from agent.model.aws.fleet import Fleet
from agent.model.aws.partial_listing import described
from agent.model.bucket.generation import Formed, GenerationRecord
from agent.model.copying import replace
from agent.model.etcd.cluster import Answers, DatabaseOrigin, Member, MemberMetrics, Membership, MemberStatus
from agent.model.etcd.comparison import StatusList, at_a_glance, compare
from agent.model.faults import try_read
from agent.model.host.disk import Disk
from agent.model.ids import ClientUrl, ClusterId, MemberId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import Memory
from agent.model.memory.learners import start_time_in
from agent.model.observation import Observation
from agent.model.policy import Policy
from agent.model.settings.lockout import LockedOut

Statuses = Mapping[ClientUrl, MemberStatus | Unknown]


def with_member_check(clients: Clients, before: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the other members' status and compare their revisions, if the local etcd gave the member list.

    The leader's agent does this in every round. A follower's agent usually does it every 15 s, and more often while a
    member is in trouble (`polls_other_members`).
    """
    if not isinstance(before.membership, Membership):
        return before

    always = needs_every_status(before, memory, policy)
    # Most members that differ do so after a crash. So compare when etcd begins to serve, before it makes any backup.
    # It may have counted as serving on a member list from another member, and no comparison is made in such a round.
    last = memory.cluster.membership
    is_new = memory.etcd.serving_since is None or last is None or last.via != before.membership.via
    if not (always or is_new or polls_other_members(before, memory)):
        return before

    observed = with_others(clients, before, memory, policy)
    if learners := learner_starts_wanted(observed, memory):
        observed = with_learner_starts(clients, observed, learners, policy)
        before = replace(before, learner_starts=observed.learner_starts)  # the memory needs them even if all is well
    observed = with_comparison(clients, observed, memory, policy, is_new=is_new)

    # A follower's occasional check is discarded if all is well. Otherwise the series at the agent's `/metrics` that
    # derive from the answers would appear and disappear with each check. `unrecovered` has the members that were
    # stalled and have not been seen to work since. `comparison` is read only if the memory needs it.
    is_in_trouble = (
        has_unhealthy_member(observed.answers) or memory.health.unrecovered or observed.comparison != NOT_ASKED
    )
    return observed if always or is_in_trouble else before


def with_others(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the other members' status, and whether any sees a leader.

    If the local etcd gave no member list, read the list through another member.
    """
    endpoints = _endpoints(observed, memory, policy)
    statuses = clients.etcd.statuses(endpoints) if endpoints else {}  # no other member may have a client URL yet
    others_see_a_leader = _any_voter_sees_a_leader(statuses, _cluster_id(observed, memory))

    membership = observed.membership
    if isinstance(membership, Unknown):
        membership = _membership_through(clients, observed, memory, statuses, policy)

    # The bucket has no record of this disk's generation, as after it was emptied. So it cannot say whether that
    # generation was replaced. An answer from another cluster is a sign of that, and keeps the local etcd down.
    if lacks_own_generation(observed, memory):
        observed = replace(observed, other_clusters=_other_clusters(statuses, _cluster_id(observed, memory)))

    # An answer alone does not show that a member works. It works if it has applied `due_index`, a raft index that this
    # agent saw committed seconds ago. That index is computed from this round's answers too, so they are stored first.
    observed = replace(observed, membership=membership, answers=_answers(observed.local, membership, statuses))
    due_index = memory.health.due_in(observed)
    return replace(
        observed,
        leader_seen=others_see_a_leader or observed.leader_seen,  # otherwise the local answer stays, even an Unknown
        answers=observed.answers.with_due(due_index),
    )


def with_comparison(
    clients: Clients, observed: Observation, memory: Memory, policy: Policy, *, is_new: bool
) -> Observation:
    """Add a comparison of the members' revisions, if it can prove something new, or a member is known to differ.

    A write during a Status call can leave its answer with a revision that does not belong to its raft index. So the
    members are asked a second time, and a contradiction or an agreement counts only if the second answer proves it.

    Call this after `with_others`, and only if the member list is known. `is_new`: the local etcd has just caught up.
    """
    assert isinstance(observed.membership, Membership)
    members = observed.membership.members
    urls = answering_urls(observed, policy)
    ask_again = partial(_ask_again, clients, observed.membership, urls)

    # A new etcd may have answered before it caught up, which it has done for the member list. An answer that is 10
    # entries behind hides a difference of up to 10 revisions, and the shipper would then state the wrong revision.
    first = ask_again() if is_new else observed.answers.of.values()
    glance = at_a_glance(members, first)
    findings, agreement = memory.cluster.differing, memory.cluster.agreement
    may_agree = glance.is_unanimous() and agreement.is_due(glance.voters, observed.now)
    if not findings and not glance.differing() and not may_agree:
        return observed

    if not may_agree and agreement.members.isdisjoint(findings):
        return replace(observed, comparison=compare(members, first, ask_again()))

    # To make an agreement or to judge by it, each revision must belong to a known database. So the origins are read
    # before and after both answers. Those follow each other closely, because an agreement needs a pause in the writes.
    before = _origins(clients, urls)
    comparison = compare(members, ask_again(), ask_again())

    # A hash must belong to a known database too, so it is read before the second read of the origins.
    if (member := member_to_hash(observed, memory, comparison.with_origins(before, before))) is not None:
        observed = _with_key_hash(clients, observed, member, urls[member], agreement.revision)
    return replace(observed, comparison=comparison.with_origins(before, _origins(clients, urls)))


def _with_key_hash(
    clients: Clients, observed: Observation, member: MemberId, url: ClientUrl, revision: int
) -> Observation:
    """Add this member's hash. This instance's memory stands for the member's, which etcd does not tell."""
    installation = observed.installation
    if isinstance(installation, Unknown) or installation.memory_bytes is None:
        return observed
    result = read_key_hash(clients.etcd, url, revision, installation.memory_bytes)
    return replace(observed, key_hashes=result if isinstance(result, Unknown) else {member: result})


def _ask_again(clients: Clients, membership: Membership, urls: Mapping[MemberId, ClientUrl]) -> StatusList:
    """Return new answers to Status. The local etcd is asked by its URL, like the others."""
    statuses = clients.etcd.statuses(sorted(set(urls.values())))
    return _answers(NOT_ASKED, membership, statuses).of.values()


def _origins(clients: Clients, urls: Mapping[MemberId, ClientUrl]) -> dict[MemberId, DatabaseOrigin]:
    """Return the origin of each member's database, if its metrics tell it."""
    pages = {member: try_read(partial(clients.etcd.metrics, url)) for member, url in urls.items()}
    return {member: page.origin for member, page in pages.items() if isinstance(page, MemberMetrics) and page.origin}


def with_learner_starts(
    clients: Clients, observed: Observation, learners: Sequence[Member], policy: Policy
) -> Observation:
    """Add when the etcd of these learners has started."""
    urls = {learner.id: url for learner in learners if (url := policy.client_url_of(learner))}
    starts = {member: start_time_in(try_read(partial(clients.etcd.metrics, url))) for member, url in urls.items()}
    return replace(observed, learner_starts=starts)


def with_spaces(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the room of the followers that wait for the maintenance window. etcd tells nothing about their disks."""
    if clients.agents is None:
        return observed

    # An agent is reached at its member's peer address.
    wanted = spaces_wanted(observed, memory, policy)
    members = {urlsplit(voter.peer_urls[0]).hostname or "": voter.id for voter in wanted}
    spaces = clients.agents.spaces(list(members))
    return replace(observed, spaces={members[address]: space for address, space in spaces.items()})


def with_findings(clients: Clients, observed: Observation) -> Observation:
    """Add the members that the other voters' agents have found to differ.

    Each agent keeps its findings only in memory. So the agent of a new instance has none, and could let its learner
    copy a leader whose data is wrong. An agent that does not answer names no member, and does not delay the learner.
    """
    if clients.agents is None or isinstance(observed.membership, Unknown):
        return observed

    # Asking the agent of a silent voter would only cost a timeout. An agent is reached at its member's peer address.
    others = (voter for voter in observed.membership.managed_voters if voter.name != observed.me.instance)
    answering = (voter for voter in others if observed.answers.answered(voter.id))
    addresses = [urlsplit(voter.peer_urls[0]).hostname or "" for voter in answering]
    return replace(observed, said_to_differ=try_read(partial(clients.agents.differing, addresses)))


def answering_urls(observed: Observation, policy: Policy) -> dict[MemberId, ClientUrl]:
    """Return the client URL of each member that has answered, the local one first. The member list must be known."""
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
    """Commit raft entries, and return the observation with the members' status after that. Unknown if that fails.

    In an idle cluster, a member whose disk hangs answers like any other. It is found out by not applying the entries.
    """
    # Do not wait for members that are known not to work. If no status was read in this round, ask all.
    asked = [member for member in membership.members if observed.answers.works(member.id) or not observed.answers.of]
    via = probe_endpoint(observed, membership, policy)
    statuses = try_read(partial(clients.etcd.probe, via, [*filter(None, map(policy.client_url_of, asked))]))
    if isinstance(statuses, Unknown):
        return statuses

    # `probed` has an entry for every member, in which those that were not asked look silent. So a member that was asked
    # gets its new answer, and any other keeps its answer from before the probe, if it has one.
    probed = _answers(NOT_ASKED, membership, statuses).of
    new_answers = {member.id: probed[member.id] for member in asked}
    answers = {**probed, **observed.answers.of, **new_answers}

    # The client has put the probe's raft index into the statuses, as their `due_index`. From here on, a member works
    # only if it has applied that index.
    due_index = max((status.due_index for status in probed.values() if isinstance(status, MemberStatus)), default=0)
    return replace(observed, answers=Answers(answers).with_due(due_index))


def with_metrics(clients: Clients, observed: Observation, memory: Memory, policy: Policy) -> Observation:
    """Add the metrics of the voters that may have a sick disk (`metrics_wanted`)."""
    urls = {member.id: url for member in metrics_wanted(observed, memory) if (url := policy.client_url_of(member))}
    metrics = {member: try_read(partial(clients.etcd.metrics, url)) for member, url in urls.items()}
    return replace(observed, metrics=metrics)


def _other_clusters(statuses: Statuses, own: ClusterId | None) -> dict[ClientUrl, ClusterId]:
    """Return the URLs at which an etcd of another cluster than `own` has answered, each with that cluster's ID.

    If `own` is None, every cluster counts as another one. That is the safe side, because it prevents a restart.
    """
    answered = ((url, status) for url, status in statuses.items() if isinstance(status, MemberStatus))
    return {url: status.cluster_id for url, status in answered if status.cluster_id != own}


def _any_voter_sees_a_leader(statuses: Statuses, cluster_id: ClusterId | None) -> bool:
    """Return whether a voter of this cluster names a leader. While the cluster's ID is unknown, any cluster counts.

    That is the safe side: a leader that is seen can only delay a recovery. Learners do not count, because a learner
    names its last leader forever. `sees_a_leader` is therefore false for them.
    """
    answered = [status for status in statuses.values() if isinstance(status, MemberStatus)]
    return any(status.sees_a_leader and status.cluster_id == (cluster_id or status.cluster_id) for status in answered)


def _endpoints(observed: Observation, memory: Memory, policy: Policy) -> Sequence[ClientUrl]:
    """Return where other members may answer, according to the member list, the fleet and the initial members."""
    membership = observed.membership if isinstance(observed.membership, Membership) else memory.cluster.membership
    record = observed.head if isinstance(observed.head, GenerationRecord) else memory.bucket.head

    # The members of the last known list, and the unmanaged ones, which EC2's listing does not have.
    urls: set[ClientUrl] = set()
    if membership is not None:
        urls.update(filter(None, map(policy.client_url_of, membership.members)))
    urls.update(unmanaged_urls(record, current_handover(observed, memory)))

    # A list that no quorum has confirmed in this round may be outdated. So try every instance and initial member too.
    if membership is None or isinstance(observed.membership, Unknown):
        ips = _fleet_ips(observed, memory)
        if membership is not None and observed.fleet == NOT_ASKED and is_far_back_in_queue(observed, memory):
            # In a large fleet, the agents without a member queue, and those far back list the fleet rarely. Between
            # their listings they ask only the known members, so that not every agent connects to every instance.
            ips = []
        initial_urls = record.founders.values() if record is not None else ()
        ips += [urlsplit(url).hostname for url in initial_urls]
        urls.update(url for ip in ips if ip for url in policy.client_urls(ip))

    return sorted(urls - {*policy.client_urls(observed.me.private_ip)})


def _fleet_ips(observed: Observation, memory: Memory) -> list[str | None]:
    """Return the addresses of the instances that are up. An instance without an address gives None.

    A complete listing is preferred, even an old one. A partial answer has only the instances that were asked for by ID.
    """
    complete = observed.fleet if isinstance(observed.fleet, Fleet) else memory.ec2.fleet
    fleet = complete or described(observed.fleet) or memory.ec2.described
    return [] if fleet is None else [instance.private_ip for instance in fleet.up]


def _membership_through(
    clients: Clients, observed: Observation, memory: Memory, statuses: Statuses, policy: Policy
) -> Membership | Unknown:
    """Read the member list through another voter of this cluster, or return why no quorum gave it.

    A failure must never become an empty list: a member that is missing from the list concludes that it was removed.
    """
    cluster_id = _cluster_id(observed, memory)

    # 1. No other etcd has answered. Name the most specific cause.
    answered = {url: status for url, status in statuses.items() if isinstance(status, MemberStatus)}
    if not answered and (refusal := _lockout(observed.local, statuses, policy)) is not None:
        return refusal
    if not answered and isinstance(observed.membership, Unknown) and observed.membership.why is UnknownReason.TIMEOUT:
        return Unknown(observed.membership.why, "no other member answers, and a read through the local one timed out")
    if not answered:
        return Unknown(UnknownReason.UNREACHABLE, "no other member answers")

    # 2. Only this cluster's voters can give its list: a learner refuses the read. If `cluster_id` is None, no voter
    #    matches, so the list of a cluster that may be another one is never used.
    voter_urls = [url for url, status in answered.items() if status.cluster_id == cluster_id and not status.is_learner]
    if not voter_urls and any(status.cluster_id == cluster_id for status in answered.values()):
        return Unknown(UnknownReason.FAILED, "no other voter answers, only a learner")
    if not voter_urls:
        return Unknown(UnknownReason.FAILED, f"the members that answer belong to another cluster than {cluster_id}")

    # 3. Try those that know a leader. While TLS is switched on or off, a member may answer by http and https. This
    #    agent's own scheme comes first, because its login may be a certificate. Within a scheme, the leader is first.
    with_a_leader = [url for url in voter_urls if answered[url].leader is not None]
    last = Unknown(UnknownReason.FAILED, "the members that answer know no leader")
    for url in sorted(with_a_leader, key=lambda url: (policy.has_other_scheme(url), not answered[url].leads, url)):
        membership = try_read(partial(clients.etcd.membership, url))
        if isinstance(membership, Membership):
            return membership
        last = membership  # if all reads fail, the last failure is returned

    return last


def _lockout(local: MemberStatus | Unknown, statuses: Statuses, policy: Policy) -> LockedOut | None:
    """Return etcd's refusal of this agent's login, or None if there is none that proves a lockout."""
    # The login is valid if the local etcd accepts it.
    if isinstance(local, MemberStatus):
        return None

    # The login may be a client certificate, which plain text does not send. A refusal over the other scheme is ignored.
    asked = (local, *(status for url, status in statuses.items() if not policy.has_other_scheme(url)))
    return next((status for status in asked if isinstance(status, LockedOut)), None)


def _cluster_id(observed: Observation, memory: Memory) -> ClusterId | None:
    """Return the ID of this instance's cluster: from the identity file, or else from `formed.json`."""
    identity = observed.disk.identity if isinstance(observed.disk, Disk) else None
    if identity is not None and identity.cluster_id is not None:
        return identity.cluster_id
    formed = observed.formed if isinstance(observed.formed, Formed) else memory.bucket.formed
    return None if formed is None else formed.cluster_id


def _answers(local: MemberStatus | Unknown, membership: Membership | Unknown, statuses: Statuses) -> Answers:
    """Return the status of each member in the member list, with Unknown for those that did not answer.

    `local` is the local etcd's status. Pass `NOT_ASKED` if `statuses` already has it. Without a member list the result
    is empty, as if no member had been asked.
    """
    if isinstance(membership, Unknown):
        return Answers()

    by_id: dict[MemberId, MemberStatus | Unknown] = {
        member.id: _no_answer(member, statuses) for member in membership.members
    }
    # An answer from another cluster, or from a member that was removed, counts for no member.
    answered = [status for status in (*statuses.values(), local) if isinstance(status, MemberStatus)]
    for status in answered:
        if status.cluster_id == membership.cluster_id and status.member_id in by_id:
            by_id[status.member_id] = status
    return Answers(by_id)


def _no_answer(member: Member, statuses: Statuses) -> Unknown:
    """Return why a member has no status.

    The reason `OURS` is passed on: this instance's own certificate or settings failed, so the member may be healthy.
    Otherwise an agent with an expired certificate would remove a healthy standby learner again and again.
    """
    tried = (statuses.get(url) for url in member.client_urls)
    ours = (status for status in tried if isinstance(status, Unknown) and status.why is UnknownReason.OURS)
    return next(ours, Unknown(UnknownReason.UNREACHABLE, "did not answer Status"))
