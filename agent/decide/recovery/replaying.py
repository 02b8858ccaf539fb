"""The first step of a recovery: turn the log archive into a snapshot, if it has entries that nothing else has.

The result is an ordinary snapshot of the lost generation. `recovering` then compares it with the surviving members
like any other, so a replay that stopped early loses against a longer log.

- The archive has only committed entries, so a replay harms nothing even if the generation is not lost. It therefore
  begins while the proof only waits for `leaderless_grace`.
- Agents take turns by instance ID. A later one begins without knowing why no snapshot has appeared.
- If the archive can never be replayed, recovery goes on without it, and the record says why.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.source import best_snapshot, best_survivor
from agent.decide.recovery.stuck_tasks import alert_if_stuck, describe_progress, stuck
from agent.decide.situation import Situation, do, wait
from agent.model.actions import AlertOperator, BeginTask, Decision
from agent.model.faults import TRANSIENT_REASONS
from agent.model.generation import GenerationRecord, LeaderView, Report, SourceSnapshot, fresh_reports
from agent.model.known import Unknown
from agent.model.log_archive import ArchiveEnd, ChunkHeader
from agent.model.reasons import Blocker, Reason
from agent.model.snapshot import Manifest
from agent.model.versions import is_newer_minor
from agent.model.work import ReplayArchive, TaskEnded, blocking_task

TURN = timedelta(seconds=30)
TURN_PER_GB = timedelta(minutes=1)
"""How long each agent has before the next one replays, too. A large snapshot takes longer."""

WAY_OUT = (
    'to recover without the log archive and lose the writes that only it has, set snapshots.archive_interval = "0s"'
)


def replay_early(s: Situation) -> Decision | None:
    """Begin the replay of the log archive when no instance has data, and the proof only waits for the grace period."""
    record, newest = s.record, s.o.manifest
    if record is None or isinstance(s.o.reports, Unknown) or isinstance(s.o.snapshots, Unknown) or s.holds_data:
        return None
    if not isinstance(newest, Manifest) or newest.name != best_snapshot(record, s.o.snapshots):
        return None
    if not isinstance(s.o.membership, Unknown) or s.terminating or s.in_warm_pool:
        return None
    if _to_replay(s, newest, None) is None:
        return None
    verdict = _verdict_after_grace(s, record)
    if verdict is None:
        return None
    decision = replay_first(s, newest, best_survivor(verdict.with_data))
    return decision if decision is not None and isinstance(decision.action, BeginTask) else None


def _verdict_after_grace(s: Situation, record: GenerationRecord) -> Lost | None:
    """Return the proof as it will be if nothing changes, by the last known facts. Never use it for a record."""
    assert not isinstance(s.o.reports, Unknown)
    later = tuple(
        replace(each, report=replace(each.report, sight=LeaderView.LONG_LEADERLESS))
        if each.report.sight is LeaderView.LEADERLESS
        else each
        for each in s.o.reports
    )
    verdict = judge_loss(
        replace(s.o, head=record, fleet=s.recent_fleet or s.o.fleet, reports=later), s.memory, s.policy
    )
    return verdict if isinstance(verdict, Lost) and not verdict.with_data else None


def replay_first(s: Situation, newest: Manifest | None, survivor: Report | None) -> Decision | None:
    """Return the next step of the replay, or None if the recovery can go on without one."""
    archive = s.o.log_archive
    if isinstance(archive, Unknown):
        why = f"generation lost, and the end of its log archive is {archive}"
        return stuck(why, WAY_OUT) if archive.why in TRANSIENT_REASONS else wait(Blocker.UNKNOWN_FACT, why)
    end = None if newest is None else _to_replay(s, newest, survivor)
    if end is None or newest is None:
        return None
    what = f"the log archive reaches term {end.end.term}, index {end.end.index}"
    working = blocking_task(s.o.work)
    if working is not None:
        return wait(Blocker.RESCUE, f"{what}: {describe_progress(working)}")
    able = _able_to_replay(s, end)
    if not able:
        hint = f"install etcd {end.series.etcd_version} or later for the log archive; {WAY_OUT}"
        return do(AlertOperator(hint, Reason.NEWER_SNAPSHOT), f"{what}, and no instance has an etcd that can read it")
    recovery, turn = s.memory.recovery, TURN + TURN_PER_GB * (newest.size_bytes / 1e9)
    since = recovery.proven_lost_since if recovery.proven_lost == end.generation else None
    waited = s.o.now - (since or s.o.now)
    if s.me.instance not in able or waited < able.index(s.me.instance) * turn:
        return wait(
            Blocker.RESCUE, f"{what}: it is the turn of {able[min(waited // turn, len(able) - 1)]} to replay it"
        )
    if not s.task_is_due:
        return alert_if_stuck(s, WAY_OUT) or wait(Blocker.RESCUE, f"{what}, and was not replayed yet: {s.task_problem}")
    return do(BeginTask(ReplayArchive(end)), f"{what}, beyond every snapshot and surviving member: replay it")


def _to_replay(s: Situation, newest: Manifest, survivor: Report | None) -> ChunkHeader | None:
    """Return the archive's last chunk if it is ahead of both other sources by raft's rule, and was not tried yet."""
    archive, listed = s.o.log_archive, s.o.snapshots
    assert not isinstance(listed, Unknown)
    if not isinstance(archive, ArchiveEnd) or archive.header is None or not archive.extends(newest, listed):
        return None
    end = archive.header
    if survivor is not None and survivor.position is not None and survivor.position.end >= end.end:
        return None
    if newest.replayed is not None and newest.replayed.chunk >= end.number:
        return None
    own = _own_replay(s, end)
    if own is None:
        return end
    went_bad = own.manifest is not None and own.manifest.name not in {each.name for each in listed if each.sound}
    return end if went_bad else None


def _own_replay(s: Situation, end: ChunkHeader | None) -> TaskEnded | None:
    """Return this agent's replay up to this chunk, if it has succeeded or failed for good."""
    ended = s.memory.recovery.replay
    return ended if ended is not None and end is not None and ended.task == ReplayArchive(end) else None


def _able_to_replay(s: Situation, end: ChunkHeader) -> list[str]:
    """Return the reporting instances whose etcd can read the archive, in the order of their turns."""
    assert not isinstance(s.o.reports, Unknown)
    reports = fresh_reports(s.o.reports, s.policy.report_max_age)
    return sorted(each.instance for each in reports if not is_newer_minor(end.series.etcd_version, each.etcd_version))


def archive_evidence(s: Situation, source: SourceSnapshot | None) -> dict[str, Any]:
    """Return how far the archive reached and why a replay ended early, for the next generation's record."""
    archive, newest = s.o.log_archive, s.o.manifest
    if not isinstance(archive, ArchiveEnd):
        return {}
    end = archive.header
    own = _own_replay(s, archive.header)
    if end is None:
        return {"log_archive": {"chunk": archive.newest.number, "stopped": "its newest chunks are damaged"}}
    stopped = "" if end.number == archive.newest.number else f"the chunks after {end.number} are damaged"
    reached = {"term": end.end.term, "index": end.end.index, "at": end.at.isoformat()}
    if isinstance(newest, Manifest) and newest.replayed is not None:
        stopped = newest.replayed.stopped or stopped
        if source is not None and source.manifest == newest.name.manifest_key:
            reached["replayed_until"] = newest.replayed.at.isoformat()
    elif own is not None and own.trouble is not None:
        stopped = own.trouble.detail
    return {"log_archive": {"chunk": end.number, **reached, "stopped": stopped}}
