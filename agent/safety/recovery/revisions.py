"""The safety check that a new generation repeats no revision. A watcher that resumes would otherwise miss events."""

from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.log_archive import ArchiveEnd
from agent.model.known import known_or
from agent.model.observation import Observation

IMPLAUSIBLE = 2**62
"""No etcd reaches this revision. A stray object with such a number must not block every recovery."""


def begins_above_known_revisions(record: GenerationRecord, observed: Observation) -> bool:
    """Return whether the generation begins above every revision that the bucket shows. True if it has no bump."""
    if record.seed is None or not record.seed.bump_revision:
        return True

    revisions = [snapshot.name.revision for snapshot in known_or(observed.snapshots, ())]
    revisions += [
        filed.report.revision for filed in known_or(observed.reports, ()) if filed.report.revision is not None
    ]
    if isinstance(observed.log_archive, ArchiveEnd) and observed.log_archive.header is not None:
        revisions.append(observed.log_archive.header.revision)
    earlier = (observed.head, *known_or(observed.earlier_records, ()))
    revisions += [previous.known_revision for previous in earlier if isinstance(previous, GenerationRecord)]

    first_revision = record.seed.revision + record.seed.bump_revision
    return all(revision < first_revision for revision in revisions if revision < IMPLAUSIBLE)
