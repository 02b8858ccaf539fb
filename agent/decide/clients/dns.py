"""Keeps the cluster's DNS records pointed at the serving voters. The leader's agent does this, and never empties them.

In this file, a record is a DNS record. `s.policy.dns` has the records' names, and is None if DNS is not configured.

    serving voters     published records   action
    at least one       unknown             read them (rarely: see `polling`)
    at least one       the same            none
    at least one       different           write all records in one change
    none, or unknown   -                   none: an outdated record is better than none

A voter's address goes into an A record, or an AAAA record for IPv6. A voter is added once it answers. It is dropped
when it has been unresponsive for `SILENT_FOR`, has no leader, or is terminating. No record is ever deleted, and other
records in the zone are neither read nor changed.

The leader's agent may be stopped or cut off. So after each membership change every follower's agent checks the records
until one read finds them correct. It adds its own address and drops those of former voters. It does not judge whether
another voter serves, so agents with different views of the network do not keep overwriting each other.
"""

from datetime import timedelta

from agent.decide.shared.failover import STAND_IN_AFTER
from agent.decide.shared.voters import remaining_voters
from agent.decide.situation import Situation, do
from agent.decide.upkeep.backup_turns import snapshot_turn
from agent.model.aws.dns import DnsNames, RecordSet, endpoint_of
from agent.model.decision.actions import Decision, PublishRecords
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.model.units import counted

SILENT_FOR = timedelta(seconds=10)
"""How long a silent voter stays in DNS. One that misses an answer or two should not flap in and out."""

BETWEEN_FOLLOWERS = timedelta(seconds=10)
"""The time between two followers' turns to check the records. A write replaces all addresses, so two at once could undo
each other's."""


def publish_dns_records(s: Situation) -> Decision | None:
    """Update the DNS records when they do not match the serving voters. Followers stand in after membership changes."""
    return _publish_as_leader(s) if s.observed.local_is_leader else _publish_as_follower(s)


def unchecked_for(observed: Observation, memory: Memory) -> timedelta | None:
    """Return the time since the last membership change if this follower's agent is due to check the records, or None.

    The polling schedule uses that time to read the records less and less often.
    """
    changed_at = memory.cluster.members_since
    checked_at = memory.routing.dns_checked_at
    turn = snapshot_turn(observed.membership, observed.local)  # 0, 1, 2…; any order will do on which all agree

    # Only a voter with a quorum has a turn. A terminating one must not check, because it would add its own address.
    if changed_at is None or turn is None or memory.lifecycle.terminating_since is not None:
        return None
    if checked_at is not None and checked_at > changed_at:  # a read since the change has found the records correct
        return None

    # The leader's agent gets `STAND_IN_AFTER` to do the work itself. Then the followers become due one after another.
    waited = observed.now - changed_at
    return waited if waited >= STAND_IN_AFTER + turn * BETWEEN_FOLLOWERS else None


def _publish_as_follower(s: Situation) -> Decision | None:
    """Correct the records, but only from a read of this round: other agents write them too.

    Those reads become rarer after each one, which also spaces out the retries of a failed write.
    """
    names = s.policy.dns
    membership = s.observed.membership
    local = s.observed.local
    published = s.observed.dns
    if names is None or isinstance(membership, Unknown) or isinstance(local, Unknown) or isinstance(published, Unknown):
        return None

    # The correction adds this voter's address, and drops those of former voters. It is empty if nothing would change.
    wanted = names.correction(published, membership, local.member_id)
    if not wanted or unchecked_for(s.observed, s.memory) is None:
        return None
    return do(PublishRecords(wanted), f"the members have changed, and the leader's agent has not updated {names.name}")


def _publish_as_leader(s: Situation) -> Decision | None:
    """Publish exactly the serving voters, unless the records as last read already name them."""
    names = s.policy.dns
    membership = s.observed.membership
    published = s.memory.routing.published  # None: not read since this member began to lead, or since a write
    if names is None or isinstance(membership, Unknown) or published is None:
        return None
    if not s.may_try(PublishRecords):  # a pause follows a write that was refused
        return None

    endpoints = _endpoints(s, membership, _addresses(published, names))
    if not endpoints:
        return None  # an outdated record is better than none

    # Compare only the `watched` records: the addresses under the cluster's name, and the SRV records. Each host also
    # has a name of its own, but that record never changes.
    wanted = names.of(endpoints)
    compared = frozenset(record_set for record_set in wanted if (record_set.name, record_set.type) in names.watched)
    if compared.issubset(published):
        return None

    serving = counted(len(endpoints), "voter serves", "voters serve")
    addresses = ", ".join(sorted(_addresses(published, names))) or "no address"
    return do(PublishRecords(wanted), f"{serving}, and {names.name} has {addresses}")


def _addresses(published: frozenset[RecordSet], names: DnsNames) -> frozenset[str]:
    """Return the addresses published under the cluster's own name."""
    return frozenset(value for record_set in published if record_set.name == names.name for value in record_set.values)


def _endpoints(s: Situation, membership: Membership, in_dns: frozenset[str]) -> frozenset[tuple[str, int]]:
    """Return the address and port of each voter that belongs in DNS. `in_dns` are the addresses that are there now."""
    # Members without an agent are never published. Terminating voters are left out too, if a listing shows them.
    fleet = s.memory.ec2.fleet
    voters = membership.managed_voters if fleet is None else remaining_voters(membership, fleet)
    candidates = ((voter, endpoint_of(url)) for voter in voters for url in voter.client_urls[:1])
    return frozenset(
        endpoint
        for voter, endpoint in candidates
        if endpoint is not None and _serves(s, voter, is_in_dns=endpoint[0] in in_dns)
    )


def _serves(s: Situation, member: Member, *, is_in_dns: bool) -> bool:
    """Return whether clients should be sent to this voter. One that answers must see a leader, and not be stalled."""
    status = s.observed.answers.of.get(member.id)
    if isinstance(status, MemberStatus):
        return status.leader is not None and member.id not in s.memory.health.stalled_since(s.observed.now)

    # A silent voter stays in DNS for `SILENT_FOR`. It also stays while this instance's own TLS fault explains the
    # silence (`cannot_ask`). But a silent voter is never added: a restarted agent, or a new leader's, may count the
    # silence from zero, and would otherwise put a dead voter back.
    silent_since = s.memory.cluster.silent_since.get(member.id)
    is_brief = silent_since is not None and s.observed.now - silent_since < SILENT_FOR
    return is_in_dns and (is_brief or s.observed.cannot_ask(member.id))
