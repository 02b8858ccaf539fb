"""The safety check that a new generation repeats no revision."""

from __future__ import annotations

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ArchiveEnd
from agent.model.known import known_or
from agent.model.observation import Observation


def begins_above_known_revisions(record: GenerationRecord, observed: Observation) -> bool:
    """Return whether a bumped generation begins above every revision in this round's facts that etcd can have had."""
    if record.seed is None or not record.seed.bump_revision:
        return True
    revisions = [snapshot.name.revision for snapshot in known_or(observed.snapshots, ())]
    revisions += [
        filed.report.revision for filed in known_or(observed.reports, ()) if filed.report.revision is not None
    ]
    if isinstance(observed.log_archive, ArchiveEnd) and observed.log_archive.header is not None:
        revisions.append(observed.log_archive.header.revision)
    earlier = (observed.head, *known_or(observed.earlier_records, ()))
    revisions += [each.known_revision for each in earlier if isinstance(each, GenerationRecord)]
    return not any(record.seed.revision + record.seed.bump_revision <= revision < 2**62 for revision in revisions)
