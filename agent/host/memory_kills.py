"""Tells whether etcd was killed for lack of memory, by the kernel's count of such kills. It needs no privilege."""

import re
import signal
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from agent.model.host.disk import EtcdStopped


class MemoryKills:
    """Watches the kernel's count of kills for lack of memory.

    The count is the whole instance's, so a rise counts only if etcd got SIGKILL at about that time.
    """

    def __init__(self, vmstat: Path = Path("/proc/vmstat")) -> None:
        self._vmstat = vmstat

        # The count at the last two times when etcd was seen running, oldest first. The older one is the baseline,
        # because a killed process may seem to run while it frees its memory. Empty: no exit is left to judge.
        self._counts: list[int | None] = []
        self._has_risen: bool | None = None  # whether the count rose at the last exit; None: unknown

    def note_running(self) -> None:
        self._counts = [*self._counts[-1:], self._count()]

    def explained(self, state: EtcdStopped) -> EtcdStopped:
        """Return the exit with `out_of_memory` set, by the supervisor's finding, etcd's message or the count."""
        # Only the first call after an exit compares the counts. Later ones repeat its result, so that the kill of
        # another process does not change it.
        if self._counts:
            before = self._counts[0]
            self._counts = []
            now = self._count()
            self._has_risen = None if before is None or now is None else now > before

        if state.out_of_memory or re.search("out of memory|cannot allocate memory", state.message):
            return replace(state, out_of_memory=True)
        if state.exit_code == -signal.SIGKILL:
            return replace(state, out_of_memory=self._has_risen)
        return state

    def _count(self) -> int | None:
        with suppress(OSError):
            if match := re.search(rb"\noom_kill (\d+)", self._vmstat.read_bytes()):
                return int(match[1])
        return None
