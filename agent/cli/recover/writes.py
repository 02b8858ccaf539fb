"""Writes what `recover` changes in the bucket: an imported snapshot, exclusions, and the next record."""

from __future__ import annotations

import sys
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from agent.bucket.client import exclusion_key
from agent.cli.recover.locks.steps import Locks
from agent.cli.recover.output import point_as_json, say
from agent.cli.recover.plan.choice import FromNothing, FromPoint, FromSnapshot, FromUrl, RecoveryPlan, Source
from agent.cli.recover.plan.points import DELETES_GO_ON
from agent.cli.recover.plan.report import RecoveryReport, liveness_of
from agent.cli.recover.request import Operator, Request
from agent.cli.recover.write_stop import Stopped, WriteStopper, written_first
from agent.cli.shared.progress import progress
from agent.decide.formation.first_generation import record_of
from agent.decide.recovery.loss import Lost
from agent.decide.recovery.revisions import NOT_RAISED
from agent.decide.recovery.source import source_snapshot_of
from agent.etcd.files.empty_database import empty_snapshot
from agent.model.bucket.generation import Cause, GenerationRecord, SourceSnapshot
from agent.model.bucket.snapshot import IMPORTED_GENERATION, UNKNOWN_VERSION, Manifest, Origin, SnapshotName
from agent.model.faults import Refused
from agent.telemetry.recovery import report_line, verdict

if TYPE_CHECKING:
    from agent.bucket.snapshot_store import SnapshotStore
    from agent.bucket.snapshot_stream import Uploaded
    from agent.wiring.clients import Wiring


def write_record(
    clients: Wiring,
    before: GenerationRecord | None,
    record: GenerationRecord,
    plan: RecoveryPlan,
    stopper: WriteStopper | None,
    locks: Locks,
    source: Source,
) -> tuple[str, ...]:
    """Write the record, after stopping the cluster if the plan says so. Return what the operator should know of it."""
    if plan.stops is None:
        if not clients.bucket.create_generation(_with_stored_source(clients, locks.in_record(record))):
            raise written_first(record)
        return ()
    assert before is not None
    assert stopper is not None

    def with_kept(stopped: Stopped, kept: Locks) -> GenerationRecord:
        checked = _with_stored_source(clients, kept.in_record(record))
        return replace(checked, created_at=stopped.earliest_record(stopper.clock.wall()))

    old, is_point, prepare = before.generation, plan.point is not None, partial(locks.stored, source)
    archives = is_point or locks.from_archive
    stopped, _ = stopper.stop_and_write(old, plan.stops, prepare, with_kept, archives=archives, is_point=is_point)
    notes = (f"`recover {stopped.end_option}` returns to the end of generation {old}",) if stopped.is_archived else ()
    return (*notes, f"it kept its quorum, and such a cluster {DELETES_GO_ON}") if stopped.takes_deletes else notes


def _with_stored_source(clients: Wiring, record: GenerationRecord) -> GenerationRecord:
    """Return the record, or raise Refused if its snapshot is gone. Until a record names it, retention may delete it."""
    name = source_snapshot_of(record)
    if name is not None and clients.bucket.manifest(name) is None:
        raise Refused(f"things changed meanwhile ({name} is not in the bucket any more): run this command again")
    return record


def write_exclusions(clients: Wiring, plan: RecoveryPlan) -> tuple[str, ...]:
    for each in plan.exclusions:
        clients.bucket.exclude(plan.generation, each)  # False means that the exclusion already exists
    return tuple(exclusion_key(plan.generation, each) for each in plan.exclusions)


def verified_source(
    clients: Wiring, store: SnapshotStore, report: RecoveryReport, source: Source, revision: int
) -> Source:
    """Return the source after verifying its snapshot, before any record names it. An external file is imported."""
    if isinstance(source, FromUrl):
        manifest = import_snapshot(clients, store, report, source.url, revision)
        return FromSnapshot(manifest)
    if isinstance(source, FromSnapshot | FromPoint) and source.manifest is not None:
        with progress("verifying the snapshot", source.manifest.size_bytes, sys.stderr) as on_bytes:
            store.verify(source.manifest, on_bytes)
    return source


def import_snapshot(clients: Wiring, store: SnapshotStore, report: RecoveryReport, url: str, revision: int) -> Manifest:
    """Upload and verify a file from `etcdctl snapshot save`, and write a manifest for it."""
    name = SnapshotName(IMPORTED_GENERATION, revision, report.o.now.replace(microsecond=0))
    with progress("importing the file", 0, sys.stderr) as on_bytes:
        uploaded = store.adopt(url, name, on_bytes)
    return _commit_import(clients, store, report, name, uploaded)


def import_empty_snapshot(
    clients: Wiring, store: SnapshotStore, report: RecoveryReport, plan: RecoveryPlan
) -> Manifest | None:
    """Return None if S3 refuses it and no cluster may be alive: this last resort must work without snapshots."""
    name = SnapshotName(IMPORTED_GENERATION, 0, report.o.now.replace(microsecond=0))
    try:
        return _commit_import(clients, store, report, name, store.upload(name, empty_snapshot(), lambda _: None))
    except Refused as refused:
        if plan.risk:
            raise
        say(f"  ! {NOT_RAISED}. That needs an empty snapshot, and {refused}")
        return None


def _commit_import(
    clients: Wiring, store: SnapshotStore, report: RecoveryReport, name: SnapshotName, uploaded: Uploaded
) -> Manifest:
    manifest = Manifest(
        name=name,
        cluster=report.policy.cluster,
        origin=Origin.IMPORT,
        instance=clients.me.instance,
        agent=report.policy.agent_version,
        etcd_version=UNKNOWN_VERSION,
        size_bytes=uploaded.size_bytes,
        sha256=uploaded.sha256,
        stored_bytes=uploaded.stored_bytes,
    )
    store.commit(manifest)
    return manifest


def next_record(
    report: RecoveryReport, plan: RecoveryPlan, source: Source, request: Request, operator: Operator
) -> GenerationRecord:
    snapshot, replay = None, {}
    if isinstance(source, FromSnapshot | FromPoint | FromNothing) and source.manifest is not None:
        name, digest = source.manifest.name, source.manifest.sha256
        snapshot = SourceSnapshot(name.manifest_key, name.revision, digest, "operator", plan.bump_revision)
        if (made := source.manifest.replayed) is not None:
            replay = {"log_archive": {"replayed_until": made.at.isoformat(), "stopped": made.stopped}}
    point = {} if plan.point is None else {"from": "log archive", "point": point_as_json(report, plan.point)}
    cause = Cause("operator", _evidence(report, request, operator) | point | replay)
    return record_of(report.o, report.policy, plan.generation, plan.initial_members, cause, snapshot)


def _evidence(report: RecoveryReport, request: Request, operator: Operator) -> dict[str, Any]:
    """Return the facts that the operator saw, for the generation record."""
    life, why = liveness_of(report)
    judged = report.verdict
    return {
        "by": operator.name,
        "why": request.why,
        "from": request.source or "survivor",
        "excluded": sorted({*request.exclude, *report.excluded_ids}),
        "life": life.value,
        "because": why,
        "reports": {each.report.instance: report_line(each, report.policy) for each in report.filed},
        **({"proof": judged.evidence} if isinstance(judged, Lost) else verdict(judged)),
    }
