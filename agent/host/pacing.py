"""Slows the writing of a large file, so that etcd's raft log on the same volume does not wait behind it.

I/O priorities have no effect with the scheduler that Linux uses for EBS. A pause alone is not enough either: the kernel
would collect the pages, and write them all at once.
"""

import os
from datetime import timedelta
from pathlib import Path

from agent.interfaces import Clock

BYTES_PER_SECOND = 32_000_000
"""A quarter of a gp3 volume's baseline."""
STEP_BYTES = 2 << 20
"""The file is synced, and its writer paused, each time it has grown by this much."""


class Pace:
    """The pace of one growing file. Its writer calls `wait` often, and writes nothing meanwhile."""

    def __init__(self, path: Path, clock: Clock) -> None:
        self._path = path
        self._clock = clock
        self._synced_bytes = 0
        self._since = clock.now()  # the end of the last pause

    def wait(self) -> None:
        """Sync what the file has gained, and sleep for the rest of the time that it may take. May raise OSError."""
        gained = self._path.stat().st_size - self._synced_bytes
        if gained < STEP_BYTES:
            return

        with self._path.open("rb") as file:
            os.fdatasync(file)
        # If the writing was slow enough, the duration is negative, and `sleep` returns at once.
        self._clock.sleep(self._since + timedelta(seconds=gained / BYTES_PER_SECOND) - self._clock.now())
        self._synced_bytes, self._since = self._synced_bytes + gained, self._clock.now()
