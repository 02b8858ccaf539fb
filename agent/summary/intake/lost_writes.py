"""Reads from a generation's record which acknowledged writes its recovery can have lost."""

from __future__ import annotations

from datetime import datetime

from agent.model.bucket.catalogue import source_snapshot_of
from agent.model.bucket.generation import GenerationRecord, ReportedData

EMPTY_DIGEST = "f6fc8ab6357abf85003a56c5c62683fc0d7b8be6a3ac371f05e11f43bb853268"
"""Of the snapshot that `agent.etcd.files.empty_database` makes."""


def had_every_volume(record: GenerationRecord) -> bool:
    """Return whether the agents recovered with each voter's usable raft log, on its kept volume.

    The source is then the longest log, or a snapshot that has all of it. A copy does not count: the ledger does not
    name its volume.
    """
    proof = record.provenance
    if record.cause.kind != "quorum-lost" or proof.members is None or proof.reports is None or proof.volumes is None:
        return False
    voters = {str(member.id) for member in proof.members if not member.is_learner}
    kept = (report for report in proof.reports.values() if report.volume in proof.volumes)
    intact = (report for report in kept if report.data == ReportedData.INTACT and report.position)
    usable = {report.member_id for report in intact if not report.trouble}
    return bool(voters) and voters <= usable


def wholly_lost(record: GenerationRecord) -> int:
    """Return the lost generation if the agents recovered from a snapshot that is older than all of it, and else 0.

    Numbers are skipped after an invalid record. Released agents skip none, and do not name the lost generation.
    """
    source = source_snapshot_of(record)
    named = record.provenance.lost_generation
    lost = named if named is not None and named < record.generation else record.generation - 1
    return lost if record.cause.kind == "quorum-lost" and source is not None and source.generation < lost else 0


def backup_at(record: GenerationRecord) -> datetime | None:
    """Return the end of the replay, or the time of the snapshot that the agents chose.

    Any other snapshot may have been made for the recovery, long after its last write.
    """
    source = source_snapshot_of(record) if record.seed is not None and record.seed.source == "snapshot" else None
    return record.provenance.replayed_until or (None if source is None else source.taken_at)


def outage_at(record: GenerationRecord) -> datetime | None:
    """Return when the last of the surviving members lost its leader, if any survived."""
    reports = (record.provenance.reports or {}).values()
    return max(
        (report.leaderless_since for report in reports if report.member_id and report.leaderless_since), default=None
    )


def began_empty(record: GenerationRecord) -> bool:
    """Return whether the generation began without keys. `recover --from empty` may restore an empty snapshot."""
    return not record.is_adopted if record.seed is None else record.seed.sha256 == EMPTY_DIGEST
