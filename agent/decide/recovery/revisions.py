"""The revision bump of a restore, for automatic and manual recoveries alike.

A watcher notices a restore only if the new generation begins above the revision at which it resumes. That may be any
revision of any earlier generation, whichever of them the source is from. So the generation begins one step
(`snapshots.bump_revision`) above the highest revision that is known. The step covers the writes that left no trace.

    known from                          covers
    the snapshots' names                every generation that had a snapshot: its last snapshot never expires
    the records                         a generation that was lost before its first snapshot
    reports, members, the log archive   the newest generation's writes since its last snapshot
"""

from collections.abc import Iterable

from agent.model.bucket.generation import FIRST_GENERATION, GenerationRecord
from agent.model.bucket.log_archive import ArchiveEnd
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.etcd.cluster import MemberStatus
from agent.model.ids import GenerationNumber
from agent.model.known import known_or
from agent.model.observation import Observation

IMPLAUSIBLE = 1 << 62
"""A revision has 63 bits. A stray object with a higher number than this must not make every restore overflow."""

# The warnings for a restore whose revisions may not exceed all earlier ones.
RESTART_WATCHERS = "restart watching clients, or they may silently miss writes"
NOT_RAISED = f"revisions are not raised: {RESTART_WATCHERS}"


def generations_without_snapshot(head: GenerationRecord, listed: Iterable[ListedSnapshot]) -> list[GenerationNumber]:
    """Return the generations before `head` that have no snapshot. Only their records show their revisions.

    The loop and `recover` read those records into `earlier_records`, for `revision_bump`.
    """
    saved = {snapshot.name.generation for snapshot in listed}
    return [GenerationNumber(number) for number in range(FIRST_GENERATION, head.generation) if number not in saved]


def revision_bump(
    observed: Observation,
    generation: GenerationNumber,
    source_revision: int,
    step: int,
    answers: Iterable[MemberStatus],
) -> int:
    """Return what the restore of the new `generation` adds to its source's revision.

    `step` is the setting `snapshots.bump_revision`, where 0 switches the bump off. `answers` are the members' statuses.
    With a source at revision 900, a report of revision 1,000 and a step of 10**9, the result is 100 + 10**9.
    """
    if not step:
        return 0

    # Find the highest known revision. An unknown fact adds none, so the caller must wait for those that it needs.
    # `chunk` is the header of the log archive's newest readable chunk.
    listed = known_or(observed.snapshots, ())
    records = known_records(observed)
    chunk = observed.log_archive.header if isinstance(observed.log_archive, ArchiveEnd) else None
    known = (
        *(snapshot.name.revision for snapshot in listed),
        *(record.known_revision for record in records),
        *(filed.report.revision or 0 for filed in known_or(observed.reports, ())),
        *(status.revision for status in answers),
        0 if chunk is None else chunk.revision,
    )
    highest = max(source_revision, *(revision for revision in known if revision < IMPLAUSIBLE))

    # An earlier generation with neither a snapshot nor a readable record may have begun one step above all of these.
    # So each such generation adds a step: with one of them, the example above gives 100 + 2 * 10**9.
    traced = {record.generation for record in records} | {snapshot.name.generation for snapshot in listed}
    earlier_count = generation - FIRST_GENERATION
    untraced = earlier_count - sum(FIRST_GENERATION <= number < generation for number in traced)
    return highest - source_revision + step * (1 + untraced)


def known_records(observed: Observation) -> list[GenerationRecord]:
    """Return the newest record and the earlier ones, as far as this round has read them."""
    records = (*known_or(observed.earlier_records, ()), observed.head)
    return [record for record in records if isinstance(record, GenerationRecord)]
