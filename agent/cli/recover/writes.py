"""Writes what `recover` changes in the bucket: exclusions, or the next record.

This is the command's last step, after the operator has confirmed the plan. Neither write can be taken back.
A plan without a source goes to `write_exclusions`, and the agents then recover by themselves. For a plan with a source,
`next_record` makes the record and `write_record` writes it.

Retention may delete the source snapshot until a written record names it. So the snapshot is looked up before the write,
when the command can still refuse, and again after it, so that the operator learns of a generation that cannot start.
"""

from dataclasses import replace
from functools import partial
from typing import Any

from agent.bucket.client import S3Bucket, exclusion_key
from agent.cli.recover.keeping.steps import Keeper, Prepared
from agent.cli.recover.plan.points import DELETES_GO_ON
from agent.cli.recover.plan.report import RecoveryReport, liveness_of, present_generation
from agent.cli.recover.plan.result import RecoveryPlan
from agent.cli.recover.plan.source import Source
from agent.cli.recover.plan.undo import by_archive, undone_revisions
from agent.cli.recover.request import Request
from agent.cli.recover.write_stop import Stopped, WriteStopper, written_first
from agent.cli.shared.recording import changed
from agent.decide.formation.first_generation import record_of
from agent.decide.recovery.loss import Lost
from agent.model.bucket.catalogue import source_snapshot_of
from agent.model.bucket.generation import Cause, GenerationRecord, SourceSnapshot
from agent.model.bucket.provenance import Provenance
from agent.model.bucket.snapshot import IMPORTED_GENERATION
from agent.model.faults import Refused, try_read
from agent.telemetry.recovery import report_line, verdict
lazy from agent.wiring.clients import Wiring


def write_record(
    stopper: WriteStopper,
    report: RecoveryReport,
    plan: RecoveryPlan,
    source: Source,
    keeper: Keeper,
    prepared: Prepared,
    record: GenerationRecord,
) -> tuple[str, ...]:
    """Write the record, after stopping the cluster if the plan says so. Return notes, such as how to undo it.

    `prepared` says what is kept. That is merged into a copy of the source snapshot, and `in_record` makes the record
    name that copy instead. Without a copy, it leaves the record as it is.
    """
    bucket = stopper.holds

    # `plan.stops` is the member list of the cluster whose writes are stopped first. Without a stop, the caller has
    # already merged what is kept.
    if plan.stops is None:
        way_back = Provenance() if plan.undo is None else plan.undo.for_record(record.created_at)
        record = _noting(prepared.in_record(record), way_back)
        _require_stored_source(bucket, record)
        if not bucket.create_generation(record):
            raise written_first(record)
        _require_source_in_time(bucket, record)
        return () if plan.undo is None else plan.undo.notes(record.created_at)

    # A stop replaces a running generation, so that generation has a number, and the plan has an `undo`.
    generation = present_generation(report)
    assert generation is not None
    assert plan.undo is not None
    flags = plan.undo.flags
    without_archive = plan.undo.for_record(record.created_at)

    # `history` dates the outage by this time.
    record = _noting(record, Provenance(stopped_at=stopper.clock.wall()))

    # With a stop, what is kept is merged only once the cluster's last state is known. The stopper calls `prepare` for
    # that merge, and then `with_kept` for the record to write.
    def with_kept(stopped: Stopped, merged: Prepared) -> GenerationRecord:
        way_back = Provenance(undo=stopped.end_option + flags) if plan.archives else without_archive
        completed = _noting(merged.in_record(record), way_back)
        _require_stored_source(bucket, completed)
        return replace(completed, created_at=stopped.earliest_record(stopper.clock.wall()))

    prepare = partial(keeper.merge, prepared, source, is_stopped=True)
    stopped, merged = stopper.stop_and_write(
        generation,
        plan.stops,
        prepare,
        with_kept,
        archives=plan.archives,
        is_point=source.needs_archive,
        is_outdated=keeper.is_outdated,
        untrusted_record=0 if report.live is None else report.live.newest_record,
    )

    _require_source_in_time(bucket, merged.in_record(record))
    # If the stop has archived the last write, the undo is a `recover --at` to that write.
    notes = (by_archive(stopped.end_option + flags),) if plan.archives else plan.undo.notes(record.created_at)
    return (*notes, f"it kept its quorum, and such a cluster {DELETES_GO_ON}") if stopped.takes_deletes else notes


