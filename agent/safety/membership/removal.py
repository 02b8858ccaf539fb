"""The safety check for removing a member."""

from __future__ import annotations

from datetime import timedelta

from agent.model.etcd.cluster import Member, Membership, MemberStatus
from agent.model.etcd.members import Damaged
from agent.model.host.disk import Data, Disk, EtcdStopped
from agent.model.ids import MemberId
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.handover import has_an_agent, is_being_handed_over
from agent.safety.shared.instances import has_ended, is_reclaimed, is_replacing_root, is_terminating
from agent.safety.shared.local_data import disk_fails
from agent.safety.shared.members import has_quorum_without, instance_of_member, listed_member
from agent.safety.volumes.ledger import is_on_kept_volume
from agent.safety.volumes.takeover import is_parked_here


def check_remove_member(member: MemberId, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Allow removing a learner, or a voter that is lost or terminating if the other voters have a quorum."""
    entry = listed_member(member, o)
    if entry is None or not isinstance(o.membership, Membership):
        return ("the member is not in a member list from a quorum",)
    is_local = entry.name == o.me.instance
    terminating = is_local and _is_terminating_for_good(o, memory)
    is_released_learner = entry.is_learner and is_being_handed_over(o, memory)
    local_etcd_may_go = isinstance(o.process, EtcdStopped) or terminating or is_released_learner
    return failing(
        the_member_is_a_learner_dead_or_terminating=entry.is_learner or terminating or _is_lost(entry, o, memory),
        the_member_has_an_agent=has_an_agent(entry, o, memory),
        the_member_is_not_the_running_local_etcd=not is_local or local_etcd_may_go,
        a_quorum_of_the_remaining_voters_works=entry.is_learner
        or has_quorum_without(entry, o.membership, o, is_dead=not terminating and _is_lost(entry, o, memory)),
    )


def _is_terminating_for_good(o: Observation, memory: Memory) -> bool:
    """Return whether this instance is terminating. A root volume replacement that keeps the data does not count."""
    replacing_root = is_replacing_root(o, memory) or (memory.lifecycle.state or "").startswith("ReplacingRootVolume")
    returns_with_data = replacing_root and isinstance(o.disk, Disk) and not o.disk.on_root
    return is_reclaimed(o) or (is_terminating(o) and not returns_with_data)


def _is_lost(entry: Member, o: Observation, memory: Memory) -> bool:
    """Return whether the member's instance ended without a kept volume, or the member is here and cannot run again."""
    instance = instance_of_member(entry, memory)
    if _is_dead(entry, o, memory) and not is_on_kept_volume(entry, instance, o, memory):
        return True
    if _cannot_run(entry, o, memory) or is_parked_here(entry, o) or _ends_on_a_failed_disk(entry, o):
        return True
    # A member has no name before its first start, so its peer URL identifies it.
    belongs_here = instance == o.me.instance or (entry.name == "" and o.me.peer_url in entry.peer_urls)
    has_no_data = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    return belongs_here and has_no_data and isinstance(o.process, EtcdStopped)


def _is_dead(entry: Member, o: Observation, memory: Memory) -> bool:
    silent = not isinstance(o.answers.of.get(entry.id), MemberStatus)
    aged = o.now - memory.cluster.seen_since.get(entry.id, o.now) >= timedelta(hours=1)
    return has_ended(instance_of_member(entry, memory), o, memory, silent=silent, aged=aged)


def _cannot_run(entry: Member, o: Observation, memory: Memory) -> bool:
    """Return whether this is the local member, and its etcd keeps exiting soon after it starts."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None or not isinstance(o.membership, Membership):
        return False
    is_local = (o.disk.identity.member_id, o.disk.identity.cluster_id) == (entry.id, o.membership.cluster_id)
    silent = not isinstance(o.answers.of.get(entry.id), MemberStatus)
    exits = memory.etcd.quick_exits if is_terminating(o) else memory.etcd.unexplained_exits
    terminating = is_terminating(o)
    rolled_back = isinstance(o.process, EtcdStopped) and "is out of range [lastIndex(" in o.process.message
    reported = isinstance(o.process, EtcdStopped) and o.process.found_damage
    bad_data = o.obstacle is None and (reported or isinstance(o.survey, Damaged) or rolled_back)
    return is_local and silent and isinstance(o.process, EtcdStopped) and exits >= 2 and (terminating or bad_data)


def _ends_on_a_failed_disk(entry: Member, o: Observation) -> bool:
    """Return whether this is the silent member of this terminating instance, whose disk refuses writes."""
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    is_local = identity is not None and (identity.member_id, identity.instance) == (entry.id, o.me.instance)
    silent = not isinstance(o.answers.of.get(entry.id), MemberStatus)
    return is_local and silent and disk_fails(o) and (is_terminating(o) or is_reclaimed(o))
