"""Forecasts whether the agents could recover if an operator terminated the silent instances of a lost quorum.

`status` advises that termination only if nothing is known to stand in the way. It cannot be undone, and those disks may
have the only copy of the last writes. The forecast follows a recovery's own steps, and asks the code that takes them:

1. The agents read the facts, and write their reports and the record.
2. They prove the loss.
3. They choose a source, and instances that can start on it.

What passes by itself, such as a grace period, is no obstacle.
"""

from agent.decide.formation.first_generation import reporting_instances
from agent.decide.recovery import archived_snapshot
from agent.decide.recovery.backup_versions import reporting
from agent.decide.recovery.loss import Lost, NotProven, judge_loss
from agent.decide.recovery.loss.verdict import BlockKind
from agent.decide.recovery.next_generation import await_restore_tool, first_unmet
from agent.decide.recovery.outage import with_last_known_facts
from agent.decide.recovery.source_choice import Fragment, Rescue, Restore, choose
from agent.decide.shared.missing_generation import lacks_own_generation
from agent.decide.situation import Situation
from agent.model.aws.fleet import Fleet
from agent.model.bucket.catalogue import Reach, candidates
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.snapshot import Manifest
from agent.model.copying import replace
from agent.model.decision.actions import AlertOperator, Decision, FileReport, MarkBad
from agent.model.decision.names import external_name
from agent.model.decision.tasks import FetchSource
from agent.model.host.disk import SourceSize
from agent.model.known import Unknown, known_or
from agent.model.memory.failing_calls import NEEDED_FOR_A_BOOT
from agent.model.observation import FACTS, BucketUnsound, Observation

NEEDED_FOR_A_RECOVERY = sorted(NEEDED_FOR_A_BOOT - {"revivals"})

LASTING_BLOCKERS = (BlockKind.FACT, BlockKind.MAY_SERVE, BlockKind.NO_INSTANCE, BlockKind.ELECTABLE)


def obstacle_after_terminations(s: Situation) -> str:
    """Return what would still stop the recovery, or "" if nothing is known to. The caller has found no quorum."""
    if obstacle := _failing_call(s) or _fault_of_the_bucket(s):
        return obstacle

    observed = with_last_known_facts(s)
    record = observed.head
    fleet = observed.fleet
    if not isinstance(record, GenerationRecord) or not isinstance(fleet, Fleet) or not _has_read_the_rest(observed):
        return ""

    verdict = judge_loss(observed, s.memory, s.policy)
    reported = {report.instance for report in reporting(s)}
    silent = set() if isinstance(verdict, Lost) else verdict.instances - reported
    if not silent:
        return ""

    verdict = judge_loss(observed, s.memory, s.policy, supposed_gone=silent)
    if isinstance(verdict, NotProven):
        return _lasting_blocker(verdict)
    return _lack_of_a_source(s, record, fleet, verdict)


def _has_read_the_rest(observed: Observation) -> bool:
    facts = (observed.reports, observed.exclusions, observed.formed, observed.volumes, observed.snapshots)
    return not any(isinstance(fact, Unknown) for fact in facts)


def _failing_call(s: Situation) -> str:
    """Return a read or write whose last attempt has failed. One failure is enough: the next attempt may fail too."""
    me = s.me.instance
    failing = s.memory.revivals.failing.calls
    if fact := next((fact for fact in NEEDED_FOR_A_RECOVERY if fact in failing), None):
        service = "EC2" if FACTS[fact] == "ec2" else "the bucket"
        return f"{me} cannot read {service} ({failing[fact].error})"

    if (records := s.observed.failed_reads().get("earlier_records")) is not None:
        return f"{me} cannot read the bucket ({records.cause})"

    if FileReport in failing:
        return f"{me} cannot write to the bucket ({failing[FileReport].error})"
    # An agent writes a record only after its test of conditional writes, which needs the same right.
    if (test := s.memory.failed_reads.bucket_test) is not None:
        return f"{me} cannot write to the bucket ({test.why.cause})"
    return ""


def _fault_of_the_bucket(s: Situation) -> str:
    verdict = known_or(s.observed.bucket, s.memory.bucket.verdict)
    if isinstance(verdict, BucketUnsound):
        return verdict.why

    has_only_snapshots = s.observed.head is None and bool(known_or(s.observed.snapshots, ()))
    if has_only_snapshots or lacks_own_generation(s.observed, s.memory):
        return "the bucket lacks the record of the newest generation"
    return ""


def _lasting_blocker(verdict: NotProven) -> str:
    # A kept volume outlives its instance. Its member then returns, which changes all other blockers.
    if any(blocked.kind is BlockKind.VOLUME for blocked in verdict.blockers):
        return ""
    return next((str(blocked) for blocked in verdict.blockers if blocked.kind in LASTING_BLOCKERS), "")


def _lack_of_a_source(s: Situation, record: GenerationRecord, fleet: Fleet, lost: Lost) -> str:
    choice = choose(s.observed, record, lost.with_data, reporting(s))
    will_replay = isinstance(choice.replay, Reach) and choice.replay.expected is not None
    match choice.source:
        case Restore(snapshot):
            obstacle = _cannot_fetch(s, snapshot) or _cannot_start(s, fleet, snapshot)
        case Rescue() if isinstance(s.observed.manifest, Manifest):
            obstacle = _cannot_start(s, fleet, s.observed.manifest)  # it stands in for the snapshot of that raft log
        case Fragment() as fragment if not will_replay:
            obstacle = _alerted(fragment.alert)
        case Decision(action=MarkBad(name)) as marking if not lost.with_data:
            others = [snapshot for snapshot in known_or(s.observed.snapshots, ()) if snapshot.name != name]
            obstacle = "" if any(candidates(record, others)) else marking.because
        case Decision() as blocked if not will_replay:
            obstacle = _alerted(blocked)
        case _:
            obstacle = ""
    return obstacle or _alerted(await_restore_tool(s))


def _cannot_fetch(s: Situation, snapshot: Manifest) -> str:
    archived = archived_snapshot.find(snapshot.name, known_or(s.observed.snapshots, ()))
    if archived is not None:
        return _alerted(archived_snapshot.await_s3_restore(archived))

    # The last task may be the retry, or another kind of task, such as a snapshot that failed before the outage.
    has_failed = external_name(FetchSource) in s.memory.tasks.failed_kinds
    return f"{s.me.instance} has failed to fetch {snapshot.name}" if has_failed else ""


def _cannot_start(s: Situation, fleet: Fleet, snapshot: Manifest) -> str:
    """Return why none of the instances that stay can start on the snapshot. Replacements are likely to be the same."""
    # Only the file shows how much of it counts for the quota. By its manifest, a full database would never fit.
    if snapshot.sha256 not in s.disk.seeds:
        s = replace(s, disk=replace(s.disk, source_sizes=(SourceSize(snapshot.sha256, used_bytes=0),)))

    reports = reporting_instances(s, fleet, known_or(s.observed.reports, ())).values()
    refusals = [refusal for report in reports if (refusal := first_unmet(s, snapshot, report)) is not None]
    return refusals[0].fact if refusals and len(refusals) == len(reports) else ""


def _alerted(decision: Decision | None) -> str:
    """Return the decision's reason if it is an alert. A wait ends by itself."""
    return decision.because if decision is not None and isinstance(decision.action, AlertOperator) else ""
