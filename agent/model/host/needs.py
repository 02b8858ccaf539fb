"""The disk space and memory that the agent's work on a database needs."""

from __future__ import annotations

HEADROOM_BYTES = 256 << 20
"""The extra space that etcd needs to run on a copy: two preallocated log segments, and database growth."""


def restore_test_space(database_bytes: int, *, replays: bool) -> int:
    """Return the free bytes that a restore test needs: for the download, its restored copy, and any archived log."""
    return 2 * database_bytes + (2 if replays else 1) * HEADROOM_BYTES
