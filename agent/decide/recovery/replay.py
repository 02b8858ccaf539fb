"""The first step of a recovery: turn the log archive into a snapshot, if it has entries that nothing else has.

The result is an ordinary snapshot of the lost generation. `next_generation` compares it with the surviving members
like any other, so a replay that stopped early loses against a longer log.

`replay_needed` says whether a replay is due, as a `Reach`: what to replay on (`base`), and the archive's last chunk
(`at_most`). The base is the generation's newest snapshot, or its start if it has none. `replay_first` turns that into
this agent's next step. `with_data` has the survivors' reports.

- The archive has only committed entries, so a replay harms nothing even if the generation is not lost. It can
  therefore begin before the proof (`early_work`).
- Agents take turns (`turns`), and those with the best raft log come first. The reason is a replay that fails for good:
  only the agent that tried it learns of that. If that agent has the best log, it goes on with its rescue at once. In
  another order, the instances before it would each repeat the failed replay, a turn apart.
- The agents that wait for their turn fetch the base meanwhile. They then write only what the replay has changed.
- Recovery goes on without the archive only after a replay has proven it unusable. The record says why (`unused_data`).
"""

from collections.abc import Iterable, Sequence

from agent.decide.recovery import archived_snapshot, turns
from agent.decide.recovery.backup_versions import no_instance_reads, reporting
from agent.decide.recovery.source import best_survivor, best_survivors, has_every_write
from agent.decide.recovery.stuck_tasks import alert_if_stuck, describe_progress, stuck
from agent.decide.situation import Situation, do, wait
from agent.model.bucket.catalogue import Reach, reach_beyond, replay_base
from agent.model.bucket.generation import GenerationRecord, Report
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader, UnreadEnd
from agent.model.bucket.snapshot import ListedSnapshot, Manifest
from agent.model.decision.actions import AlertOperator, BeginTask, Decision
from agent.model.decision.advice import Do, Step, repair
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import FetchBase, NoTask, ReplayArchive, TaskEnded, blocking_task
from agent.model.etcd.versions import is_newer_minor
from agent.model.faults import NEEDS_REPAIR
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation
from agent.model.units import all_of

WAY_OUT = Step(
    Do.REPAIR,
    'set snapshots.archive_interval = "0s", and restart the agents',
    only_if="the recovery must do without the log archive",
    may_lose_writes=True,
)
"""The last step of the alerts about the log archive. With that turned off, the recovery goes on without its writes."""


def replay_needed(
    observed: Observation, record: GenerationRecord, newest: Manifest | None, with_data: Sequence[Report]
) -> Reach | Unknown | None:
    """Return how far a replay can lead, or None if it can add nothing to the other sources.

    `newest` is the best snapshot of the lost generation's history, or None if there is none.
    Return Unknown if the archive's end could not be read: one failed request must not make a recovery skip it.
    """
    if isinstance(observed.log_archive, Unknown):
        return observed.log_archive
    base = replay_base(record, newest, known_or(observed.snapshots, None))
    if base is None:
        return None  # there is nothing to replay on
    end = archive_beyond(observed, base, with_data)
    return None if end is None else Reach(base, end)


def replay_first(s: Situation, reach: Reach | Unknown | None, with_data: Sequence[Report]) -> Decision | None:
    """Return the next step of the replay, or None if the recovery can go on without one.

    `reach` is the result of `replay_needed`. If it is a `Reach`, the listing of the snapshots has been read.
    """
    # The archive's end is unread. A failure that no retry ends, such as a denied request, is an alert (`stuck`).
    if isinstance(reach, Unknown):
        why = f"generation lost, and the end of its log archive is {reach}"
        return stuck(why, WAY_OUT) if reach.why in NEEDS_REPAIR else wait(Blocker.UNKNOWN_FACT, why)
    if reach is None or not _is_still_to_replay(s, reach):
        return None

    # 1. The last chunk's header says how much there is to replay, and which etcd can do that. It may be unreadable.
    #    `entries` is an estimate, which only sets the length of a turn.
    newest = reach.base
    last_chunk = reach.at_most  # its header, or only its number if it cannot be read
    if isinstance(last_chunk, ChunkHeader):
        entries = max(0, last_chunk.end.index - max(newest.raft_index, last_chunk.series.first_index))
        what = f"the log archive reaches term {last_chunk.end.term}, index {last_chunk.end.index}"
        needed_version = last_chunk.series.etcd_version
    else:
        entries = 0
        what = "the newest chunks of the log archive cannot be read"
        needed_version = newest.etcd_version

    # 2. Wait for a running task, and for S3 if it has archived the snapshot to replay on.
    working = blocking_task(s.observed.work)
    if working is not None:
        return wait(Blocker.RESCUE, f"{what}: {describe_progress(working)}")

    archived = awaited_snapshot(newest, known_or(s.observed.snapshots, ()))
    if archived is not None:
        return archived_snapshot.await_s3_restore(archived)

    # 3. If every etcd seems too old, the replay is tried all the same, because a chunk may overstate the version. Ask
    #    for a newer etcd once a retry has failed too: `awaits_retry` is set after the first failure of a kind of task,
    #    and cleared by the second. Alert only during the backoff, so that the retries go on.
    able = _able_to_replay(s, needed_version, with_data)
    failed_again = s.memory.tasks.failures and not s.memory.tasks.awaits_retry
    if no_instance_reads(reporting(s), needed_version) and failed_again and not s.task_is_due:
        install = repair(f"install etcd {needed_version} or later for the log archive")
        alert = AlertOperator.advising(Reason.NEWER_SNAPSHOT, install, WAY_OUT)
        return do(alert, f"{what}, and was not replayed: {s.task_problem}")

    # 4. Begin when this agent's turn has come, and the backoff after a failure is over.
    begun = turns.begun(s, last_chunk.generation, able, newest, entries)
    if s.me.instance not in begun:
        because = f"{what}: it is the turn of {all_of(begun)} to replay it"
        fetch = _fetch_of_base(s, newest)
        return wait(Blocker.RESCUE, because) if fetch is None else do(BeginTask(fetch), because)
    if not s.task_is_due:
        return alert_if_stuck(s, WAY_OUT) or wait(Blocker.RESCUE, f"{what}, and was not replayed yet: {s.task_problem}")

    task = ReplayArchive(last_chunk, newest.name)
    return do(BeginTask(task), f"{what}, so it may have more than any other source: replay it")


