"""The safety check of a recovery's source: a better one is passed over only on proof, and the record names it.

The proof against a raft log is its report's `trouble`, against a snapshot its listing, and against the log archive a
replay that ended. An operator's exclusion removes a report before this check.

An unknown listing or log archive is rejected, and so is an unknown manifest if the lost generation has a snapshot.
"""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord, Report, ReportedData
from agent.model.bucket.log_archive import ArchiveEnd, UnreadEnd
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.tasks import ReplayArchive
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.truth import failing


def check_best_source(
    record: GenerationRecord, with_data: list[Report], observed: Observation, memory: Memory
) -> tuple[str, ...]:
    intact = [report for report in with_data if report.data is ReportedData.INTACT and not report.trouble]
    usable = _without_uncommitted_branches(
        [report for report in intact if report.position and report.position.last_index]
    )
    source = "" if record.seed is None else record.seed.source
    chosen = next((report for report in usable if source == f"survivor {report.instance}"), None)
    damaged = [report for report in with_data if report.trouble and not _is_covered(report, chosen, record, observed)]
    is_short = bool(damaged) or _lacks_a_bad_snapshot(record, observed) or _lacks_chunks(record, observed)
    is_whole = _are_a_majority(intact, usable)
    return failing(
        no_surviving_member_has_more_than_the_source=all(
            _is_covered(report, chosen, record, observed) for report in usable
        ),
        no_snapshot_has_more_than_the_source=_no_snapshot_is_ahead(chosen, record, observed),
        the_log_archive_has_no_more_than_the_source=_archive_is_used(chosen, observed, memory, is_whole),
        the_record_names_what_it_passes_over=is_whole or not is_short or bool(record.provenance.passed_over),
    )


def _are_a_majority(intact: list[Report], usable: list[Report]) -> bool:
    """Return whether the intact originals are a majority of the voters that a longest log lists."""
    members = {report.member_id for report in intact if report.position and (report.moved_from or not report.parked)}
    ends = [report.position.end for report in usable if report.position]
    lists = (report.members for report in usable if report.position and report.position.end == max(ends))
    voters = ([one.id for one in each if not one.is_learner] for each in lists)
    return any(2 * len(members.intersection(voter)) > len(voter) for voter in voters)


def _is_covered(survivor: Report, chosen: Report | None, record: GenerationRecord, observed: Observation) -> bool:
    """Return whether the source, a raft log or else a snapshot, reaches as far as this member's log."""
    if chosen is None or chosen.position is None:
        return _has_all_of(observed.manifest, survivor, record)
    return survivor.position is not None and chosen.position.end >= survivor.position.end


def _without_uncommitted_branches(survivors: list[Report]) -> list[Report]:
    """Drop each log that lacks an entry that another member knows to be committed: its tail was never committed."""
    logs = [survivor.position for survivor in survivors if survivor.position is not None]
    return [
        survivor for survivor in survivors if survivor.position and all(map(survivor.position.covers, logs))
    ] or survivors


def _has_all_of(manifest: Manifest | Unknown | None, survivor: Report, record: GenerationRecord) -> bool:
    """Return whether the record's source snapshot is from the same cluster and reaches as far as this member's log.

    The term counts first: a longer log with an older term has a tail that was never committed.
    """
    if not isinstance(manifest, Manifest) or survivor.position is None or record.seed is None:
        return False
    is_source = record.seed.manifest == manifest.name.manifest_key and manifest.cluster_id == survivor.cluster_id
    committed = manifest.rescued is None or manifest.rescued.position.covers(survivor.position)
    is_branch = manifest.has_only_committed_entries and survivor.position.is_behind(manifest.end)
    reaches = manifest.end >= survivor.position.end or is_branch
    return is_source and committed and manifest.cluster_id is not None and reaches


def _no_snapshot_is_ahead(chosen: Report | None, record: GenerationRecord, observed: Observation) -> bool:
    """Compare a raft log with the newest snapshot by position, and a snapshot with all others by revision."""
    if isinstance(observed.snapshots, Unknown):
        return False

    revisions = [
        snapshot.name.revision
        for snapshot in observed.snapshots
        if snapshot.sound and snapshot.name.generation == _lost(observed)
    ]
    if revisions and isinstance(observed.manifest, Unknown):
        return False
    if chosen is not None and chosen.position is not None:
        newest = observed.manifest
        if not isinstance(newest, Manifest) or newest.rescued is not None:  # a rescue may end in an uncommitted branch
            return True
        is_branch = newest.has_only_committed_entries and chosen.position.is_behind(newest.end)
        return newest.cluster_id != chosen.cluster_id or (newest.end <= chosen.position.end and not is_branch)

    return _revision_of_the_lost(record, observed) >= max(revisions, default=0)


def _lost(observed: Observation) -> int:
    """Return the replaced generation. Its successor's number may be more than one higher."""
    assert isinstance(observed.head, GenerationRecord)
    return observed.head.generation


def _revision_of_the_lost(record: GenerationRecord, observed: Observation) -> int:
    """Return the source's revision, or 0 if it is no snapshot of the lost generation."""
    source = record.seed
    is_its = source is not None and source.manifest.startswith(f"snapshots/{_lost(observed):06d}/")
    return source.revision if source is not None and is_its else 0


def _archive_is_used(chosen: Report | None, observed: Observation, memory: Memory, is_whole: bool) -> bool:
    """Return whether the archive was read, and is behind the source, was replayed, or is proven unusable."""
    archive = observed.log_archive
    manifest = observed.manifest
    tried = memory.recovery.replay
    if isinstance(archive, Unknown) or isinstance(observed.snapshots, Unknown):
        return False
    if archive is None or not isinstance(manifest, Manifest) or manifest.name.generation != _lost(observed):
        return True

    end = archive.last or UnreadEnd(manifest.name.generation, archive.newest.number)
    is_replayed = manifest.replayed is not None and manifest.replayed.chunk >= end.number
    if tried is not None and isinstance(tried.task, ReplayArchive) and (tried.trouble is None or tried.final):
        is_replayed |= tried.task.end == end
    if is_replayed or isinstance(end, UnreadEnd):
        return is_replayed or is_whole

    is_covered = chosen is not None and chosen.position is not None and not chosen.position.is_behind(end.end)
    return is_covered or not archive.extends(manifest, observed.snapshots)


def _lacks_chunks(record: GenerationRecord, observed: Observation) -> bool:
    """Return whether the archive's newest chunk cannot be read, or has no snapshot of its generation to follow."""
    archive = observed.log_archive
    if not isinstance(archive, ArchiveEnd):
        return False
    is_whole = archive.last is not None and archive.last.number == archive.newest.number
    return not is_whole or not _revision_of_the_lost(record, observed)


def _lacks_a_bad_snapshot(record: GenerationRecord, observed: Observation) -> bool:
    lost = _lost(observed)
    reached = _revision_of_the_lost(record, observed)
    bad = (snapshot.name for snapshot in known_or(observed.snapshots, ()) if snapshot.bad and not snapshot.undone)
    return any(name.generation == lost and name.revision > reached for name in bad)
