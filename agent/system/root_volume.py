"""Whether a folder lies on the volume that the machine boots from, and is lost when that volume is replaced.

Told by the mounts and by the disks behind them: another partition of the same disk is on the same volume.
"""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

MOUNTS = Path("/proc/self/mountinfo")
SYS = Path("/sys")
STACKED = frozenset({"overlay", "aufs", "zfs"})
"""Filesystems that keep what is written in another one, or on disks, which they do not name."""


@dataclass(frozen=True, slots=True)
class Mount:
    """One line of mountinfo (proc(5))."""

    point: Path
    device: str  # `259:1`; the major number is 0 where the filesystem has no block device of its own
    kind: str
    source: str


def is_on_root_volume(folder: Path, mounts: Path = MOUNTS, sys: Path = SYS) -> bool | None:
    """None: it cannot be told."""
    try:
        found = [_parsed(line) for line in mounts.read_text().splitlines()]
        root, here = _mount_of(Path("/"), found), _mount_of(folder.resolve(), found)
        if root.device == here.device:
            return True
        roots, ours = _disks(root, sys), _disks(here, sys)
    except (OSError, ValueError, IndexError):
        return None
    if not roots or (not ours and here.kind in STACKED):
        return None
    return bool(roots & ours)


def _parsed(line: str) -> Mount:
    fields, _, rest = line.partition(" - ")
    _, _, device, _, point, *_ = fields.split(" ")
    kind, source, *_ = rest.split(" ")
    return Mount(Path(point.encode().decode("unicode_escape")), device, kind, source)


def _mount_of(folder: Path, mounts: list[Mount]) -> Mount:
    """Of several at the same place the last one is seen."""
    above = [each for each in mounts if folder.is_relative_to(each.point)]
    return max(reversed(above), key=lambda each: len(each.point.parts))


def _disks(mount: Mount, sys: Path) -> frozenset[str]:
    """The names of the whole disks below; none for a network or memory filesystem."""
    if not mount.device.startswith("0:"):
        return _whole(sys / "dev" / "block" / mount.device)
    named = mount.source.startswith("/dev/")  # btrfs
    return _whole(sys / "class" / "block" / Path(mount.source).name) if named else frozenset()


def _whole(entry: Path) -> frozenset[str]:
    """A partition's disk, and every disk that a logical volume lies on."""
    device = entry.resolve(strict=True)
    if (device / "loop").exists():
        raise ValueError(f"{device.name} is a file, and may lie on any disk")
    slaves = list((device / "slaves").iterdir()) if (device / "slaves").is_dir() else []
    if slaves:
        return frozenset[str]().union(*map(_whole, slaves))
    return frozenset({device.parent.name if (device / "partition").exists() else device.name})
