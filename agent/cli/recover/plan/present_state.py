"""Whether the present is newer than the source of a manual recovery, and how well it is known. Pure.

The *present* is the last state of the cluster to replace. A restore of older data would bring old locks back, so
`recover` can keep the locks as they are in the present. The caller reads the present from the log archive, a member or
a snapshot, and passes its revision as `present_revision`.

Two snapshots must be told apart. `source` is what the operator wants to restore. The *seed* is the snapshot that the
newest generation itself began from (`head.seed`).
"""

from collections.abc import Iterator

from agent.cli.recover.plan.points import last_known_revision
from agent.cli.recover.plan.report import (
    Liveness,
    RecoveryReport,
    liveness_of,
    living_cluster,
    present_generation,
    why_none_lives,
)
from agent.cli.recover.plan.source import Source
from agent.model.bucket.catalogue import newest_snapshot
from agent.model.bucket.snapshot import IMPORTED_GENERATION, SnapshotName
from agent.model.ids import ClientUrl, GenerationNumber, InstanceId
from agent.model.known import known_or
from agent.model.units import duration

LARGE_BYTES = 250_000_000
"""The database size above which a comparison of the locks takes more than about ten seconds."""


def why_not_compared(facts: RecoveryReport, source: Source) -> str | None:
    """Return why a run with `--yes` that keeps no keys should skip the comparison of the locks, or None.

    In such a run the comparison would only add a warning, which must not delay the recovery.
    """
    if living_cluster(facts) is None:
        return why_none_lives(facts)
    return "the database is large" if max(present_bytes(facts), source.size_bytes) > LARGE_BYTES else None


def seems_to_serve(facts: RecoveryReport) -> bool:
    """Return whether clients may be using the cluster's locks, as opposed to waiting for the end of an outage."""
    liveness = liveness_of(facts).state
    if not facts.is_trusted:  # without reports, a lost cluster looks like a hidden one
        return living_cluster(facts) is not None
    # Outside the fleet, a healthy cluster can be wholly silent: no member can be asked, and no agent has a reason to
    # write a report. On an instance, such silence is an outage.
    is_outside = bool(facts.unreachable) or facts.elsewhere is not None
    may_be_hidden = is_outside and liveness is Liveness.UNKNOWN and not facts.answers and not facts.fresh
    return liveness is Liveness.SERVES or may_be_hidden


def member_urls(facts: RecoveryReport) -> dict[InstanceId, ClientUrl]:
    """Return the members that may be asked for the present. There are none unless the cluster serves.

    A member of another cluster is left out: its locks and accounts are not those to keep.
    """
    if liveness_of(facts).state is not Liveness.SERVES:
        return {}
    known = living_cluster(facts) or known_or(facts.observed.formed, None)  # either has the cluster's ID
    others = {name for name, status in facts.answers.items() if known and status.cluster_id != known.cluster_id}
    return {name: url for name, url in facts.client_urls.items() if name not in others}


def why_out_of_reach(facts: RecoveryReport) -> str | None:
    """Return why this machine can read no later state than the newest snapshot, or None if it can."""
    has_archive = facts.last_chunk is not None and bool(facts.policy.archive_interval)
    if living_cluster(facts) is not None or has_archive:
        return None
    return f"{why_none_lives(facts, 'no quorum answers this machine')}, and the log archive is off or unreadable"


def present_bytes(facts: RecoveryReport) -> int:
    """Return the size of the largest database among the members that answer, or 0 if none does."""
    return max((status.db_size_bytes for status in facts.answers.values()), default=0)


def seed_as_present(facts: RecoveryReport) -> SnapshotName | None:
    """Return the newest generation's seed if it can stand in for the present, or None.

    It can if that generation has no snapshot and no chunk of its own yet: the seed is then its only stored state.
    """
    head = facts.head
    if head is None or head.seed is None or facts.last_chunk is not None or newest_snapshot(head, facts.listed):
        return None
    # A seed that an operator chose may have older locks than the clients last saw, unless that recovery kept the locks.
    if head.seed.source == "operator" and not head.provenance.kept_locks:
        return None
    # The seed must still be in the bucket.
    return next((snapshot.name for snapshot in facts.listed if snapshot.name.manifest_key == head.seed.manifest), None)


def generation_of_source(source: Source) -> GenerationNumber | None:
    """Return the generation that the source is a state of. None: it is of another cluster, or that is unknown."""
    # A source with kept keys is an import, but counts as a state of the generation that those keys were taken from.
    if source.manifest is not None and source.manifest.kept_from is not None:
        return source.manifest.kept_from
    if source.imported is not None:
        return source.imported.generation
    # `place` is the source's generation and revision. `IMPORTED_GENERATION` in it is no real generation.
    return None if source.place is None or source.place.generation == IMPORTED_GENERATION else source.place.generation


def is_own_past(source: Source) -> bool:
    """Return whether the source is known to be an earlier state of this cluster, so that its locks belong there."""
    return generation_of_source(source) is not None


def goes_back(facts: RecoveryReport, source: Source, present_revision: int) -> bool:
    """Return whether the source may be older than the present.

    If it is not, keys must not be kept: the "present" locks could be older than the source's own.
    """
    generation = generation_of_source(source)
    # Data of unknown origin cannot be compared, so it may be older. A live cluster goes on writing, so it is soon
    # ahead of any source.
    if generation is None or living_cluster(facts) is not None:
        return True
    assert facts.head is not None
    # If the seed stands in for the present, that present is from before the newest generation, and must not count as
    # newer for that generation's number. So only the revisions are compared.
    if seed_as_present(facts) is not None:
        return source.revision < present_revision
    return (generation, source.revision) < (facts.head.generation, present_revision)


def is_behind(facts: RecoveryReport, present_revision: int) -> bool:
    """Return whether the cluster to replace is known to have later writes than the present that was read."""
    generation = present_generation(facts)
    return generation is not None and present_revision < last_known_revision(facts, generation)


def doubts(facts: RecoveryReport, present_revision: int) -> Iterator[str]:
    """Warn if locks may have changed since the state that was read."""
    # The command can stop the writes only of a cluster whose quorum answers it. Any other may serve on unseen.
    may_go_on = living_cluster(facts) is None and liveness_of(facts).state in (Liveness.SERVES, Liveness.UNKNOWN)
    if may_go_on or is_behind(facts, present_revision):
        later = "the cluster may still take writes" if may_go_on else "the cluster has later writes"
        yield f"locks are known only up to revision {present_revision}, and {later}: newer holders are UNKNOWN"

    # Without a quorum and a log archive, the present is only as new as the newest snapshot.
    if facts.head is None or why_out_of_reach(facts) is None:
        return

    # Without a snapshot of the generation's own, the seed stands in. The seed is not stale if the generation has never
    # formed (`formed` is None), because no client could change a lock then.
    own = newest_snapshot(facts.head, facts.listed)
    seed = None if facts.observed.formed is None else seed_as_present(facts)
    newest = seed if own is None else own.name
    if newest is not None:
        age = duration(facts.observed.wall - newest.taken_at)
        yield f"without a log archive, THE LOCKS MAY BE STALE: the newest snapshot is {age} old. Check their holders"
