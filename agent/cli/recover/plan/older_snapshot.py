"""Finds the older snapshot that an operator can choose instead of an archived one, and names what that loses."""

from __future__ import annotations

from collections.abc import Iterable

from agent.decide.recovery.source import history_order, is_in_history
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.rollback import not_undone
from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.units import duration


def newest_readable(record: GenerationRecord, listed: Iterable[ListedSnapshot]) -> ListedSnapshot | None:
    """Return the newest snapshot that this generation can be restored from without waiting for S3."""
    readable = (each for each in not_undone(listed) if not each.archived and is_in_history(each.name, record))
    return max(readable, key=history_order, default=None)


def lost_by(older: SnapshotName, newest: SnapshotName) -> str:
    """Describe the writes that a recovery from the older snapshot loses."""
    between = duration(newest.taken_at - older.taken_at)
    revisions = newest.revision - older.revision
    if newest.generation == older.generation and revisions == 0:
        return f"no key was written between {older} and {newest}"
    count = f", {revisions} revisions" if newest.generation == older.generation and revisions > 0 else ""
    return f"what was written in the {between} between {older} and {newest} is lost{count}"