def _noting(record: GenerationRecord, facts: Provenance) -> GenerationRecord:
    return replace(record, cause=record.cause.noting(facts))


def _require_stored_source(bucket: S3Bucket, record: GenerationRecord) -> None:
    """Raise Refused if the source snapshot is gone. Until a written record names it, retention may delete it."""
    name = source_snapshot_of(record)
    if name is not None and bucket.manifest(name) is None:
        raise Refused(f"things changed meanwhile ({name} is not in the bucket any more): run this command again")


def _require_source_in_time(bucket: S3Bucket, record: GenerationRecord) -> None:
    """Raise Refused if the source snapshot was deleted between `_require_stored_source` and the record's write.

    The record cannot be taken back, so this only tells the operator. A read that fails proves no deletion, and is
    ignored. An imported snapshot is not checked, because with `--from-copy` that read would delay the old site's fence.
    """
    name = source_snapshot_of(record)
    if name is not None and name.generation != IMPORTED_GENERATION and try_read(partial(bucket.manifest, name)) is None:
        raise Refused(
            f"generation {record.generation} is written, but CANNOT START: {name} was deleted meanwhile. "
            "Restore that snapshot from the bucket's versions, or see `status` for another source"
        )


def write_exclusions(clients: Wiring, plan: RecoveryPlan) -> tuple[str, ...]:
    """Write the plan's exclusions. Return their keys in the bucket, also of those that existed already."""
    for exclusion in plan.exclusions:
        if clients.bucket.exclude(plan.generation, exclusion):  # otherwise it already exists
            changed("recover", f"`recover` excluded {exclusion.instance}: {exclusion.why or 'no reason given'}")
    return tuple(exclusion_key(plan.generation, exclusion) for exclusion in plan.exclusions)


def next_record(report: RecoveryReport, plan: RecoveryPlan, source: Source, request: Request) -> GenerationRecord:
    """Return the next generation's record, with the evidence for it. Kept keys are added later, in `write_record`.

    The caller has uploaded the source. `source.stored` is None only for an empty source, which can do without a
    snapshot. The record then names none.
    """
    snapshot = None
    cause = Cause("operator", _evidence(report, request))
    if source.stored is not None:
        name = source.stored.name
        digest = source.stored.sha256
        snapshot = SourceSnapshot(name.manifest_key, name.revision, digest, "operator", plan.bump_revision)
        # If the snapshot is a replay, the record says how far that replay got, and any doubt about its result.
        if (replayed := source.stored.replayed) is not None:
            of_replay = Provenance(
                replayed_until=replayed.at,
                replay_stopped=replayed.stopped,
                replay_doubt=replayed.doubt or None,
                archive_was_behind=replayed.was_behind,
            )
            cause = cause.noting(of_replay)

    cause = cause.noting(Provenance(undone_revisions=undone_revisions(report, source) or None))
    cause = cause.noting(plan.terms.provenance)
    return record_of(report.observed, report.policy, plan.generation, plan.initial_members, cause, snapshot)


def _evidence(report: RecoveryReport, request: Request) -> dict[str, Any]:
    """Return the facts that the operator saw, for the generation record."""
    life, why = liveness_of(report)
    judged = report.verdict  # `Lost` if the proof of loss holds, and else what blocks that proof
    details = {
        "life": life.value,
        "because": why,
        "reports": {filed.report.instance: report_line(filed, report.policy) for filed in report.filed},
        **({"proof": judged.evidence} if isinstance(judged, Lost) else verdict(judged)),
    }
    excluded = sorted({*request.exclude, *report.excluded_ids})
    source = request.source or "survivor"
    return Provenance(by=request.operator.name, why=request.why, source=source, excluded=excluded).added_to(details)
