"""Safety checks for a kept volume whose instance ends: the member moves on with it, or it is retired."""

from __future__ import annotations

from agent.model.aws.fleet import Fleet
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.documents import MAX_UINT64
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.host.disk import Data, Disk, EtcdStopped, Stage
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.shared.instances import has_ended, is_reclaimed, is_terminating
from agent.safety.shared.local_data import is_failed_and_superfluous
from agent.safety.shared.members import applies_commits, has_quorum_without, instance_of_member
from agent.safety.volumes.ledger import previous_entry


def check_stop_for_move(o: Observation, memory: Memory) -> tuple[str, ...]:
    """The member stays in the list, so the others need a quorum of the whole list, unless none is wanted or there."""
    voters = o.membership.voters if isinstance(o.membership, Membership) else ()
    local = o.disk.identity.member_id if isinstance(o.disk, Disk) and o.disk.identity is not None else None
    working = [each for each in voters if each.id != local and applies_commits(each.id, o)]
    fleet = o.fleet if isinstance(o.fleet, Fleet) else memory.ec2.fleet
    none_wanted = fleet is not None and {each.desired_capacity for each in fleet.agent_groups} == {0}
    leaderless = not voters and memory.recovery.leaderless_since is not None
    return failing(
        this_instance_is_terminating=is_terminating(o) or is_reclaimed(o),
        the_data_is_on_a_kept_volume=outlives_instance(o),
        no_quorum_depends_on_this_member=none_wanted or leaderless or 2 * len(working) > len(voters),
    )


def check_handover(o: Observation) -> tuple[str, ...]:
    return failing(
        this_instance_is_terminating=is_terminating(o) or is_reclaimed(o),
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        the_data_is_on_a_kept_volume=outlives_instance(o),
    )


def outlives_instance(o: Observation) -> bool:
    """Return whether the identity file was written on a kept volume, and is on one now."""
    return (
        isinstance(o.disk, Disk) and o.disk.identity is not None and None not in (o.disk.volume, o.disk.identity.volume)
    )


def check_retire(entry: VolumeEntry, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Retire only this instance's unneeded volume, or one whose instance has ended and that the quorum can spare."""
    last = previous_entry(entry, o)
    if last is None or not entry.retired or last.instance != entry.instance:
        return ("the ledger was not read in this round, or this entry does not follow its last one",)
    if last.instance == o.me.instance:
        fenced = isinstance(o.disk, Disk) and o.disk.identity is not None and o.disk.identity.stage is Stage.FENCED
        return failing(
            this_instance_is_terminating=is_terminating(o) or is_reclaimed(o),
            the_volume_is_here_and_has_no_needed_data=isinstance(o.disk, Disk)
            and o.disk.volume == entry.volume
            and (o.disk.data is not Data.PRESENT or fenced or is_failed_and_superfluous(o, memory)),
            etcd_has_stopped=isinstance(o.process, EtcdStopped) or fenced,
        )
    membership, head = o.membership, memory.bucket.head
    if not isinstance(membership, Membership) or head is None:
        return ("retiring another instance's volume needs a member list from a quorum",)
    held = [
        each
        for each in membership.members
        if last.member_id == each.id or instance_of_member(each, memory) == last.instance
    ]
    committed = o.local.committed_index if isinstance(o.local, MemberStatus) else MAX_UINT64
    held = held if last.generation == head.generation else []
    return failing(
        the_volume_is_not_of_a_newer_generation=last.generation <= head.generation,
        its_instance_has_ended=has_ended(last.instance, o, memory, silent=True, aged=last.age_seconds >= 3600),
        its_member_does_not_answer=not any(isinstance(o.answers.of.get(each.id), MemberStatus) for each in held),
        a_quorum_of_the_remaining_voters_is_in_sync=all(
            each.is_learner or has_quorum_without(each, membership, o, committed) for each in held
        ),
    )
