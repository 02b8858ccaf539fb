"""The disk space and memory that the agent's work on a database needs."""

from __future__ import annotations

from dataclasses import dataclass

from agent.model.etcd.installation import Installation
from agent.model.units import size

HEADROOM_BYTES = 256 << 20
"""The extra space that etcd needs to run on a copy: two preallocated log segments, and database growth."""

BASE_MEMORY_BYTES = 512 << 20
"""For the system and the agent. Each etcd adds up to its database's size: 300 B for each key, and the pages in use."""


@dataclass(frozen=True, slots=True)
class Room:
    """What a machine has for work on a database. None: unknown."""

    free_bytes: int | None  # with the space that tasks give back
    memory_bytes: int | None
    available_memory_bytes: int | None = None  # at this moment


@dataclass(frozen=True, slots=True)
class Need:
    """What some work needs of an instance's disk or memory."""

    work: str
    is_disk: bool
    needed_bytes: int
    has_bytes: int
    is_momentary: bool = False  # `has_bytes` is the part that is available now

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
        has = f"{size(self.has_bytes)}{' available' if self.is_momentary else ''}"
        return f"{self.work} needs {what}, and {instance} has {has}"


def needs_of(has: Installation, database_bytes: int, *, at_quota: bool, tests: bool) -> tuple[Need | None, Need | None]:
    """Return the need of disk space and that of memory, each None if it is unknown what the instance has.

    At the quota, the member's own growth takes free space too.
    """
    grown = max(database_bytes, has.quota_bytes) if at_quota else database_bytes
    room = Room(None if has.free_bytes is None else has.free_bytes + has.scratch_bytes, has.memory_bytes)
    return _needs(room, grown, grown - database_bytes, tests=tests)


def lack_for_restore_test(room: Room, database_bytes: int, *, beside_member: bool) -> Need | None:
    """Return what a restore test lacks now: what `needs_of` names, or memory that other processes have taken."""
    needs = list(_needs(room, database_bytes, 0, tests=beside_member))
    if room.available_memory_bytes is not None:
        needs.append(Need("its temporary etcd", False, database_bytes, room.available_memory_bytes, is_momentary=True))
    return next((each for each in needs if each is not None and not each.is_met), None)


def _needs(room: Room, database_bytes: int, growth_bytes: int, *, tests: bool) -> tuple[Need | None, Need | None]:
    """Both kinds of work keep two databases and some archived log. A restore test runs an etcd beside the member."""
    disk = memory = None
    if room.free_bytes is not None:
        disk = Need("a recovery", True, growth_bytes + 2 * database_bytes + 2 * HEADROOM_BYTES, room.free_bytes)
    if room.memory_bytes is not None:
        memory = Need("a recovery", False, BASE_MEMORY_BYTES + database_bytes, room.memory_bytes)
        if tests and memory.is_met:
            memory = Need("a restore test", False, BASE_MEMORY_BYTES + 2 * database_bytes, room.memory_bytes)
    return disk, memory
