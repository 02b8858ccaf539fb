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
from agent.safety.failing import failing
from agent.safety.recovery.loss import check_loss, current_reports, reports_with_data
from agent.safety.recovery.revisions import begins_above_known_revisions
from agent.safety.recovery.source import check_best_source


def check_successor(record: GenerationRecord, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Replace only a generation that can never come back, and never from less data than has survived."""
    if not isinstance(o.head, GenerationRecord) or isinstance(o.reports, Unknown):
        return ("the previous generation is unknown",)
    listed = () if isinstance(o.snapshots, Unknown) else o.snapshots  # `check_best_source` rejects an unknown listing
    never_had_data = (
        o.formed is None and o.head.seed is None and _no_quorum_started(o.head, o) and not reports_with_data(o)
    )
    return (
        check_loss(o, memory)
        + check_best_source(record, reports_with_data(o), o, memory)
        + failing(
            the_record_is_for_the_next_generation=record.generation == (o.head.filed_as or o.head.generation) + 1,
            no_later_generation_has_run=all(each.name.generation <= o.head.generation for each in listed),
            no_data_is_replaced_by_an_empty_cluster=record.seed is not None or never_had_data,
            initial_members_can_read_the_source=all(_can_read(o, each, record) for each in current_reports(o)),
            no_revision_is_repeated=begins_above_known_revisions(record, o),
            the_source_snapshot_was_verified=record.seed is None or record.seed.sha256 in _verified_digests(o),
        )
    )


def _no_quorum_started(lost: GenerationRecord, o: Observation) -> bool:
    """Return whether at least half of the initial members have no claim, or report that etcd never ran on theirs."""
    if isinstance(o.claims, Unknown) or isinstance(o.reports, Unknown):
        return False
    gave_up = [each.report.instance for each in o.reports if each.report.never_started]
    claimed = [each.instance for each in o.claims]
    absent = [name for name in lost.founders if name not in claimed or name in gave_up]
    return 2 * len(absent) >= len(lost.founders) > 0


def _can_read(o: Observation, report: Report, record: GenerationRecord) -> bool:
    """Return False for an initial member whose etcd has an older minor version than the source snapshot."""
    manifest = o.manifest
    if report.instance not in record.founders or not isinstance(manifest, Manifest) or record.seed is None:
        return True
    is_source = record.seed.manifest == manifest.name.manifest_key
    return not is_source or is_new_enough(report.etcd_version, manifest, o)


def is_new_enough(etcd_version: str, manifest: Manifest, o: Observation) -> bool:
    """Return whether this etcd has the minor version that the manifest or the fetched file names, or a newer one."""
    in_file = dict(o.disk.source_versions).get(manifest.sha256, "") if isinstance(o.disk, Disk) else ""
    installed, named, stored = map(number_of, (etcd_version, manifest.etcd_version, in_file))
    return installed is None or named is None or installed[:2] >= min(named, stored or named)[:2]


def _verified_digests(o: Observation) -> set[str]:
    """Return the digests of the snapshots that were rescued, or that this agent has fetched and verified."""
    manifests = [o.manifest, o.work.manifest if isinstance(o.work, TaskEnded) else None]
    made = {each.sha256 for each in manifests if isinstance(each, Manifest) and each.rescued is not None}
    return made | (set(o.disk.seeds) if isinstance(o.disk, Disk) else set())
