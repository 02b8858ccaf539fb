"""Safety checks for a kept volume whose instance ends: the member moves on with it, or it is retired."""

from __future__ import annotations

from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.documents import MAX_UINT64
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.known import known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.shared.instances import has_ended
from agent.safety.shared.local_data import is_failed_and_superfluous
from agent.safety.shared.members import has_quorum_without, instance_of_member, others_commit
from agent.safety.truth import Truth, failing, given
from agent.safety.volumes.ledger import previous_entry


def check_stop_for_move(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """The member stays in the list, so the others need a quorum of the whole list, unless none is wanted or there."""
    fleet = known_or(observed.fleet, memory.ec2.fleet)
    none_wanted = fleet is not None and {group.desired_capacity for group in fleet.agent_groups} == {0}
    leaderless = not seen.voters(observed, bool).proven and memory.recovery.leaderless_since is not None
    can_spare = others_commit(observed, lambda member: seen.is_on_this_disk(member, observed).proven)
    return failing(
        this_instance_is_terminating=seen.is_terminating(observed),
        the_data_is_on_a_kept_volume=outlives_instance(observed),  # also rejects an unknown disk
        no_quorum_depends_on_this_member=none_wanted | leaderless | can_spare,
    )


def check_handover(observed: Observation) -> tuple[str, ...]:
    return failing(
        this_instance_is_terminating=seen.is_terminating(observed),
        etcd_has_stopped=seen.etcd_has_stopped(observed),
        the_data_is_on_a_kept_volume=outlives_instance(observed),
    )


def outlives_instance(observed: Observation) -> Truth:
    """Return whether the identity file was written on a kept volume, and is on one now."""
    is_kept = given(observed.disk, lambda disk: disk.volume is not None)
    return is_kept & seen.identity(observed, lambda own: own.volume is not None)


def check_retire(entry: VolumeEntry, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Retire only this instance's unneeded volume, or one whose instance has ended and that the quorum can spare."""
    last = previous_entry(entry, observed)
    if last is None or not entry.retired or last.instance != entry.instance:
        return ("the ledger was not read in this round, or this entry does not follow its last one",)
    if last.instance == observed.me.instance:
        is_here = given(observed.disk, lambda disk: disk.volume == entry.volume)
        is_unneeded = ~seen.has_data(observed) | seen.is_fenced(observed) | is_failed_and_superfluous(observed, memory)
        return failing(
            this_instance_is_terminating=seen.is_terminating(observed),
            the_volume_is_here_and_has_no_needed_data=is_here & is_unneeded,
            etcd_has_stopped=seen.etcd_has_stopped(observed) | seen.is_fenced(observed),
        )

    membership = observed.membership
    head = memory.bucket.head
    if not isinstance(membership, Membership) or head is None:
        return ("retiring another instance's volume needs a member list from a quorum",)

    held = [
        member
        for member in membership.members
        if last.member_id == member.id or instance_of_member(member, memory) == last.instance
    ]
    committed = (
        observed.local.committed_index if isinstance(observed.local, MemberStatus) else MAX_UINT64
    )  # no voter has that
    held = held if last.generation == head.generation else []
    return failing(
        the_volume_is_not_of_a_newer_generation=last.generation <= head.generation,
        its_instance_has_ended=has_ended(last.instance, observed, memory, silent=True, aged=last.age_seconds >= 3600),
        its_member_does_not_answer=not any(seen.answers(member.id, observed).proven for member in held),
        a_quorum_of_the_remaining_voters_is_in_sync=all(
            member.is_learner or has_quorum_without(member, membership, observed, committed) for member in held
        ),
    )
