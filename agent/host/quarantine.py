"""Lists and measures the contents of quarantine/. Only an operator deletes them, with `agent.cli.quarantine`."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from agent.system import durable

NAME = "quarantine"
BLOCK_BYTES = 512


@dataclass(frozen=True, slots=True)
class Entry:
    """A directory or file directly below quarantine/."""

    path: Path
    size_bytes: int  # allocated on the disk, as `du` counts


def entries(data_root: Path) -> tuple[Entry, ...]:
    """Return the entries by name, which puts the agent's oldest first. Raise Refused if a part cannot be read."""
    folder = data_root / NAME
    with durable.refusing(f"reading {folder}"):
        paths = sorted(folder.iterdir()) if folder.exists() else []
        return tuple(Entry(path, sum(each.st_blocks for each in walk(path)) * BLOCK_BYTES) for path in paths)


def walk(top: Path) -> Iterator[os.stat_result]:
    """Yield the status of a path and of everything below it. Links are not followed."""
    left = [top]
    while left:
        path = left.pop()
        with suppress(FileNotFoundError):  # deleted meanwhile
            yield path.lstat()
            if not path.is_symlink() and path.is_dir():
                left += path.iterdir()
