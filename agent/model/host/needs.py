"""The disk space and memory that a recovery or a restore test needs, compared with what an instance has.

Both work on copies of the database, so an instance that is large enough to serve may be too small for them. `status`
and `doctor` warn of that in advance (`needs_of`), and a restore test checks it first (`lack_for_restore_test`).
"""

from dataclasses import dataclass

from agent.model.etcd.installation import Installation
from agent.model.units import size

HEADROOM_BYTES = 256 << 20
"""The extra space that etcd needs to run on a copy: two preallocated log segments, and database growth."""

BASE_MEMORY_BYTES = 512 << 20
"""The memory for the system and the agent.

Each etcd comes on top, and is estimated at its database's size. Its real need is about 300 B for each key, plus the
database pages in use.
"""


@dataclass(frozen=True, slots=True)
class Room:
    """What a machine has for work on a database. None: unknown."""

    free_bytes: int | None  # on the disk; the space of tasks' temporary files counts as free
    memory_bytes: int | None
    available_memory_bytes: int | None = None  # at this moment


@dataclass(frozen=True, slots=True)
class Need:
    """What some work needs of an instance's disk or memory."""

    work: str  # in words, such as "a recovery"
    is_disk: bool  # False: it is about memory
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
    """Return what the instance needs of its disk and of its memory, in that order. None: what it has is unknown.

    `has` is what the instance's agent says about it. With `at_quota`, the needs are those of a database that has grown
    to the quota. `tests` says that the instance runs restore tests. A need is returned whether or not it is met.
    """
    # The temporary files of running tasks (`scratch_bytes`) will be deleted, so their space counts as free.
    grown_bytes = max(database_bytes, has.quota_bytes) if at_quota else database_bytes
    room = Room(None if has.free_bytes is None else has.free_bytes + has.scratch_bytes, has.memory_bytes)
    return _needs(room, grown_bytes, grown_bytes - database_bytes, tests=tests)


def lack_for_restore_test(room: Room, database_bytes: int, *, beside_member: bool) -> Need | None:
    """Return the first need of a restore test that is not met now, or None.

    Three things are checked, in this order:

    - The disk space and memory of a recovery, which a test needs too. So the result may name a recovery.
    - With `beside_member`, which says that this instance's member runs during the test: the memory for two etcds.
    - The memory that no other process has taken now, for the temporary etcd.
    """
    needs = list(_needs(room, database_bytes, 0, tests=beside_member))
    if room.available_memory_bytes is not None:
        available = room.available_memory_bytes
        needs.append(
            Need(
                "its temporary etcd", is_disk=False, needed_bytes=database_bytes, has_bytes=available, is_momentary=True
            )
        )
    return next((need for need in needs if need is not None and not need.is_met), None)


def _needs(room: Room, database_bytes: int, growth_bytes: int, *, tests: bool) -> tuple[Need | None, Need | None]:
    """Return the needs of disk space and of memory, each None if `room` does not say what the instance has.

    `growth_bytes` is how much the member's own database must still grow to reach `database_bytes`. That growth uses up
    space that is free now.
    """
    disk = memory = None

    # A recovery and a restore test each keep two databases and some of the log archive on disk.
    if room.free_bytes is not None:
        disk_bytes = growth_bytes + 2 * database_bytes + 2 * HEADROOM_BYTES
        disk = Need("a recovery", is_disk=True, needed_bytes=disk_bytes, has_bytes=room.free_bytes)

    # A recovery runs one etcd, and a restore test runs a second one while the member serves.
    # If even a recovery lacks memory, that is the need to report.
    if room.memory_bytes is not None:
        for_one_etcd = BASE_MEMORY_BYTES + database_bytes
        memory = Need("a recovery", is_disk=False, needed_bytes=for_one_etcd, has_bytes=room.memory_bytes)
        if tests and memory.is_met:
            for_two_etcds = BASE_MEMORY_BYTES + 2 * database_bytes
            memory = Need("a restore test", is_disk=False, needed_bytes=for_two_etcds, has_bytes=room.memory_bytes)

    return disk, memory
