"""Safety checks for stopping the last voter, and for asking the group to replace this instance."""

from __future__ import annotations

from datetime import timedelta

from agent.model.aws.fleet import Fleet
from agent.model.aws.spot import SpotNotice
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Data, Disk, EtcdStopped
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.shared.instances import is_reclaimed, is_replacing_root, is_terminating
from agent.safety.shared.local_data import disk_fails, is_failed_and_superfluous
from agent.safety.shared.members import has_quorum_without, listed_member


def check_stop_last_voter(o: Observation, memory: Memory) -> tuple[str, ...]:
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    if _is_reclaimed_soon(o, memory):
        return failing(no_other_voter_exists=[e.name for e in members if not e.is_learner] == [o.me.instance])
    return failing(
        auto_scaling_is_terminating_this_instance=is_terminating(o),
        no_other_instance_is_wanted=_is_only_instance_replacing_root(o, memory)
        or (isinstance(o.fleet, Fleet) and {each.desired_capacity for each in o.fleet.agent_groups} == {0}),
        no_other_member_exists=[each.name for each in members] == [o.me.instance],
    )


def _is_only_instance_replacing_root(o: Observation, memory: Memory) -> bool:
    """Return whether the root volume is being replaced and the desired capacity is 1."""
    return isinstance(o.fleet, Fleet) and o.fleet.desired_capacity == 1 and is_replacing_root(o, memory)


def _is_reclaimed_soon(o: Observation, memory: Memory) -> bool:
    """Return whether at most a minute is left: by the notice's time, or because the two-minute notice is 60 s old."""
    if not isinstance(o.spot, SpotNotice) or not is_reclaimed(o):
        return False
    minute = timedelta(minutes=1)
    first_seen = memory.lifecycle.spot_since or o.now
    return o.spot.at - o.wall <= minute or o.now - first_seen >= minute


def check_replacement(o: Observation, memory: Memory) -> tuple[str, ...]:
    """Require a quorum without this member, because Auto Scaling terminates the instance with its disk."""
    if isinstance(o.disk, Disk) and (o.disk.volume is not None or disk_fails(o)) and o.disk.data is not Data.PRESENT:
        return failing(etcd_is_not_starting=isinstance(o.process, EtcdStopped))
    if is_failed_and_superfluous(o, memory):
        return ()
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    entry = None if identity is None or identity.member_id is None else listed_member(identity.member_id, o)
    return failing(
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        a_quorum_of_the_other_voters_works=entry is not None
        and isinstance(o.membership, Membership)
        and identity is not None
        and identity.cluster_id == o.membership.cluster_id
        and has_quorum_without(entry, o.membership, o),
    )
