"""Finds the older snapshot that an operator can choose instead of an archived one, and names what that loses."""

from __future__ import annotations

from agent.model.bucket.snapshot import SnapshotName
from agent.model.units import duration


def lost_by(older: SnapshotName, newest: SnapshotName) -> str:
    """Describe the writes that a recovery from the older snapshot loses."""
    between = duration(newest.taken_at - older.taken_at)
    revisions = newest.revision - older.revision
    if newest.generation == older.generation and revisions == 0:
        return f"no key was written between {older} and {newest}"
    count = f", {revisions} revisions" if newest.generation == older.generation and revisions > 0 else ""
    return f"what was written in the {between} between {older} and {newest} is lost{count}"
