"""Lists and measures the contents of quarantine/. `agent.cli.quarantine` and `expiring_copies` delete from it."""

import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from agent.system import durable_files

NAME = "quarantine"
BLOCK_BYTES = 512  # the unit of `st_blocks`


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
        return tuple(Entry(path, sum(status.st_blocks for status in walk(path)) * BLOCK_BYTES) for path in paths)


def is_in_use(data_root: Path, path: Path) -> bool:
    """Return whether this entry must not be deleted: it holds the live data, or has a filesystem mounted in it.

    It holds the live data if data/ is a link or a bind mount that leads into it.
    """
    with durable_files.refusing(f"reading {path}"):
        # A command that runs as root cannot open a path through a link here (`agent.system.links`). `realpath` only
        # reads the links, so it still works.
        resolved = (Path(os.path.realpath(data_root / name)) for name in ("data", "data/member"))
        live = [target.stat() for target in resolved if target.exists()]
        device = path.parent.stat().st_dev
        folders = [status for status in walk(path) if stat.S_ISDIR(status.st_mode)]

    return any(folder.st_dev != device or any(os.path.samestat(folder, used) for used in live) for folder in folders)


def walk(top: Path) -> Iterator[os.stat_result]:
    """Yield the status of a path and of everything below it. Links are not followed."""
    unvisited = [top]
    while unvisited:
        path = unvisited.pop()
        with suppress(FileNotFoundError):  # deleted meanwhile
            yield path.lstat()
            if not path.is_symlink() and path.is_dir():
                unvisited += path.iterdir()
