"""The disk space and memory that the agent's work on a database needs."""

from __future__ import annotations

from dataclasses import dataclass

from agent.model.etcd.installation import Installation
from agent.model.units import size

HEADROOM_BYTES = 256 << 20
"""The extra space that etcd needs to run on a copy: two preallocated log segments, and database growth."""

BASE_MEMORY_BYTES = 512 << 20
"""For the system and the agent. Each etcd adds up to its database's size: 300 B for each key, and the pages in use."""


def restore_space(database_bytes: int, *, replays: bool) -> int:
    """Return the free bytes for a recovery or a restore test: the download, its restored copy, and any archived log."""
    return 2 * database_bytes + (2 if replays else 1) * HEADROOM_BYTES


@dataclass(frozen=True, slots=True)
class Need:
    """What some work needs of an instance's disk or memory."""

    work: str
    is_disk: bool
    needed_bytes: int
    has_bytes: int

    @property
    def is_met(self) -> bool:
        return self.needed_bytes <= self.has_bytes

    @property
    def remedy(self) -> str:
        if self.is_disk:
            return (
                "enlarge the volume of etcd.data_root, or delete old data that `etcd-asg-agent quarantine list` shows"
            )
        return "use an instance type with more memory"

    def describe(self, instance: str) -> str:
        needed = size(self.needed_bytes)
        what = f"{needed} of free disk space" if self.is_disk else f"about {needed} of memory"
        return f"{self.work} needs {what}, and {instance} has {size(self.has_bytes)}"


def needs_of(has: Installation, database_bytes: int, *, at_quota: bool, tests: bool) -> tuple[Need | None, Need | None]:
    """Return the need of disk space and that of memory, each None if it is unknown what the instance has.

    At the quota, the member's own growth takes free space too. A restore test runs a second etcd beside the member.
    """
    grown = max(database_bytes, has.quota_bytes) if at_quota else database_bytes
    disk = memory = None
    if has.free_bytes is not None:
        needed = grown - database_bytes + restore_space(grown, replays=True)
        disk = Need("a recovery", True, needed, has.free_bytes + has.scratch_bytes)
    if has.memory_bytes is not None:
        memory = Need("a recovery", False, BASE_MEMORY_BYTES + grown, has.memory_bytes)
        if tests and memory.is_met:
            memory = Need("a restore test", False, BASE_MEMORY_BYTES + 2 * grown, has.memory_bytes)
    return disk, memory
