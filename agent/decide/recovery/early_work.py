"""The work that is done before the proof of loss, so that little is left afterwards.

The proof waits for the grace period and for instances that boot, which can take minutes. These rules go by a forecast
of it instead, in which the grace is over and booting instances have no data. They run only in a round in which the rule
`recover` does not apply. None stops an etcd, writes a claim or marks a snapshot as bad.
So a wrong forecast costs only time: the right task starts when the needless one has ended.

The work depends on the source that the recovery would choose:

- A member's raft log: that member's agent prepares the rescue. It uploads the data, but no manifest.
- The newest snapshot: every agent fetches and verifies it.
- The log archive: one agent replays it. That is safe before the proof, because the archive has only committed entries.
  The others fetch its base meanwhile.

Two things delay a replay. Meanwhile the agent that will probably be first fetches the snapshot to replay on.

- An instance is shutting down. Its agent may still store a final snapshot, and a replay with fewer entries must not
  become the newest snapshot after that.
- Another instance boots, and this agent's disk has no data. The agents take turns to replay: first those with the best
  raft log, then the others by instance ID. So this agent cannot know that it is first until all have reported.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import chain

from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.backup_versions import reporting
from agent.decide.recovery.loss import Lost, judge_loss
from agent.decide.recovery.next_generation import has_applied_all, snapshot_of_log
from agent.decide.recovery.replay import replay_first
from agent.decide.recovery.source_choice import Choice, Rescue, Restore, choose, rescued_from, same_log
from agent.decide.situation import Situation, do
from agent.model.aws.fleet import Instance, InstanceState
from agent.model.bucket.generation import FiledReport, LeaderView, Report
from agent.model.bucket.snapshot import Manifest
from agent.model.copying import replace
from agent.model.decision.actions import BeginTask, Decision
from agent.model.decision.tasks import FetchSource, PrepareRescue, ReplayArchive, TaskEnded
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or


@dataclass(frozen=True, slots=True)
class _Forecast:
    """What a recovery would work with, if the loss were proven now."""

    choice: Choice  # `choice.replay` is the replay to do first, if any; `choice.source` is the best source without it
    with_data: Sequence[Report]  # the surviving members' reports
    booting: Sequence[InstanceId]  # the instances that are taken for replacements with empty disks


def replay_early(s: Situation) -> Decision | None:
    """Begin the replay of the log archive when it has more than any disk, and it is certain whose turn that is.

    If it is another agent's turn, fetch that replay's base.
    """
    if known_or(s.observed.log_archive, None) is None:
        return None  # the archive is empty, off or unread; returning here only saves computing the forecast

    # Wait for an instance that is shutting down, because it may store a final snapshot. Without local data, also wait
    # for booting instances, because one of them may have an earlier turn.
    forecast = _forecast(s, ignore_booting=s.holds_data, ignore_shutting_down=False)
    if forecast is None:
        return None

    # Before the proof, only the start of a task counts. A wait or an alert would block the rules below this one.
    decision = replay_first(s, forecast.choice.replay, forecast.with_data)
    return decision if decision is not None and isinstance(decision.action, BeginTask) else None


def prepare_rescue(s: Situation) -> Decision | None:
    """Prepare the rescue of the local raft log when it will probably be the best source. Try that once for each log."""
    # The task works beside the running etcd. `without_a_cluster` keeps an ordinary election from starting it.
    forecast = _forecast(s) if s.running and s.without_a_cluster else None
    if forecast is None:
        return None
    choice = forecast.choice
    # If a replay is due, its result may replace the raft log as the source.
    if choice.replay is not None or not isinstance(choice.source, Rescue):
        return None

    # Only the best log's own agent prepares it, and not if it has tried that or the snapshot already exists.
    rescued = rescued_from(choice.source.survivor, forecast.with_data)
    last_task = s.observed.work.task if isinstance(s.observed.work, TaskEnded) else None
    was_tried = isinstance(last_task, PrepareRescue) and same_log(last_task.rescued, rescued)
    if rescued.instance != s.me.instance or was_tried or snapshot_of_log(s, rescued) is not None:
        return None

    assert s.record is not None
    is_all_applied = has_applied_all(s.observed.local, rescued.position)
    task = PrepareRescue(s.record.generation, rescued, is_all_applied)
    return do(BeginTask(task), "a recovery will probably need the local raft log: prepare its snapshot")


def fetch_early(s: Situation) -> Decision | None:
    """Fetch the newest snapshot when this agent will probably need it."""
    # `seeds` has the digests of the snapshots that are already fetched. If the last task has failed, leave the retry to
    # the rule `recover`, which can also mark the snapshot as bad, or alert.
    newest = s.observed.manifest
    if not isinstance(newest, Manifest) or newest.sha256 in s.disk.seeds or s.memory.tasks.failures:
        return None

    # A snapshot that S3 has archived cannot be fetched. The alert about that comes after the proof.
    forecast = _forecast(s)
    if forecast is None or archived_snapshot.find(newest.name, known_or(s.observed.snapshots, ())) is not None:
        return None

    # Ask what this agent would do about a replay; that decision is not carried out. A rescue, or another agent's
    # replay, gives a newer snapshot than `newest`, which is then not needed here.
    replaying = replay_first(s, forecast.choice.replay, forecast.with_data)
    if replaying is None:
        # No replay is due, so the snapshot is needed only if it is the source itself.
        is_needed = isinstance(forecast.choice.source, Restore)
    else:
        # This agent may be the one to replay on the snapshot, once the stricter forecast of `replay_early` agrees.
        # But the turns count only instances that have reported. A booting one with a lower ID will come first, unless
        # this disk has data.
        stays_first = s.holds_data or all(s.me.instance < other for other in forecast.booting)
        would_replay = isinstance(replaying.action, BeginTask) and isinstance(replaying.action.task, ReplayArchive)
        is_needed = would_replay and stays_first
    if not is_needed:
        return None

    return do(BeginTask(FetchSource(newest)), f"a recovery will probably need {newest.name}: fetch and verify it")


def _forecast(s: Situation, *, ignore_booting: bool = True, ignore_shutting_down: bool = True) -> _Forecast | None:
    """Return the forecast of the recovery.

    Return None unless the last known facts would prove a loss after the grace period, and this agent may begin a task.
    The two flags say which instances that proof need not wait for.
    """
    record = s.record
    fleet = s.recent_fleet
    reports = s.observed.reports
    has_quorum = not isinstance(s.observed.membership, Unknown)  # the list is known only if a quorum confirmed it
    if record is None or fleet is None or isinstance(reports, Unknown) or has_quorum:
        return None
    if s.terminating or s.in_warm_pool or not s.task_is_due:
        return None

    # Once the loss was proven, this disk's rescue may be under way. The rescue chooses its next step by how its last
    # task ended, and `observed.work` has only one task. An early task would overwrite that result.
    if s.holds_data and s.memory.recovery.loss_of(record.generation) is not None:
        return None

    # An instance that no record, report or member list names is taken for a replacement that boots with an empty disk.
    members = s.observed.manifest.members if isinstance(s.observed.manifest, Manifest) else ()
    named = {s.me.instance, *record.founders, *(filed.report.instance for filed in reports)}
    named.update(InstanceId(member.name) for member in chain(members, *(filed.report.members for filed in reports)))

    def is_ignored(instance: Instance) -> bool:
        if instance.state is InstanceState.SHUTTING_DOWN:
            return ignore_shutting_down
        return ignore_booting and instance.id not in named

    # Run the real proof on supposed facts: the remembered record and listing, and reports from after the grace period.
    ignored = [instance.id for instance in fleet.instances if is_ignored(instance)]
    observed = replace(s.observed, head=record, fleet=fleet, reports=tuple(map(_after_the_grace, reports)))
    verdict = judge_loss(observed, s.memory, s.policy, supposed_gone=ignored)
    if not isinstance(verdict, Lost):
        return None

    booting = [instance.id for instance in fleet.staying_with_agent if instance.id not in named]
    return _Forecast(choose(observed, record, verdict.with_data, reporting(s)), verdict.with_data, booting)


def _after_the_grace(filed: FiledReport) -> FiledReport:
    """Return the report as it will be after the grace period, if no leader appears."""
    if filed.report.sight is not LeaderView.LEADERLESS:
        return filed
    return replace(filed, report=replace(filed.report, sight=LeaderView.LONG_LEADERLESS))
