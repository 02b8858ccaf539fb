"""What several safety checks ask about this disk: whether it fails, and whether its data is still needed.

The checks of a termination use these answers, so that an instance does not end with the only copy of a write.
"""

from agent.model.bucket.snapshot import Manifest, Rescued
from agent.model.decision.tasks import TaskEnded
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import Identity, StartFailureKind
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import Truth, exists, given


def disk_fails(observed: Observation) -> Truth:
    """Return whether etcd is stopped, and cannot start because the disk refuses writes."""
    # `observed.obstacle` is what keeps etcd from starting on this instance, or None.
    is_the_cause = exists(observed.obstacle, lambda cause: cause.kind is StartFailureKind.DISK)
    return is_the_cause & seen.etcd_has_stopped(observed)


def is_failed_and_superfluous(observed: Observation, memory: Memory) -> Truth:
    """Return whether the disk fails, and its generation was replaced or its member removed.

    Such data would normally be fenced, but a failing disk cannot write the fence to its identity file.
    """
    # The last record that was read is enough, because a generation that was replaced stays replaced.
    head = memory.bucket.head
    is_replaced = seen.identity(observed, lambda own: head is not None and head.generation > own.generation)
    return disk_fails(observed) & (is_replaced | seen.identity(observed, lambda own: _was_removed(own, observed)))


def _was_removed(identity: Identity, observed: Observation) -> Truth:
    """Return whether a quorum of this disk's cluster no longer lists its member."""
    is_its_cluster = given(observed.membership, lambda listed: listed.cluster_id == identity.cluster_id)
    return (identity.member_id is not None) & is_its_cluster & ~seen.member(identity.member_id, observed)


def is_saved(observed: Observation) -> bool:
    """Return whether no quorum answers, and a snapshot was made from the local raft log or has all of it.

    While a quorum answers, the log can grow at any moment, so no snapshot counts. The member must be removed instead.
    """
    # `observed.survey` is the inspection of the local etcd's files. Damaged or unread files never count as saved.
    if not isinstance(observed.survey, DataInspection) or seen.has_quorum(observed).proven:
        return False
    if not observed.survey.position.last_index:
        return True  # a learner that has received nothing yet

    # The snapshot is the newest in the bucket, or the one that this agent has just uploaded.
    candidates = [
        observed.manifest,
        observed.work.manifest if isinstance(observed.work, TaskEnded) and observed.work.trouble is None else None,
    ]
    manifests = [manifest for manifest in candidates if isinstance(manifest, Manifest)]
    # The snapshot is a rescue of exactly this log: the same instance, member and position.
    local = Rescued(observed.me.instance, observed.survey.member_id, observed.survey.position)
    if any(manifest.rescued == local for manifest in manifests):
        return True

    # Any other snapshot of this cluster must end no earlier than the local log. A rescue may end in entries that were
    # never committed, so it must also have every entry that the local member knows to be committed.
    of_this_cluster = (manifest for manifest in manifests if manifest.cluster_id == observed.survey.cluster_id)
    beyond = [manifest for manifest in of_this_cluster if manifest.end >= local.position.end]
    return any(manifest.rescued is None or manifest.rescued.position.covers(local.position) for manifest in beyond)
