"""Decides whether this agent may ship its member's raft log."""

from __future__ import annotations

from dataclasses import replace

from agent.decide.upkeep.backup_turns import backup_turn
from agent.model.bucket.log_archive import Assignment, SnapshotStart
from agent.model.decision.actions import Action, BeginTask
from agent.model.decision.tasks import TakeSnapshot
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.host.disk import Disk, EtcdStopped, Stage
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation, is_settled
from agent.model.policy import Policy


def assignment(observed: Observation, memory: Memory, policy: Policy, before: Assignment | None) -> Assignment | None:
    """Return the member whose log may be shipped: a voter of the newest generation that has been seen working.

    The assignment outlasts a loss of the quorum, because what the member has applied is still committed. A member that
    differs has the right entries, but a chunk also states a revision, and a replay that misses it fails.
    """
    head = memory.bucket.head
    formed = memory.bucket.formed
    unconfirmed = before and replace(before, is_current=False)
    if isinstance(observed.disk, Unknown):
        return unconfirmed

    identity = _member_identity(observed.disk)
    if head is None or formed is None or identity != (head.generation, formed.cluster_id) or observed.is_foreign:
        return None
    if isinstance(observed.process, EtcdStopped) or memory.cluster.local_differs(observed):
        return None

    local = observed.local
    if not isinstance(local, MemberStatus) or local.cluster_id != formed.cluster_id:
        return unconfirmed

    turn = backup_turn(observed, memory)
    if turn is None or not isinstance(observed.membership, Membership) or not is_settled(observed):
        return unconfirmed and replace(unconfirmed, applied_index=local.applied_index)

    newest = memory.snapshots.manifest
    endpoint = policy.client_url(observed.me.private_ip)
    is_current = observed.membership.via == endpoint
    return Assignment(
        generation=head.generation,
        cluster_id=formed.cluster_id,
        endpoint=endpoint,
        etcd_version=local.version,
        applied_index=local.applied_index,
        turn=turn,
        voters=len(observed.membership.managed_voters),
        snapshot=newest if newest is not None and newest.name.generation == head.generation else None,
        begun=before.begun if before is not None and before.generation == head.generation else None,
        current_at=observed.now if is_current else None if before is None else before.current_at,
        is_current=is_current,
    )


def with_begun_snapshot(job: Assignment | None, action: Action, observed: Observation) -> Assignment | None:
    """Return the assignment with the snapshot that this action begins, so that the archive need not wait for it."""
    if job is None or not isinstance(action, BeginTask) or action.task != TakeSnapshot(job.generation):
        return job
    return replace(job, begun=SnapshotStart(job.applied_index, observed.wall, job.etcd_version))


def _member_identity(disk: Disk) -> tuple[int, int | None] | None:
    identity = disk.identity
    return (identity.generation, identity.cluster_id) if identity and identity.stage is Stage.MEMBER else None
