"""Safety checks for writing the identity file, for fencing its data, and for what follows a fence.

`StampIdentity` replaces the identity file. With the stage `FENCED` it fences the data, and with any other stage it is a
step of a start or a join. After a fence, the agent stops etcd and moves the data to the quarantine.

Fenced data never serves again. A wrong fence costs a member, and the same mistake on every instance costs the quorum.
"""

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

    # A fence needs one of three reasons, which are tried in this order:
    # - The instance is about to end (`action.ends`), and its data is saved.
    # - The data is on a retired kept volume, or is an unneeded clone of a kept volume.
    # - The cluster has changed: there is a newer generation, or a quorum does without this member.
    identity = action.identity
    if identity.stage is Stage.FENCED:
        if action.ends:
            return _check_fence_before_termination(observed)
        if is_retired_or_unneeded_copy(observed.disk, observed).proven:
            return ()
        return _check_fence(observed.disk.identity, observed, memory)

    # Any other write is a step of a start or a join. Existing data must keep its nonce and generation, or it could pass
    # for another disk. If this agent has read any record, a file may change its generation only to the newest one.
    before = observed.disk.identity
    same_identity = before is not None and (identity.nonce, identity.generation) == (before.nonce, before.generation)
    is_newest = memory.bucket.head is None or identity.generation == memory.bucket.head.generation
    keeps_generation = before is not None and before.generation == identity.generation
    return check_volume_in_identity(identity, observed.disk, observed, memory) or failing(
        existing_data_keeps_its_identity=same_identity or observed.disk.data is not Data.PRESENT,
        this_stage_may_follow_the_current_one=identity.stage in NEXT_STAGES[None if before is None else before.stage],
        the_generation_is_the_newest_or_unchanged=is_newest or keeps_generation,
    )


def _check_fence(before: Identity | None, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Fence only data of an older generation, or of a member that the cluster has removed or can do without.

    `before` is the identity file that is on the disk now.
    """
    if before is None:
        return ("there is no identity file to fence",)

    # Only a record that was read counts. Otherwise a failure of S3 could fence every member.
    is_replaced = exists(observed.head, lambda head: head.generation > before.generation)

    # A terminating instance may have removed its own member. Its etcd then gives no member list any more, so the
    # agent's memory of that removal counts instead.
    is_removed = before.member_id in memory.cluster.removed
    has_exited = seen.etcd_has_stopped(observed) | _had_time_to_exit(observed, memory)
    has_left = seen.is_terminating(observed) & is_removed & has_exited

    unneeded = given(observed.membership, lambda listed: _is_unneeded_by_quorum(before, listed, observed, memory))
    return failing(a_newer_generation_or_a_quorum_has_replaced_this_member=is_replaced | has_left | unneeded)


def _is_unneeded_by_quorum(identity: Identity, listed: Membership, observed: Observation, memory: Memory) -> Truth:
    """Return whether this quorum does without the disk: its member is unlisted or a learner, or the disk is a clone."""
    # 1. Find this disk's member in the quorum's list. Until the identity file has its ID, the instance's name finds it.
    if identity.member_id is None:
        entries = [member for member in listed.members if member.name == identity.instance]
        # An initial member has no name before its first start, so it would look unlisted and lose its restored data.
        # `is_own_voter` finds it by the peer URL in the record. Data from another instance gets no such protection,
        # because it could never start here as that member.
        if identity.instance == observed.me.instance:
            entries += [member for member in listed.members if is_own_voter(member, observed, memory)]
    else:
        entries = [member for member in listed.members if member.id == identity.member_id]

    # 2. An etcd that may run is fenced only if its own cluster has removed it, and it does not exit by itself.
    #    Another cluster's list proves no removal. A file that has no cluster ID yet cannot be compared, and passes.
    absent = not entries and identity.cluster_id in (None, listed.cluster_id)
    if not seen.etcd_has_stopped(observed).proven:
        return truth(absent and _lingers_without_working(observed, memory))

    # 3. etcd is stopped. Besides an unlisted member, a learner may be fenced, because no quorum counts on it. So may
    #    data that another instance wrote, in two cases. If its member answers, that member runs elsewhere and this disk
    #    is a clone. If this instance is terminating, the data is about to be deleted anyway, and this quorum has
    #    answered without it.
    is_learner = bool(entries) and all(member.is_learner for member in entries)
    answers = some(seen.answers(member.id, observed) for member in entries)
    is_clone = (identity.instance != observed.me.instance) & (answers | seen.is_terminating(observed))
    return absent | is_learner | is_clone


def _lingers_without_working(observed: Observation, memory: Memory) -> bool:
    """Return whether the local etcd has had time to exit, and nothing shows that it is a voter that still works."""
    due_index = memory.health.due_index  # a member that works has applied at least this raft index
    is_working_voter = given(
        observed.local,
        lambda local: not local.is_learner and local.leader is not None and local.applied_index >= due_index,
    )
    return not is_working_voter.proven and _had_time_to_exit(observed, memory)


def _had_time_to_exit(observed: Observation, memory: Memory) -> bool:
    """Return whether the member list has been unchanged for 30 s, so that any removal is at least that old.

    A removed etcd normally exits by itself, and one that still runs after 30 s will not. Stopping a removed leader
    sooner could keep the others from learning that its removal is committed.
    """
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
    # The stop is what ends a fenced etcd, so only the quarantine requires that etcd has stopped already.
    stopped = seen.etcd_has_stopped(observed) | isinstance(action, StopEtcd)
    return failing(the_identity_file_is_fenced=seen.is_fenced(observed), etcd_has_stopped=stopped)
