"""Whether the present is newer than the source of a manual recovery, and how well it is known. Pure.

The *present* is the last state of the cluster to replace. `recover` takes the locks that it keeps from there (see
`locks/`). It is read from the log archive, a member or a snapshot. `present_revision` is the revision that was read.
"""

from __future__ import annotations

from collections.abc import Iterator

from agent.cli.recover.plan.points import last_known_revision, living_cluster
from agent.cli.recover.plan.report import Liveness, RecoveryReport, liveness_of
from agent.cli.recover.plan.source import Source
from agent.model.bucket.catalogue import newest_snapshot
from agent.model.bucket.snapshot import IMPORTED_GENERATION, SnapshotName
from agent.model.ids import GenerationNumber
from agent.model.units import duration

LARGE_BYTES = 250_000_000
"""To compare a larger database takes more than about ten seconds."""


def why_not_compared(facts: RecoveryReport, source: Source) -> str | None:
    """Return why a run with `--yes` that keeps no keys should skip the comparison of the locks, or None."""
    if living_cluster(facts) is None:
        return "no quorum answers"
    return "the database is large" if max(present_bytes(facts), source.size_bytes) > LARGE_BYTES else None


def present_bytes(facts: RecoveryReport) -> int:
    return max((status.db_size_bytes for status in facts.answers.values()), default=0)


def seed_as_present(facts: RecoveryReport) -> SnapshotName | None:
    """Return the newest generation's source snapshot if it can stand in for the present, or None.

    It can if that generation has no snapshot and no chunk of its own yet. But a source that an operator chose may have
    older locks than the clients last saw, unless that recovery kept the locks.
    """
    head = facts.head
    if head is None or head.seed is None or facts.last_chunk is not None or newest_snapshot(head, facts.listed):
        return None
    if head.seed.source == "operator" and not head.provenance.kept_locks:
        return None
    return next((snapshot.name for snapshot in facts.listed if snapshot.name.manifest_key == head.seed.manifest), None)


def generation_of_source(source: Source) -> GenerationNumber | None:
    """Return the generation that the source is a state of. None: it is of another cluster, or that is unknown."""
    # A source with kept keys is an import, but counts as a state of the generation that those keys were taken from.
    if source.manifest is not None and source.manifest.kept_from is not None:
        return source.manifest.kept_from
    if source.imported is not None:
        return source.imported.generation
    return None if source.place is None or source.place.generation == IMPORTED_GENERATION else source.place.generation


def goes_back(facts: RecoveryReport, source: Source, present_revision: int) -> bool:
    """Return whether the source may be older than the present.

    If it is not, keys must not be kept: the "present" locks could be older than the source's own.
    """
    assert facts.head is not None
    generation = generation_of_source(source)
    # Data of unknown origin cannot be compared, and a live cluster goes on writing.
    if generation is None or living_cluster(facts) is not None:
        return True
    # If the newest generation's source stands in for the present, it is not a state of that generation. So only the
    # revisions are compared.
    if seed_as_present(facts) is not None:
        return source.revision < present_revision
    return (generation, source.revision) < (facts.head.generation, present_revision)


def is_behind(facts: RecoveryReport, present_revision: int) -> bool:
    """Return whether the newest generation is known to have later writes."""
    return facts.head is not None and present_revision < last_known_revision(facts, facts.head.generation)


def doubts(facts: RecoveryReport, present_revision: int) -> Iterator[str]:
    """Warn if locks may have changed since the state that was read."""
    may_go_on = living_cluster(facts) is None and liveness_of(facts)[0] in (Liveness.SERVES, Liveness.UNKNOWN)
    if may_go_on or is_behind(facts, present_revision):
        later = "the cluster may still take writes" if may_go_on else "the cluster has later writes"
        yield f"locks are known only up to revision {present_revision}, and {later}: newer holders are UNKNOWN"

    # Without a quorum and a log archive, the present is only as new as the newest snapshot.
    has_archive = facts.last_chunk is not None and bool(facts.policy.archive_interval)
    if facts.head is None or living_cluster(facts) is not None or has_archive:
        return

    # Without a snapshot of its own, the generation's source stands in. That is not stale if the generation has never
    # formed, because no client could change a lock then.
    own = newest_snapshot(facts.head, facts.listed)
    seed = None if facts.observed.formed is None else seed_as_present(facts)
    newest = seed if own is None else own.name
    if newest is not None:
        age = duration(facts.observed.wall - newest.taken_at)
        yield f"without a log archive, THE LOCKS MAY BE STALE: the newest snapshot is {age} old. Check their holders"
