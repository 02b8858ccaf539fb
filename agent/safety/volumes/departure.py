"""Safety checks for a kept volume whose instance ends: the member moves on with it, or it is retired.

For a move, the agent stops etcd without removing the member (`check_stop_for_move`), and then has the volume detached
(`check_handover`). The next instance starts the same member on it. A volume that will not serve again gets a ledger
entry that retires it (`check_retire`).
"""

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

AGED_SECONDS = 3600
"""EC2 may not know a new instance yet. So an unknown instance counts as ended only if its ledger entry is this old."""


def check_stop_for_move(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the cluster can do without this member while its volume moves to the next instance.

    The member stays in the list, so the others need a majority of all voters. There are two exceptions: every group's
    desired capacity is 0, or there is no quorum to lose, because none answers and this agent sees no leader.
    """
    fleet = known_or(observed.fleet, memory.ec2.fleet)
    none_wanted = fleet is not None and {group.desired_capacity for group in fleet.agent_groups} == {0}
    quorum_lists_voters = seen.voters(observed, lambda voters: len(voters) > 0)
    leaderless = not quorum_lists_voters.proven and memory.recovery.leaderless_since is not None
    can_spare = others_commit(observed, lambda member: seen.is_on_this_disk(member, observed).proven)
    return failing(
        this_instance_is_terminating=seen.is_terminating(observed),
        the_data_is_on_a_kept_volume=outlives_instance(observed),  # also rejects an unknown disk
        no_quorum_depends_on_this_member=none_wanted | leaderless | can_spare,
    )


def check_handover(observed: Observation) -> tuple[str, ...]:
    """Detach the kept volume only from a terminating instance on which etcd has stopped.

    This hands a volume to the next instance. It has nothing to do with the handover of `adopt` or `release`.
    """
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
    """Retire only this instance's unneeded volume, or one whose instance has ended and that the quorum can spare.

    `entry` is the ledger entry that is about to be written. A retired volume's data never serves again, and no recovery
    waits for it.
    """
    last = previous_entry(entry, observed)
    if last is None or not entry.retired or last.instance != entry.instance:
        return ("the ledger was not read in this round, or this entry does not follow its last one",)

    # 1. This instance's own volume. An etcd that hangs in a sync to the disk cannot be stopped. So a fence is accepted
    #    in place of a stopped etcd: fenced data never starts again.
    if last.instance == observed.me.instance:
        is_here = given(observed.disk, lambda disk: disk.volume == entry.volume)
        is_unneeded = ~seen.has_data(observed) | seen.is_fenced(observed) | is_failed_and_superfluous(observed, memory)
        return failing(
            this_instance_is_terminating=seen.is_terminating(observed),
            the_volume_is_here_and_has_no_needed_data=is_here & is_unneeded,
            etcd_has_stopped=seen.etcd_has_stopped(observed) | seen.is_fenced(observed),
        )

    # 2. Another instance's volume. Its member is removed afterwards, so the other voters must be a quorum without it.
    #    A volume of an older generation has no member in this cluster.
    membership = observed.membership
    head = memory.bucket.head
    if not isinstance(membership, Membership) or head is None:
        return ("retiring another instance's volume needs a member list from a quorum",)

    matching = [
        member
        for member in membership.members
        if last.member_id == member.id or instance_of_member(member, memory) == last.instance
    ]
    its_members = matching if last.generation == head.generation else []

    # The remaining voters must have every entry that the local etcd knows to be committed. If that is unknown, no
    # voter can count as in sync, which the highest possible index ensures.
    committed = observed.local.committed_index if isinstance(observed.local, MemberStatus) else MAX_UINT64
    aged = last.age_seconds >= AGED_SECONDS
    return failing(
        the_volume_is_not_of_a_newer_generation=last.generation <= head.generation,
        # `silent=True`, because the next condition requires that.
        its_instance_has_ended=has_ended(last.instance, observed, memory, silent=True, aged=aged),
        its_member_does_not_answer=not any(seen.answers(member.id, observed).proven for member in its_members),
        a_quorum_of_the_remaining_voters_is_in_sync=all(
            member.is_learner or has_quorum_without(member, membership, observed, committed) for member in its_members
        ),
    )
