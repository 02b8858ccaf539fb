"""Safety checks for stopping the last voter, and for asking the group to replace this instance.

A terminating voter normally leaves by its removal, and the other voters have its writes. The only voter cannot do that.
Its agent stops etcd and saves the raft log in a snapshot. That stop ends the cluster's service, so
`check_stop_last_voter` allows it only if no other instance can take over in time.

An agent asks for a replacement by marking its own instance unhealthy, or by abandoning its launch. The group then
terminates the instance, so `check_replacement` requires that the cluster can do without its disk.
"""

from datetime import timedelta

from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Identity
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.shared.instances import is_replacing_root
from agent.safety.shared.local_data import disk_fails, is_failed_and_superfluous
from agent.safety.shared.members import has_quorum_without
from agent.safety.truth import Truth, exists, failing, given


def check_stop_last_voter(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that this is the only voter, and that its disk is about to go with no other instance to take over."""
    only_this_instance = [observed.me.instance]

    # Shortly before AWS reclaims a spot instance, saving the log comes first, even if a learner is catching up.
    # So only the voters count here, while below a learner forbids the stop too.
    if _is_reclaimed_soon(observed, memory).proven:
        is_only_voter = seen.voters(observed, lambda voters: [voter.name for voter in voters] == only_this_instance)
        return failing(no_other_voter_exists=is_only_voter)

    # Otherwise the voter must serve on while a replacement is wanted, which can join and take its place. None comes
    # if the fleet scales to zero, or if its only instance stays and merely gets a new root volume.
    none_wanted = given(observed.fleet, lambda fleet: {group.desired_capacity for group in fleet.agent_groups} == {0})
    is_only_member = seen.members(observed, lambda members: [member.name for member in members] == only_this_instance)
    return failing(
        auto_scaling_is_terminating_this_instance=seen.auto_scaling_terminates(observed),
        no_other_instance_is_wanted=_is_only_instance_replacing_root(observed, memory) | none_wanted,
        no_other_member_exists=is_only_member,
    )


def _is_only_instance_replacing_root(observed: Observation, memory: Memory) -> Truth:
    """Return whether the root volume is being replaced and the desired capacity is 1."""
    return given(observed.fleet, lambda fleet: fleet.desired_capacity == 1) & is_replacing_root(observed, memory)


def _is_reclaimed_soon(observed: Observation, memory: Memory) -> Truth:
    """Return whether AWS reclaims this spot instance so soon that the only voter may stop to save its log."""
    # The rule stops etcd 45 s before the end, and up to 100 s before it if the database has more than 1 GB.
    # These limits are wider, so that they reject only a stop that is clearly too early.
    limit = timedelta(seconds=110 if memory.etcd.db_size_bytes > 10**9 else 60)
    is_due_by_clock = exists(observed.spot, lambda notice: notice.at - observed.wall <= limit)

    # The local clock may be wrong, so the notice's age counts too. A notice comes at most two minutes before the end:
    # once it is 60 s old, at most 60 s are left.
    first_seen = memory.lifecycle.spot_since or observed.now
    is_due_by_age = observed.now - first_seen >= timedelta(minutes=2) - limit
    # `is_reclaimed` excludes a notice that only stops the instance or hibernates it, which keeps its disk.
    return seen.is_reclaimed(observed) & (is_due_by_clock | is_due_by_age)


def check_replacement(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the cluster does not need this disk, because Auto Scaling terminates the instance with it."""
    # An instance without data loses nothing. It asks for its replacement in two cases. Either its disk fails, or its
    # kept volume is empty while a recovery waits for another kept volume, which only a new instance can attach.
    # etcd must be stopped, because an etcd that is starting may be about to write data.
    is_kept = given(observed.disk, lambda disk: disk.volume is not None)
    if ((is_kept | disk_fails(observed)) & ~seen.has_data(observed)).proven:
        return failing(etcd_is_not_starting=seen.etcd_has_stopped(observed))

    # Nor is anything lost with a failed disk whose member was removed, or whose generation was replaced.
    if is_failed_and_superfluous(observed, memory).proven:
        return ()

    # In any other case, etcd must be stopped, and the other voters must be a quorum without this member.
    can_spare = seen.identity(
        observed, lambda own: given(observed.membership, lambda listed: _can_spare(own, listed, observed))
    )
    return failing(etcd_has_stopped=seen.etcd_has_stopped(observed), a_quorum_of_the_other_voters_works=can_spare)


def _can_spare(identity: Identity, listed: Membership, observed: Observation) -> bool:
    """Return whether this disk's own cluster lists its member, and keeps a quorum after that member's removal."""
    entry = seen.entry_of(identity.member_id, listed)
    is_own_cluster = identity.cluster_id == listed.cluster_id
    return entry is not None and is_own_cluster and has_quorum_without(entry, listed, observed)
