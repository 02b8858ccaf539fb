"""What several safety checks ask about members: which work, and whether they are a quorum.

There are two questions about a quorum. `others_commit` is for a member that pauses and stays in the list, so the others
need a majority of all voters. `has_quorum_without` is for a member that is removed, which also shrinks the quorum.
"""

from collections.abc import Callable

from agent.model.aws.fleet import FleetDescription
from agent.model.aws.partial_listing import described
from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.ids import InstanceId, MemberId
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import Truth, given

_PAST_THE_HOOK = ("Terminating:Proceed", "Terminated", "ReplacingRootVolume:Proceed", "Warmed:Pending:Proceed")
"""The lifecycle states in which no hook delays the instance's stop any more."""


def instance_of_member(entry: Member, memory: Memory) -> InstanceId:
    """Return the member's name or, before its first start, the initial member that the record has at its peer URL.

    Return "" if there is neither.
    """
    initial_urls = {} if memory.bucket.head is None else memory.bucket.head.founders
    at_its_url = (instance for instance, url in initial_urls.items() if entry.peer_urls == (url,))
    return InstanceId(entry.name or next(at_its_url, ""))


def is_own_voter(entry: Member, observed: Observation, memory: Memory) -> bool:
    """Return whether this is a voter that its name, or else the generation's record, gives to this instance."""
    return not entry.is_learner and instance_of_member(entry, memory) == observed.me.instance


def applies_commits(member: MemberId, observed: Observation) -> Truth:
    """Return whether the member works: it has a leader, and has applied what the cluster committed a while ago.

    The round adds a `due_index` to each status. It is the commit index of some seconds ago, or that of the round's
    probe. Every member must have applied the highest of these. The result is unknown for a member that did not answer.
    """
    due_index = max((status.due_index for status in statuses(observed)), default=0)
    return seen.status(member, observed, lambda status: status.leader is not None and status.applied_index >= due_index)


def statuses(observed: Observation) -> list[MemberStatus]:
    """Return the status of each listed member that answered.

    `observed.statuses` differs from this: it also has the local etcd's status, even if its member is not listed.
    """
    return [status for status in observed.answers.of.values() if isinstance(status, MemberStatus)]


def is_named_as_differing(member: MemberId | None, observed: Observation, memory: Memory) -> bool:
    """Return whether any agent is known to have found other data on this member than on the majority."""
    # `said_to_differ` has the other agents' findings, and `memory.cluster.differing` has this agent's own.
    by_another = given(observed.said_to_differ, lambda named: member in named)
    return member in memory.cluster.differing or by_another.proven  # silent agents must not block every join


def leader_differs(observed: Observation, memory: Memory) -> bool:
    """Return whether a member of the newest term follows a leader that is named as differing."""
    # A member of an older term may still name a former leader, so its answer does not count.
    term = max((status.raft_term for status in observed.statuses), default=0)
    return any(
        status.raft_term == term and is_named_as_differing(status.leader, observed, memory)
        for status in observed.statuses
    )


def stays_up(entry: Member, observed: Observation) -> bool:
    """Return False if this round's listing shows that the member's instance is stopping, or is about to.

    It is about to if it has passed its lifecycle hook, so that nothing delays its end or reboot any more.
    """
    # Without a listing, every instance counts as staying up: an outage of EC2 must not block a restart.
    listing = described(observed.fleet) or FleetDescription((), ())
    is_up = all(instance.state in ("pending", "running") for instance in listing.instances if instance.id == entry.name)
    return is_up and listing.lifecycle_of(entry.name) not in _PAST_THE_HOOK


def others_commit(observed: Observation, is_left_out: Callable[[MemberId], bool]) -> Truth:
    """Return whether the voters that work and stay up, apart from those left out, are a majority of all voters.

    `is_left_out` selects the members that are about to pause. The result is unknown without a quorum's member list.
    """

    def are_a_quorum(voters: list[Member]) -> bool:
        working = [
            voter for voter in voters if not is_left_out(voter.id) and applies_commits(voter.id, observed).proven
        ]
        return 2 * sum(stays_up(member, observed) for member in working) > len(voters)

    return seen.voters(observed, are_a_quorum)


def has_quorum_without(
    entry: Member, membership: Membership, observed: Observation, committed: int = 0, *, is_dead: bool = False
) -> bool:
    """Return whether the other voters that work are a majority of the voters that remain after this member's removal.

    `entry` is the member to remove, and must be the very object in `membership.members`. A voter counts only if its
    commit index has reached `committed`; the default 0 requires only that it answers.

    If the member `is_dead`, its removal takes no vote away. A voter that answers then counts even if it is stalled.
    """
    remaining = [member.id for member in membership.members if not member.is_learner and member is not entry]
    in_sync = [
        member_id
        for member_id in remaining
        if seen.status(member_id, observed, lambda status: status.committed_index >= committed).proven
    ]
    counted = [member_id for member_id in in_sync if is_dead or applies_commits(member_id, observed).proven]
    return 2 * len(counted) > len(remaining)
