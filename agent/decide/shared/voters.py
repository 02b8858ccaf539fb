"""Counts the voters that the cluster has and should have. If it has enough, a learner is a standby learner.

The counts are of the fleet's own voters (`managed_voters`). The unmanaged voters of a handover count only towards the
limit of `MOST_VOTERS`.
"""

from agent.model.aws.fleet import Fleet, FleetDescription
from agent.model.aws.lifecycle import TERMINATING_OR_IN_WARM_POOL, phase_of
from agent.model.etcd.cluster import MOST_VOTERS, Member, Membership, MemberStatus, voter_target
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation, is_settled
from agent.model.policy import Policy


def remaining_voters(membership: Membership, fleet: FleetDescription) -> list[Member]:
    """Return the fleet's voters that are not terminating or moving to the warm pool.

    A terminating voter still votes. Leaving it out lets a learner be promoted in its place before it has gone.
    """
    return [
        voter
        for voter in membership.managed_voters
        if phase_of(fleet.lifecycle_of(voter.name)) not in TERMINATING_OR_IN_WARM_POOL
    ]


def voters_wanted(membership: Membership, fleet: FleetDescription) -> int:
    """Return the number of voters that the cluster should have. It follows from the desired capacity, if possible."""
    # `uncounted` names a group whose desired capacity is not a number of instances. A capacity of 0 is 0 in any unit.
    counts_instances = fleet.uncounted is None
    if counts_instances or fleet.desired_capacity == 0:
        return voter_target(fleet.desired_capacity)

    # The desired capacity counts weights, vCPUs or memory. The largest of three estimates takes its place.

    # 1. Keep the present size. 4 voters mean a size of 3: a terminating voter is still listed beside its replacement.
    #    2 voters mean 3 as well, because the third may have gone already.
    voters = len(membership.managed_voters)
    odd_voters = voters if voters % 2 else voters - 1
    present_size = 3 if voters == 2 else odd_voters

    # 2. Round the remaining voters up to an odd number, which never tolerates fewer failures.
    remaining = len(remaining_voters(membership, fleet))
    odd_remaining = remaining if remaining % 2 else remaining + 1

    # 3. Follow the number of instances in service. If two of five voters are lost at once, the first two estimates both
    #    say 3. A partial listing does not describe the instances of an impaired zone, but Auto Scaling still gives
    #    their states.
    impaired_states = () if isinstance(fleet, Fleet) else dict(fleet.undescribed).values()
    in_service = [*(instance.lifecycle for instance in fleet.up_with_agent), *impaired_states].count("InService")

    return max(present_size, odd_remaining, voter_target(in_service))


def has_enough_voters(membership: Membership, fleet: FleetDescription) -> bool:
    """Return whether enough voters remain, or there is no room for another. Any learner is then a standby learner."""
    return has_no_room(membership) or len(remaining_voters(membership, fleet)) >= voters_wanted(membership, fleet)


def has_no_room(membership: Membership) -> bool:
    """Return whether an unmanaged voter has to leave before another member may vote."""
    return len(membership.voters) >= MOST_VOTERS and membership.managed_voters != membership.voters


def is_standby(observed: Observation, memory: Memory) -> bool:
    """Return whether the local etcd is a learner in a cluster that last had a quorum and all the voters it needs.

    This goes by remembered facts. It sets the polling intervals and keeps the learner out of the target groups, but
    does not decide a promotion.
    """
    if not isinstance(observed.local, MemberStatus) or not observed.local.is_learner or observed.local.leader is None:
        return False
    if memory.cluster.membership is None or memory.ec2.fleet is None or memory.cluster.no_quorum_since is not None:
        return False

    # Unlike `has_enough_voters`, this still counts a voter that is terminating. So a learner that is to replace such a
    # voter counts as a standby until it is promoted, or that voter is removed.
    membership = memory.cluster.membership
    return has_no_room(membership) or len(membership.managed_voters) >= voters_wanted(membership, memory.ec2.fleet)


def standby_listing(observed: Observation, memory: Memory, policy: Policy) -> FleetDescription | None:
    """Return the last listing if it is at most two `fleet_interval`s old. A standby learner reads one per interval."""
    listing, read_at = memory.ec2.last_described
    return listing if read_at is not None and observed.now - read_at <= 2 * policy.fleet_interval else None


def own_cluster(observed: Observation) -> Membership | None:
    """Return the member list if the local etcd is a working voter, and no member is unmanaged. Otherwise None.

    The rules that move the leadership or replace a voter begin with this. During a handover they do not apply, because
    `adopt` or `release` manages the members.
    """
    membership = observed.membership
    if isinstance(membership, Unknown) or not is_settled(observed) or membership.has_unmanaged:
        return None
    return membership
