"""Decides whether this agent may ship its member's raft log to the log archive.

The shipper runs on its own thread. In each round, the loop gives it an `Assignment`, or None if it must not ship.
Every working voter gets one. Which of them ships is the shippers' own business: the assignment's `turn` only says how
long each waits before it takes over from another.
"""

from dataclasses import replace
from datetime import datetime

from agent.decide.upkeep.backup_turns import backup_turn
from agent.model.bucket.catalogue import replay_base
from agent.model.bucket.log_archive import Assignment, OpeningEntry
from agent.model.decision.actions import Action, BeginTask
from agent.model.decision.tasks import TakeSnapshot
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.host.disk import Disk, EtcdStopped, Stage
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import BucketUnsound, Observation, is_settled
from agent.model.policy import Policy


def assignment(observed: Observation, memory: Memory, policy: Policy, before: Assignment | None) -> Assignment | None:
    """Return the shipper's assignment for this round. `before` is that of the last round.

    There are three results:
    - A new assignment, if this round shows the member as a working voter of the newest generation.
    - The last assignment with `is_current` off, if this round cannot tell, as without a quorum. That is safe, because
      the entries that the member has applied are committed.
    - None, if the bucket is unsafe, or the member must not be shipped or has not been seen as a working voter yet.
    """
    # Only the conditional write of a chunk keeps two shippers apart. Without it, each would overwrite the other's
    # chunks, and break the series. A bucket that has not been tested yet stops nothing.
    if isinstance(memory.bucket.verdict, BucketUnsound):
        return None

    head = memory.bucket.head
    formed = memory.bucket.formed
    unconfirmed = None if before is None else replace(before, is_current=False)
    if isinstance(observed.disk, Unknown):
        return unconfirmed

    # 1. Ship nothing of another generation, cluster or site, of a stopped etcd, or of a member that differs. A member
    #    that differs has the right raft entries. But each chunk also states the member's revision, and no replay of
    #    those entries would reach that wrong revision.
    identity = _generation_and_cluster_id(observed.disk)
    if head is None or formed is None or identity != (head.generation, formed.cluster_id) or observed.is_foreign:
        return None
    if isinstance(observed.process, EtcdStopped) or memory.cluster.local_differs(observed):
        return None

    # 2. Keep the last assignment if the local etcd does not answer, or no quorum lists it as a working voter. If etcd
    #    does answer, only the applied index is updated.
    local = observed.local
    if not isinstance(local, MemberStatus) or local.cluster_id != formed.cluster_id:
        return unconfirmed

    turn = backup_turn(observed, memory)
    if turn is None or not isinstance(observed.membership, Membership) or not is_settled(observed):
        return None if unconfirmed is None else replace(unconfirmed, applied_index=local.applied_index)

    # 3. The member list comes with a linearizable read, and `via` is the endpoint that answered. If that is the local
    #    etcd, it has every write. If it is another member, the time of the last such read is kept.
    endpoint = policy.client_url(observed.me.private_ip)
    is_current = observed.membership.via == endpoint
    current_at: datetime | None
    if is_current:
        current_at = observed.now
    elif before is not None:
        current_at = before.current_at
    else:
        return None  # a restarted member is compared with the others only once its own read has worked

    # A snapshot, whether stored or only begun here, can start a series of chunks only in its own generation.
    snapshot = replay_base(head, memory.snapshots.manifest, memory.snapshots.listed)
    return Assignment(
        generation=head.generation,
        cluster_id=formed.cluster_id,
        endpoint=endpoint,
        etcd_version=local.version,
        applied_index=local.applied_index,
        turn=turn,
        voters=len(observed.membership.managed_voters),
        snapshot=snapshot,
        begun=before.begun if before is not None and before.generation == head.generation else None,
        snapshot_stored_at=None if snapshot is None else memory.snapshots.stored_at(snapshot.name),
        current_at=current_at,
        is_current=is_current,
    )


def with_begun_snapshot(job: Assignment | None, action: Action, observed: Observation) -> Assignment | None:
    """Return the assignment `job` with the last entry of the snapshot that this action begins, if it begins one.

    An archive that cannot begin at the generation's start, as in an adopted cluster, then begins at that point at once.
    Otherwise the writes during the first snapshot would be in no backup when that snapshot is stored.
    """
    # Only an ordinary snapshot of this generation counts. Any other task, such as a rescue, does not equal this action.
    scheduled_snapshot = None if job is None else BeginTask(TakeSnapshot(job.generation))
    if job is None or action != scheduled_snapshot:
        return job
    return replace(job, begun=OpeningEntry(job.applied_index, observed.wall, job.etcd_version))


def _generation_and_cluster_id(disk: Disk) -> tuple[int, int | None] | None:
    """Return the identity file's generation and cluster ID, or None unless that file is at the stage MEMBER."""
    identity = disk.identity
    return (identity.generation, identity.cluster_id) if identity and identity.stage is Stage.MEMBER else None
