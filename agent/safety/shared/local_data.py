"""What several safety checks ask about this disk: whether it fails, and whether its data is still needed."""

from __future__ import annotations

from agent.model.bucket.snapshot import Manifest, Rescued
from agent.model.decision.tasks import TaskEnded
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import Identity, StartFailureKind
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.shared import seen
from agent.safety.truth import Truth, exists, given


def disk_fails(o: Observation) -> Truth:
    return exists(o.obstacle, lambda cause: cause.kind is StartFailureKind.DISK) & seen.etcd_has_stopped(o)


def is_failed_and_superfluous(o: Observation, memory: Memory) -> Truth:
    """Return whether the disk fails, and its generation was replaced or its member removed."""
    head = memory.bucket.head
    is_replaced = seen.identity(o, lambda own: head is not None and head.generation > own.generation)
    return disk_fails(o) & (is_replaced | seen.identity(o, lambda own: _was_removed(own, o)))


def _was_removed(identity: Identity, o: Observation) -> Truth:
    """Return whether a quorum of this disk's cluster no longer lists its member."""
    is_its_cluster = given(o.membership, lambda listed: listed.cluster_id == identity.cluster_id)
    return (identity.member_id is not None) & is_its_cluster & ~seen.member(identity.member_id, o)


def is_saved(o: Observation) -> bool:
    """Return whether no quorum answers, and a snapshot was made from the local raft log or has all of it.

    The snapshot is the newest in the bucket, or the one that this agent has just uploaded.
    """
    if not isinstance(o.survey, DataInspection) or seen.has_quorum(o).proven:
        return False
    if not o.survey.position.last_index:
        return True  # a learner that has received nothing yet
    local = Rescued(o.me.instance, o.survey.member_id, o.survey.position)
    cluster = o.survey.cluster_id
    made = [o.manifest, o.work.manifest if isinstance(o.work, TaskEnded) and o.work.trouble is None else None]
    found = [each for each in made if isinstance(each, Manifest)]
    if any(each.rescued == local for each in found):
        return True
    beyond = [each for each in found if each.cluster_id == cluster and each.end >= local.position.end]
    return any(each.rescued is None or each.rescued.position.covers(local.position) for each in beyond)
