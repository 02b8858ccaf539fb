"""Safety checks for writing the identity file, for fencing its data, and for what follows a fence."""

from __future__ import annotations

from datetime import timedelta

from agent.model.decision.actions import Action, StampIdentity, StopEtcd
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import NEXT_STAGES, Data, Disk, Identity, Stage
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.shared.local_data import is_saved
from agent.safety.shared.members import is_own_voter
from agent.safety.truth import Truth, exists, failing, given, some, truth
from agent.safety.volumes.takeover import check_volume_in_identity, is_retired_or_unneeded_copy


def check_stamp_identity(action: StampIdentity, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Allow a justified fence, or a next stage that keeps the nonce, generation and volume of existing data."""
    if not isinstance(observed.disk, Disk):
        return ("the disk is unknown",)
    identity = action.identity
    if identity.stage is Stage.FENCED:
        if action.ends:
            return _check_fence_before_termination(observed)
        return (
            ()
            if is_retired_or_unneeded_copy(observed.disk, observed).proven
            else _check_fence(observed.disk.identity, observed, memory)
        )
    before = observed.disk.identity
    same_identity = before is not None and (identity.nonce, identity.generation) == (before.nonce, before.generation)
    return check_volume_in_identity(identity, observed.disk, observed, memory) or failing(
        existing_data_keeps_its_identity=same_identity or observed.disk.data is not Data.PRESENT,
        this_stage_may_follow_the_current_one=identity.stage in NEXT_STAGES[None if before is None else before.stage],
        the_generation_is_the_newest_or_unchanged=memory.bucket.head is None
        or identity.generation == memory.bucket.head.generation
        or (before is not None and before.generation == identity.generation),
    )


def _check_fence(before: Identity | None, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Fence only data of an older generation, or of a member that the cluster has removed or can do without."""
    if before is None:
        return ("there is no identity file to fence",)
    newer = exists(observed.head, lambda head: head.generation > before.generation)
    is_removed = before.member_id in memory.cluster.removed
    left = (
        seen.is_terminating(observed)
        & is_removed
        & (seen.etcd_has_stopped(observed) | _had_time_to_exit(observed, memory))
    )
    unneeded = given(observed.membership, lambda listed: _is_unneeded_by_quorum(before, listed, observed, memory))
    return failing(a_newer_generation_or_a_quorum_has_replaced_this_member=newer | left | unneeded)


def _is_unneeded_by_quorum(identity: Identity, listed: Membership, observed: Observation, memory: Memory) -> Truth:
    """Return whether this disk's member is unlisted or a learner, or the disk may be a copy."""
    if identity.member_id is None:
        entries = [member for member in listed.members if member.name == identity.instance]
        if identity.instance == observed.me.instance:  # on another instance, a voter without a name never starts
            entries += [member for member in listed.members if is_own_voter(member, observed, memory)]
    else:
        entries = [member for member in listed.members if member.id == identity.member_id]

    absent = not entries and identity.cluster_id in (None, listed.cluster_id)
    if not seen.etcd_has_stopped(observed).proven:
        return truth(absent and _is_left_without_leader(observed, memory))

    learner = bool(entries) and all(member.is_learner for member in entries)
    answers = some(seen.answers(member.id, observed) for member in entries)
    copy = (identity.instance != observed.me.instance) & (answers | seen.is_terminating(observed))
    return absent | learner | copy


def _is_left_without_leader(observed: Observation, memory: Memory) -> bool:
    """Return whether the local etcd does not answer as a voter that follows a leader's log, and had time to exit."""
    due = memory.health.due_index
    follows = given(observed.local, lambda it: not it.is_learner and it.leader is not None and it.applied_index >= due)
    return not follows.proven and _had_time_to_exit(observed, memory)


def _had_time_to_exit(observed: Observation, memory: Memory) -> bool:
    """Return whether the member list is 30 s old. A removed etcd that still runs then will not exit by itself."""
    return observed.now - (memory.cluster.members_since or observed.now) >= timedelta(seconds=30)


def _check_fence_before_termination(observed: Observation) -> tuple[str, ...]:
    """Fence a member that was not replaced only if its instance is terminating and a snapshot has all its data."""
    return failing(
        this_instance_is_terminating=seen.is_terminating(observed),
        etcd_has_stopped=seen.etcd_has_stopped(observed),
        all_local_data_is_in_a_snapshot=is_saved(observed),
    )


def check_stop_or_quarantine(action: Action, observed: Observation) -> tuple[str, ...]:
    """Stop or quarantine only fenced data, and never move data while etcd runs."""
    stopped = seen.etcd_has_stopped(observed) | isinstance(action, StopEtcd)
    return failing(the_identity_file_is_fenced=seen.is_fenced(observed), etcd_has_stopped=stopped)
