"""Reads an agent's usage from /proc and its new lines from its log."""

import os
from collections.abc import Iterable
from dataclasses import astuple
from pathlib import Path

from tools.bench.processes import rss_mb
from tools.chaos.bad_day.judge import Usage


def usage(pid: int, disk: Path) -> Usage:
    """What a process holds now. Raises OSError if it has ended."""
    files = 0
    for folder, folders, names in os.walk(disk):
        if Path(folder) == disk and "data" in folders:
            folders.remove("data")
        files += len(folders) + len(names)
    open_files, threads = (len(list(Path(f"/proc/{pid}/{each}").iterdir())) for each in ("fd", "task"))
    return Usage(round(rss_mb(pid), 1), open_files, threads, files)


def lowest(samples: Iterable[Usage]) -> Usage:
    """The lowest value of each resource: a round that is under way holds more for a moment."""
    return Usage(*map(min, zip(*map(astuple, samples), strict=True)))


class Logs:
    """Hands out each complete line of a log once."""

    def __init__(self) -> None:
        self._read: dict[Path, int] = {}

    def new_lines(self, log: Path) -> list[str]:
        """The lines since the last call for this log."""
        lines = log.read_text(errors="replace").split("\n")[:-1]
        before, self._read[log] = self._read.get(log, 0), len(lines)
        return lines[before:]