def archive_beyond(
    observed: Observation, newest: Manifest, with_data: Sequence[Report]
) -> ChunkHeader | UnreadEnd | None:
    """Return the archive's last chunk if it may be ahead of the newest snapshot and the best raft log.

    Return None otherwise, and also if the newest snapshot is already a replay up to that chunk.
    """
    archive = observed.log_archive
    reach = reach_beyond(newest, archive, known_or(observed.snapshots, ())) if isinstance(archive, ArchiveEnd) else None
    if reach is None:
        return None

    # If the newest chunks cannot be read, earlier ones may still be ahead. Only a log with every write rules that out.
    # An `UnreadEnd` takes its generation from `newest`, and the archive is that of the newest record. The two differ
    # if a command asks about a snapshot of an earlier generation, and then no replay is tried.
    last_chunk = reach.at_most
    if isinstance(last_chunk, UnreadEnd):
        is_of_newest_generation = (
            isinstance(observed.head, GenerationRecord) and observed.head.generation == last_chunk.generation
        )
        return last_chunk if is_of_newest_generation and not has_every_write(with_data) else None

    # The archive adds nothing if the best surviving raft log reaches its end.
    survivor = best_survivor(with_data)
    is_covered = (
        survivor is not None and survivor.position is not None and not survivor.position.is_behind(last_chunk.end)
    )
    return None if is_covered else last_chunk


def awaited_snapshot(newest: Manifest, listed: Iterable[ListedSnapshot]) -> ListedSnapshot | None:
    """Return the newest snapshot if the replay must wait for S3 to restore it, and else None.

    The log archive can be replayed on an older snapshot of the generation too. So it waits only if all are archived.
    A replay on the generation's start waits for the source snapshot.
    """
    if newest.start is not None:
        return archived_snapshot.find(newest.start.source, tuple(listed))

    valid = [snapshot for snapshot in listed if snapshot.sound and snapshot.name.generation == newest.name.generation]
    return archived_snapshot.find(newest.name, valid) if all(snapshot.archived for snapshot in valid) else None


def _fetch_of_base(s: Situation, base: Manifest) -> FetchBase | None:
    """Return the task that fetches the base of another agent's replay, or None if that is not worth a try."""
    # A generation's start is no stored snapshot. It has the digest of its source, which is then the newest one.
    stored = s.observed.manifest
    if not isinstance(stored, Manifest) or stored.sha256 != base.sha256:
        return None
    if archived_snapshot.find(stored.name, known_or(s.observed.snapshots, ())) is not None:
        return None

    # A disk with data needs its room for a rescue, and would keep the file if the quorum returned. A snapshot that is
    # fetched already (`seeds`) is patched in place of the base.
    if s.holds_data or s.disk.seeds:
        return None

    # The task always counts as a success, so it would hide a series of failures from the alerts.
    if s.memory.tasks.failures:
        return None

    # Try once for each base, and beside no other task.
    task = FetchBase(stored)
    work = s.observed.work
    return task if isinstance(work, NoTask) or (isinstance(work, TaskEnded) and work.task != task) else None


def _is_still_to_replay(s: Situation, reach: Reach) -> bool:
    """Return whether the replay is still due.

    It is not if this agent has already replayed up to the same last chunk, or has proof that no instance can.
    """
    own = s.memory.recovery.replay  # its last replay that succeeded, or failed for good
    if own is None or not isinstance(own.task, ReplayArchive) or own.task.end != reach.at_most:
        return True

    # A snapshot that has appeared since, as when an operator puts a deleted one back, may lead beyond a gap.
    if reach.base.is_of_a_running_member and reach.base.name != own.task.newest:
        return True

    # That outcome rests on one snapshot. After a success, that is the replay's result (`own.manifest`). After a
    # failure, it is the base of that time. If it is no longer valid, the replay is due again. The present base is
    # valid, although no listing has it if it is the generation's start.
    relied_on = own.task.newest if own.manifest is None else own.manifest.name
    valid = (snapshot for snapshot in known_or(s.observed.snapshots, ()) if snapshot.sound)
    return relied_on != reach.base.name and all(snapshot.name != relied_on for snapshot in valid)


def _able_to_replay(s: Situation, version: str, with_data: Sequence[Report]) -> list[InstanceId]:
    """Return the reporting instances whose etcd can read the archive, in the order of their turns.

    If there is none, all of them try: a chunk may name a newer version than its entries need.
    """
    reports = reporting(s)
    able = [report for report in reports if not is_newer_minor(version, report.etcd_version)]
    best = [report.instance for report in best_survivors(with_data)]
    names = {report.instance for report in able or reports}
    return [*(instance_id for instance_id in best if instance_id in names), *sorted(names.difference(best))]
