"""The work that is done before the proof of loss, so that little is left afterwards.

These rules go by a forecast of the proof, in which booting instances have no data. None stops an etcd, writes a claim
or marks a snapshot as bad. So a wrong forecast costs only a task, for whose end a later task waits.

    the best source would be    agent                      work
    a member's raft log         its own                    prepare the rescue: upload its data, but no manifest
    the newest snapshot         every                      fetch and verify it
    the log archive             the one whose turn it is   replay it: it has only committed entries

Two things delay a replay, and its snapshot is fetched meanwhile. A member that shuts down may still store a snapshot,
which an older replay must not follow. And unless a member survives, only all reports decide whose turn it is.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import chain

from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.backup_versions import reporting
from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.next_generation import has_applied_all, snapshot_of_log
from agent.decide.recovery.replay import replay_first
from agent.decide.recovery.source_choice import Choice, Rescue, Restore, choose, rescued_from, same_log
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import LeaderView, Report
from agent.model.bucket.snapshot import Manifest
from agent.model.copying import replace
from agent.model.decision.actions import BeginTask, Decision
from agent.model.decision.tasks import FetchSource, PrepareRescue, TaskEnded
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or


def replay_early(s: Situation) -> Decision | None:
    """Begin the replay of the log archive when it has more than any disk, and it is certain whose turn that is."""
    if known_or(s.observed.log_archive, None) is None:
        return None  # which saves a forecast in each round of an outage
    forecast = _forecast(s, booting=s.holds_data, ending=False)
    if forecast is None:
        return None
    choice, with_data = forecast
    decision = replay_first(s, choice.replay, with_data)
    return decision if decision is not None and isinstance(decision.action, BeginTask) else None


def prepare_rescue(s: Situation) -> Decision | None:
    """Prepare the rescue of the local raft log when it will probably be the best source. Try that once for each log."""
    forecast = _forecast(s) if s.running and s.without_a_cluster else None
    if forecast is None or forecast[0].replay is not None or not isinstance(source := forecast[0].source, Rescue):
        return None

    rescued = rescued_from(source.survivor)
    last = s.observed.work.task if isinstance(s.observed.work, TaskEnded) else None
    was_tried = isinstance(last, PrepareRescue) and same_log(last.rescued, rescued)
    if rescued.instance != s.me.instance or was_tried or snapshot_of_log(s, rescued) is not None:
        return None

    assert s.record is not None
    task = PrepareRescue(s.record.generation, rescued, has_applied_all(s.observed.local, rescued.position))
    return do(BeginTask(task), "a recovery will probably need the local raft log: prepare its snapshot")


def fetch_early(s: Situation) -> Decision | None:
    """Fetch the newest snapshot when no raft log will probably be used instead. After a failure, wait for the proof."""
    newest = s.observed.manifest
    if not isinstance(newest, Manifest) or newest.sha256 in s.disk.seeds or s.memory.tasks.failures:
        return None

    forecast = _forecast(s)
    if forecast is None or archived_snapshot.find(newest.name, known_or(s.observed.snapshots, ())) is not None:
        return None

    choice, with_data = forecast
    replaying = replay_first(s, choice.replay, with_data)
    if not (isinstance(choice.source, Restore) if replaying is None else isinstance(replaying.action, BeginTask)):
        return None  # a rescue, or another agent's replay, will give a newer one

    return do(BeginTask(FetchSource(newest)), f"a recovery will probably need {newest.name}: fetch and verify it")


def _forecast(s: Situation, *, booting: bool = True, ending: bool = True) -> tuple[Choice, Sequence[Report]] | None:
    """Return the source and the surviving members, if the last known facts prove a loss once the grace has passed.

    Instances that are `booting` or `ending` count as gone. Return None if this agent should begin no early task.
    """
    record = s.record
    fleet = s.recent_fleet
    reports = s.observed.reports
    if (
        record is None
        or fleet is None
        or isinstance(reports, Unknown)
        or not isinstance(s.observed.membership, Unknown)
    ):
        return None
    if s.terminating or s.in_warm_pool or not s.task_is_due:
        return None
    if s.holds_data and s.memory.recovery.proven_lost == record.generation:
        return None  # the rescue has begun, and chooses its next step by the last task

    members = s.observed.manifest.members if isinstance(s.observed.manifest, Manifest) else ()
    known = {s.me.instance, *record.founders, *(filed.report.instance for filed in reports)}
    known.update(InstanceId(each.name) for each in chain(members, *(filed.report.members for filed in reports)))
    gone = [
        instance.id
        for instance in fleet.instances
        if (ending if instance.state is InstanceState.SHUTTING_DOWN else booting and instance.id not in known)
    ]
    later = tuple(
        replace(filed, report=replace(filed.report, sight=LeaderView.LONG_LEADERLESS))
        if filed.report.sight is LeaderView.LEADERLESS
        else filed
        for filed in reports
    )
    observed = replace(s.observed, head=record, fleet=fleet, reports=later)
    verdict = judge_loss(observed, s.memory, s.policy, supposed_gone=gone)
    if not isinstance(verdict, Lost):
        return None

    return choose(observed, record, verdict.with_data, reporting(s)), verdict.with_data
