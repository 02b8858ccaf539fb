"""Words what `recover` found: the cluster's state, the reports, what blocks the proof, and the possible sources."""

from __future__ import annotations

from collections.abc import Iterator

from agent.cli.snapshot import age
from agent.cli.snapshot_names import latest
from agent.decide.recovery import archiving
from agent.decide.recovery.points import in_utc
from agent.decide.recovery.report import Liveness, RecoveryReport, liveness_of, without_fresh_report
from agent.model.known import NOT_ASKED, Unknown
from agent.telemetry.recovery import report_line, verdict

MAX_LISTED = 5


def evidence_lines(report: RecoveryReport) -> Iterator[str]:
    """Yield the recovery report as lines for the operator. An empty line begins each section."""
    liveness, why = liveness_of(report)
    yield f"cluster {report.policy.cluster}: {liveness.value.upper()}: {why}"
    if report.head is not None:
        head = report.head
        yield f"newest generation {head.generation}, of {head.created_at:%FT%XZ} ({head.cause.kind})"
    yield from _report_lines(report)
    if report.head is not None and liveness is not Liveness.SERVES:
        yield from _blocker_lines(report)
    yield from _archive_lines(report)
    yield from _snapshot_lines(report)


def _report_lines(report: RecoveryReport) -> Iterator[str]:
    yield ""
    yield "reports:" if report.filed else "reports: none (agents write none while the cluster works)"
    for filed in report.filed:
        too_old = filed.age_seconds > report.policy.report_max_age.total_seconds()
        yield f"  {report_line(filed)}{' (too old to count)' if too_old else ''}"
    for name in without_fresh_report(report):
        instance = report.fleet.find(name)
        yield f"  {name}, {instance.state if instance else 'unknown'}: no recent report"
    for exclusion in report.exclusions:
        line = f"  {exclusion.instance}: excluded by {exclusion.by}: {exclusion.why or 'no reason given'}"
        if exclusion.instance not in report.excluded_ids:
            line += " (no longer in force: a longer log was reported since)"
        yield line


def _blocker_lines(report: RecoveryReport) -> Iterator[str]:
    blockers = verdict(report.verdict)["blockers"]
    if not blockers:
        return
    yield ""
    yield "not proven lost, because of:"
    for each in blockers:
        yield f"  {each['who']}: {each['why']}"
    if report.fleet.find(report.o.me.instance) is None:
        yield "  (this machine is not in the cluster, so an instance unknown to EC2 may still exist)"


def _archive_lines(report: RecoveryReport) -> tuple[str, ...]:
    archive, last = report.o.log_archive, report.last_chunk
    if last is not None:
        reach = f"term {last.end.term}, index {last.end.index}, revision {last.revision} or later"
        return "", f"log archive: to {reach}, at {in_utc(last.at)}"
    if isinstance(archive, Unknown):
        return () if archive == NOT_ASKED else ("", f"log archive: {archive}")
    return "", f"log archive: {'none' if archive is None else 'its newest chunks cannot be read'}"


def _snapshot_lines(report: RecoveryReport) -> Iterator[str]:
    sound = sorted((each for each in report.listed if each.sound), key=lambda each: each.name, reverse=True)
    latest_name = latest(report.head, report.listed)
    yield ""
    yield "sound snapshots:" if sound else "sound snapshots: none"
    for snapshot in sound[:MAX_LISTED]:
        line = f"  {snapshot.name}, {age(snapshot.age_seconds)} old"
        if snapshot.name == latest_name:
            line += " (latest)"
        if archived := archiving.state_of(snapshot):
            line += f", {archived}"
        yield line
    if len(sound) > MAX_LISTED:
        yield f"  and {len(sound) - MAX_LISTED} more (`snapshot list`)"
