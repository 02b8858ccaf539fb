"""Lists and measures the contents of quarantine/. `agent.cli.quarantine` and `expiring_copies` delete from it."""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from agent.system import durable_files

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
    with durable_files.refusing(f"reading {folder}"):
        paths = sorted(folder.iterdir()) if os.path.lexists(folder) else []
        return tuple(Entry(path, sum(each.st_blocks for each in walk(path)) * BLOCK_BYTES) for path in paths)


def is_in_use(data_root: Path, path: Path) -> bool:
    """Return whether data/ is a link or bind mount into this path, or another filesystem is mounted in it."""
    with durable_files.refusing(f"reading {path}"):
        # Links are resolved by name, because the kernel follows none for a command of root (`agent.system.links`).
        resolved = (Path(os.path.realpath(data_root / each)) for each in ("data", "data/member"))
        live = [each.stat() for each in resolved if each.exists()]
        device = path.parent.stat().st_dev
        folders = [each for each in walk(path) if stat.S_ISDIR(each.st_mode)]
    return any(folder.st_dev != device or any(os.path.samestat(folder, one) for one in live) for folder in folders)


def walk(top: Path) -> Iterator[os.stat_result]:
    """Yield the status of a path and of everything below it. Links are not followed."""
    left = [top]
    while left:
        path = left.pop()
        with suppress(FileNotFoundError):  # deleted meanwhile
            yield path.lstat()
            if not path.is_symlink() and path.is_dir():
                left += path.iterdir()
