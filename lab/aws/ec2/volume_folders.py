"""The data of kept volumes and of EBS snapshots: one folder each, which outlives every machine.

Mounting renames a volume's folder to the machine's data root, and unmounting renames it back. The agent so sees a real
directory, and the lab needs no root. The caller holds the cloud's lock.
"""

import logging
import shutil
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path

log = logging.getLogger(__name__)


class VolumeFolders:
    """The folders of one lab, by volume or snapshot ID."""

    def __init__(self, root: Path, paused: Callable[[str], AbstractContextManager[object]]) -> None:
        """`paused` suspends the processes of an instance for the length of a block."""
        self._root = root
        self._paused = paused
        self._mounts: dict[str, tuple[str, Path]] = {}
        self.mounted_twice: list[str] = []
        """One sentence for each time that an instance tried to mount a volume that another had mounted."""

    def mounted_by(self, volume: str) -> str | None:
        """Return the instance that has the volume mounted, or None."""
        return self._mounts[volume][0] if volume in self._mounts else None

    def mount(self, volume: str, instance: str, at: Path) -> bool:
        """Make the volume's data appear at an empty directory. Return False, and record it, if it is mounted."""
        if other := self.mounted_by(volume):
            self.mounted_twice.append(f"{volume} is mounted twice: by {other} and by {instance}")
            log.error("%s", self.mounted_twice[-1])
            return False
        (self._root / volume).mkdir(parents=True, exist_ok=True)
        (self._root / volume).rename(at)
        self._mounts[volume] = (instance, at)
        return True

    def unmount(self, volume: str) -> None:
        """Take the data away, and leave an empty directory. No process may use it."""
        _, at = self._mounts.pop(volume)
        at.rename(self._root / volume)
        at.mkdir()

    def copy(self, source: str, target: str) -> None:
        """Copy the data of a volume or snapshot as it is at one moment, if it has any."""
        if source in self._mounts:
            instance, at = self._mounts[source]
            with self._paused(instance):
                shutil.copytree(at, self._root / target, symlinks=True)
        elif (self._root / source).exists():
            shutil.copytree(self._root / source, self._root / target, symlinks=True)

    def erase(self, volume: str) -> None:
        """Delete the data of a volume that is not mounted."""
        shutil.rmtree(self._root / volume, ignore_errors=True)
