"""Decides when old snapshots are deleted. `agent.model.bucket.retention` says which ones may go."""

from agent.decide.situation import Situation, do
from agent.decide.upkeep.backup_turns import backup_turn, may_make_backups
from agent.decide.upkeep.snapshots import is_snapshot_due
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.retention import expired
from agent.model.decision.actions import Decision, ExpireSnapshots
from agent.model.decision.tasks import TaskRunning
from agent.model.etcd.cluster import MemberStatus
from agent.model.known import Unknown
from agent.model.units import counted

MAX_EXPIRED_PER_ROUND = 5
"""Snapshots deleted per round. Each takes four requests and blocks the round; the rest follow the next listing."""


def expire_snapshots(s: Situation) -> Decision | None:
    """On the first voter in the snapshot order, delete the snapshots that newer ones have made obsolete."""
    # The record must come from this round: a newer generation may just have begun from one of these snapshots.
    record = s.observed.head
    listed = s.observed.snapshots
    if not isinstance(record, GenerationRecord) or isinstance(listed, Unknown) or not may_make_backups(s, record):
        return None
    if backup_turn(s.observed, s.memory) != 0 or isinstance(s.observed.work, TaskRunning):
        return None

    # Nothing is deleted while a snapshot is due: if uploads fail, the existing ones may be the last.
    if is_snapshot_due(s, record, listed, turn=0):
        return None

    # A `recover` is under way, and has stopped the clients' writes. Its record is in `hold.json` before it appears in
    # `generations/`, so it may already have chosen one of these snapshots as its source.
    if isinstance(s.observed.local, MemberStatus) and s.observed.local.refuses_puts_for_recovery:
        return None

    names = expired(listed, record, s.policy)
    if not names:
        return None
    because = f"{counted(len(names), 'snapshot is', 'snapshots are')} superseded by newer ones"
    return do(ExpireSnapshots(names[:MAX_EXPIRED_PER_ROUND]), because)
