"""Tells when a member needs one more entry in the raft log, which an idle cluster would never commit.

etcd does not raise its applied index when it installs the leader's snapshot, only with the next entry. Until then it
looks stalled. If it seems more than 5,000 entries behind, it also refuses every proposal: writes, logins and probes.
From 3.6 on, that includes the entry that publishes its own member, so it does not even begin to answer. After a restore
at a raised raft index, every new member seems that far behind.

So after its action, a round commits an entry that changes nothing, if one of these functions says that a member may
be waiting for it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import ClientUrl, MemberId
from agent.model.known import UnknownReason
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.policy import Policy


def may_await_an_entry(observed: Observation, memory: Memory) -> bool:
    """Return whether a quorum answers, while the local etcd gives no status or stands still below its commit index."""
    if not isinstance(observed.membership, Membership):
        return False
    if isinstance(observed.local, MemberStatus):
        return observed.local.member_id in memory.health.standstills and observed.local.has_unapplied

    # FAILED is included because the agent's login is a proposal too, which such an etcd refuses.
    return observed.local.why in (UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE, UnknownReason.FAILED)


def initial_member_may_await_an_entry(observed: Observation, memory: Memory, policy: Policy) -> bool:
    """Return whether this member leads, and a new voter has never answered this agent.

    An older agent does not raise the raft index when it restores (see `start_index`). Its member then needs the
    leader's snapshot, and that agent does not commit the entry after it. So the leader's agent does.
    """
    if not observed.local_is_leader or not isinstance(observed.membership, Membership):
        return False

    cluster = memory.cluster
    silent = {voter.id for voter in observed.membership.managed_voters if voter.id in cluster.silent_since}

    # A restarted agent has never had an answer of a dead voter either. Without a time limit, each round would add an
    # entry for that voter for ever.
    return any(
        observed.now - cluster.seen_since.get(member_id, observed.now) < policy.join_timeout
        for member_id in silent - cluster.have_answered
    )


def unmanaged_learner_may_await_an_entry(members: Iterable[Member], statuses: Mapping[MemberId, MemberStatus]) -> bool:
    """Return whether an unmanaged learner gives no status, or is below its commit index. No agent commits for it."""
    learners = (statuses.get(member.id) for member in members if member.is_learner and member.is_unmanaged)
    return any(status is None or status.has_unapplied for status in learners)


def probe_endpoint(observed: Observation, membership: Membership, policy: Policy) -> ClientUrl:
    """Return the endpoint through which to commit an entry. Normally it is the one that gave the member list."""
    is_local = membership.via in policy.client_urls(observed.me.private_ip)
    if not is_local or not isinstance(observed.local, MemberStatus) or observed.answers.works(observed.local.member_id):
        return membership.via

    # A local etcd that is behind may give the member list, but refuse proposals. So choose another voter that works.
    # Unmanaged voters come last, because they may advertise an unusable URL.
    voters = sorted(membership.voters, key=lambda voter: voter.is_unmanaged)
    working = (policy.client_url_of(voter) for voter in voters if observed.answers.works(voter.id))
    return next(filter(None, working), membership.via)
