"""What several safety checks ask about this disk: whether it fails, and whether its data is still needed."""

from __future__ import annotations

from agent.model.bucket.snapshot import Manifest, Rescued
from agent.model.decision.tasks import TaskEnded
from agent.model.etcd.cluster import Membership
from agent.model.etcd.members import DataInspection
from agent.model.host.disk import Disk, EtcdStopped, Identity, StartFailure, StartFailureKind
from agent.model.memory import Memory
from agent.model.observation import Observation


def disk_fails(o: Observation) -> bool:
    fails = isinstance(o.obstacle, StartFailure) and o.obstacle.kind is StartFailureKind.DISK
    return fails and isinstance(o.process, EtcdStopped)


def is_failed_and_superfluous(o: Observation, memory: Memory) -> bool:
    """Return whether the disk fails, and its generation was replaced or its member removed."""
    identity, head = o.disk.identity if isinstance(o.disk, Disk) else None, memory.bucket.head
    if identity is None or not disk_fails(o):
        return False
    return _was_removed(identity, o) or (head is not None and head.generation > identity.generation)


def _was_removed(identity: Identity, o: Observation) -> bool:
    """Return whether a quorum of this disk's cluster no longer lists its member."""
    if not isinstance(o.membership, Membership):
        return False
    ids = [each.id for each in o.membership.members]
    known = identity.member_id is not None and identity.cluster_id == o.membership.cluster_id
    return known and identity.member_id not in ids


def is_saved(o: Observation) -> bool:
    """Return whether no quorum answers, and a snapshot was made from the local raft log or has all of it.

    The snapshot is the newest in the bucket, or the one that this agent has just uploaded.
    """
    if not isinstance(o.survey, DataInspection) or isinstance(o.membership, Membership):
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
