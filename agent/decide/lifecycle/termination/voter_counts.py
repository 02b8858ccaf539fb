"""Counts, by the last listing, the voters that must stay and those that go down before this one."""

from agent.decide.shared.voters import voters_wanted
from agent.decide.situation import Situation
from agent.model.aws.fleet import FleetDescription
from agent.model.aws.lifecycle import TERMINATING_OR_IN_WARM_POOL, LifecyclePhase, phase_of
from agent.model.etcd.cluster import MOST_VOTERS, Member, Membership
from agent.model.known import Unknown


def voters_to_keep(s: Situation, membership: Membership) -> int:
    """Return how many voters the fleet must keep. That is 0 unless a listing shows that a replacement may join.

    The listing may be old, because a needless wait or an extra voter does no harm. During a handover, the unmanaged
    voters take up some of the `MOST_VOTERS` places.
    """
    fleet = s.recent_listing or s.memory.ec2.fleet
    if fleet is None or (s.handover is not None and s.handover.bars_agents):
        return 0
    unmanaged = len(membership.voters) - len(membership.managed_voters)
    wanted = voters_wanted(membership, fleet)
    return min(wanted, MOST_VOTERS - unmanaged) if unmanaged else wanted


def has_surplus_voter(s: Situation, membership: Membership) -> bool:
    """Return whether the fleet must keep voters, but fewer than it has."""
    return 0 < voters_to_keep(s, membership) < len(membership.voters)


def scales_to_zero(s: Situation) -> bool:
    """Return whether a recent, complete listing has at least one group, and a desired capacity of 0."""
    fleet = s.recent_fleet
    return fleet is not None and bool(fleet.groups) and fleet.desired_capacity == 0


def count_staying(s: Situation, others: list[Member]) -> int:
    """Count the voters of `others` that are not known to be terminating. Without a recent listing, all count."""
    fleet = s.recent_listing
    return sum(fleet is None or not is_leaving(fleet, member) for member in others)


def count_voters_ahead(s: Situation, entry: Member, others: list[Member]) -> int:
    """Count the voters that go down before this one. Without an order, each would rely on the others staying.

    Voters whose root volume is replaced are back soon, and go before terminating ones. Within each kind the lowest
    member ID goes first. The leader goes last. Without a recent listing, no other voter is known to go down.
    """
    fleet = s.recent_listing
    leader = None if isinstance(s.observed.local, Unknown) else s.observed.local.leader
    if fleet is None:
        return 0

    own_reboots = _reboots(fleet, entry)

    def goes_first(other: Member) -> bool:
        has_lower_id = other.id < entry.id
        if _reboots(fleet, other):
            is_past_its_hook = fleet.lifecycle_of(other.name) == "ReplacingRootVolume:Proceed"  # it waits for nothing
            return has_lower_id or not own_reboots or is_past_its_hook
        return is_leaving(fleet, other) and has_lower_id and not own_reboots

    return sum(goes_first(member) for member in others if member.id != leader)


def count_reboots_ahead(s: Situation, entry: Member, others: list[Member]) -> int:
    """Count the voters whose root volume is replaced before this one goes down."""
    fleet = s.recent_listing
    return count_voters_ahead(s, entry, [other for other in others if fleet is not None and _reboots(fleet, other)])


def is_leaving(fleet: FleetDescription, member: Member) -> bool:
    return phase_of(fleet.lifecycle_of(member.name)) in TERMINATING_OR_IN_WARM_POOL


def _reboots(fleet: FleetDescription, member: Member) -> bool:
    return phase_of(fleet.lifecycle_of(member.name)) is LifecyclePhase.REPLACING
