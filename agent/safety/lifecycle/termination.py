"""Safety checks for stopping the last voter, and for asking the group to replace this instance."""

from __future__ import annotations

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
    me = [observed.me.instance]
    if _is_reclaimed_soon(observed, memory).proven:
        return failing(
            no_other_voter_exists=seen.voters(observed, lambda voters: [voter.name for voter in voters] == me)
        )
    none_wanted = given(observed.fleet, lambda fleet: {group.desired_capacity for group in fleet.agent_groups} == {0})
    return failing(
        auto_scaling_is_terminating_this_instance=seen.auto_scaling_terminates(observed),
        no_other_instance_is_wanted=_is_only_instance_replacing_root(observed, memory) | none_wanted,
        no_other_member_exists=seen.members(observed, lambda members: [member.name for member in members] == me),
    )


def _is_only_instance_replacing_root(observed: Observation, memory: Memory) -> Truth:
    """Return whether the root volume is being replaced and the desired capacity is 1."""
    return given(observed.fleet, lambda fleet: fleet.desired_capacity == 1) & is_replacing_root(observed, memory)


def _is_reclaimed_soon(observed: Observation, memory: Memory) -> Truth:
    """Return whether little time is left, by the two-minute notice's time or its age. A large database needs more."""
    little = timedelta(seconds=110 if memory.etcd.db_size_bytes > 10**9 else 60)
    first_seen = memory.lifecycle.spot_since or observed.now
    is_due = exists(observed.spot, lambda notice: notice.at - observed.wall <= little)
    return seen.is_reclaimed(observed) & (is_due | (observed.now - first_seen >= timedelta(minutes=2) - little))


def check_replacement(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require a quorum without this member, because Auto Scaling terminates the instance with its disk."""
    is_kept = given(observed.disk, lambda disk: disk.volume is not None)
    if ((is_kept | disk_fails(observed)) & ~seen.has_data(observed)).proven:
        return failing(etcd_is_not_starting=seen.etcd_has_stopped(observed))
    if is_failed_and_superfluous(observed, memory).proven:
        return ()
    can_spare = seen.identity(
        observed, lambda own: given(observed.membership, lambda listed: _can_spare(own, listed, observed))
    )
    return failing(etcd_has_stopped=seen.etcd_has_stopped(observed), a_quorum_of_the_other_voters_works=can_spare)


def _can_spare(identity: Identity, listed: Membership, observed: Observation) -> bool:
    entry = seen.entry_of(identity.member_id, listed)
    return (
        entry is not None and identity.cluster_id == listed.cluster_id and has_quorum_without(entry, listed, observed)
    )
