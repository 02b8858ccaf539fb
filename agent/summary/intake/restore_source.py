"""Works out what a recovery from the bucket alone would restore. It asks the rules that choose a recovery's source."""

from __future__ import annotations

from collections.abc import Collection
from datetime import timedelta

from agent.decide.recovery.source_choice import Restore, choose
from agent.model.bucket.catalogue import Reach, best_snapshot, source_snapshot_of
from agent.model.bucket.generation import ADOPTED, REWRITTEN, GenerationRecord
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.known import Unknown
from agent.model.observation import Observation
from agent.summary.views import Restorable


def restorable_in(observed: Observation, head: GenerationRecord | None) -> Restorable | None:
    """Return what this round has read of the generation's own backups, or None if it has not read all of that.

    A time counts only as far as S3's clock agrees: the instance that named it may be ahead.
    """
    archive = observed.log_archive
    if head is None or isinstance(archive, Unknown) or isinstance(observed.snapshots, Unknown):
        return None

    choice = choose(observed, head)
    if not isinstance(choice.source, Restore) or choice.source.snapshot.name.generation != head.generation:
        return None

    newest = choice.source.snapshot
    age = max((snapshot.age_seconds for snapshot in observed.snapshots if snapshot.name == newest.name), default=0.0)
    named = newest.name.taken_at if newest.replayed is None else newest.replayed.at
    until = None if newest.rescued else min(named, observed.wall - timedelta(seconds=age))  # a rescued log may be old
    end = choice.replay.expected if isinstance(choice.replay, Reach) else None
    if archive is None or end is None:
        return Restorable(observed.wall, head.generation, until)

    stored_at = observed.wall - timedelta(seconds=archive.newest.age_seconds)
    return Restorable(observed.wall, head.generation, until, min(end.at, stored_at), end.number)


def lacks_start(head: GenerationRecord, listed: Collection[ListedSnapshot]) -> bool:
    """Return whether the generation had data when its record was written, and no snapshot is known to have that."""
    best = best_snapshot(head, listed)
    if best is not None and best.generation == head.generation:
        return False
    return head.cause.kind in (ADOPTED, REWRITTEN) or (head.seed is not None and best != source_snapshot_of(head))
