"""The safety check for the most dangerous step: replacing a generation."""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord, Report
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.tasks import TaskEnded
from agent.model.etcd.versions import number_of
from agent.model.host.disk import Disk
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.recovery.loss import check_loss, current_reports, reports_with_data
from agent.safety.recovery.revisions import begins_above_known_revisions
from agent.safety.recovery.source import check_best_source
from agent.safety.truth import Truth, exists, failing, given, some


def check_successor(record: GenerationRecord, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Replace only a generation that can never come back, and never from less data than has survived."""
    if not isinstance(observed.head, GenerationRecord) or isinstance(observed.reports, Unknown):
        return ("the previous generation is unknown",)

    lost = observed.head.generation
    later_has_run = given(
        observed.snapshots, lambda listed: any(snapshot.name.generation > lost for snapshot in listed)
    )

    # A record that stands in for an invalid one is stored under a later number, which its successor must follow.
    next_number = (observed.head.filed_as or observed.head.generation) + 1

    # An empty successor needs the proof that the generation never had data. That rests on missing claims, which show
    # nothing if a lifecycle rule of the bucket may have expired them.
    never_had_data = (
        observed.formed is None
        and observed.head.seed is None
        and _no_quorum_started(observed.head, observed)
        and not reports_with_data(observed)
    )
    claims_are_kept = given(observed.bucket_rules, lambda rules: rules.records is None)

    failures = check_loss(observed, memory) + check_best_source(record, reports_with_data(observed), observed, memory)
    all_can_read = all(_can_read(observed, report, record) for report in current_reports(observed))
    return failures + failing(
        the_record_is_for_the_next_generation=record.generation == next_number,
        no_later_generation_has_run=not later_has_run.proven,  # `check_best_source` rejects an unknown listing
        no_data_is_replaced_by_an_empty_cluster=record.seed is not None or never_had_data,
        no_rule_expires_the_claims=record.seed is not None or claims_are_kept,
        initial_members_can_read_the_source=all_can_read,
        no_revision_is_repeated=begins_above_known_revisions(record, observed),
        the_source_snapshot_was_verified=record.seed is None or _is_verified(record.seed.sha256, observed),
    )


def _no_quorum_started(lost: GenerationRecord, observed: Observation) -> bool:
    """Return whether at least half of the initial members never started: they have no claim, or report it unused."""
    if isinstance(observed.claims, Unknown) or isinstance(observed.reports, Unknown):
        return False
    gave_up = [filed.report.instance for filed in observed.reports if filed.report.never_started]
    claimed = [claim.instance for claim in observed.claims]
    absent = [name for name in lost.founders if name not in claimed or name in gave_up]
    return 2 * len(absent) >= len(lost.founders) > 0


def _can_read(observed: Observation, report: Report, record: GenerationRecord) -> bool:
    """Return False only if the manifest shows that an initial member's etcd is older than the source snapshot."""
    manifest = observed.manifest
    if report.instance not in record.founders or not isinstance(manifest, Manifest) or record.seed is None:
        return True
    is_source = record.seed.manifest == manifest.name.manifest_key
    return not is_source or is_new_enough(report.etcd_version, manifest, observed)


def is_new_enough(etcd_version: str, manifest: Manifest, observed: Observation) -> bool:
    """Return whether this etcd has the minor version that the manifest or the fetched file names, or a newer one."""
    # A report may name no version. As in the rule, only a version that is known to be too old counts against an etcd.
    installed = number_of(etcd_version)
    named = number_of(manifest.etcd_version)
    if installed is None or named is None or installed[:2] >= named[:2]:
        return True

    # The manifest of an older agent may name a higher version than its file needs.
    def can_read_the_file(disk: Disk) -> bool:
        stored = number_of(dict(disk.source_versions).get(manifest.sha256, ""))
        return stored is not None and installed[:2] >= stored[:2]

    return given(observed.disk, can_read_the_file).proven


def _is_verified(sha256: str, observed: Observation) -> Truth:
    """Return whether the snapshot with this digest is a rescue, or this agent has fetched and verified it.

    A rescue needs no download: its agent has checked the data, and the stored object, before it wrote the manifest.
    """
    manifests = [observed.manifest]
    if isinstance(observed.work, TaskEnded):
        manifests.append(observed.work.manifest)

    def is_that_rescue(manifest: Manifest) -> bool:
        return manifest.rescued is not None and manifest.sha256 == sha256

    is_rescued = some(exists(manifest, is_that_rescue) for manifest in manifests)
    return is_rescued | given(observed.disk, lambda disk: sha256 in disk.seeds)
