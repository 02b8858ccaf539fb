"""Determines whether a directory is on the root volume, and so is lost when that volume is replaced.

It compares the disks behind the mounts, so another partition of the root disk counts as the root volume. The mount
table gives the device of the directory and that of `/`, and sysfs gives the whole disks behind each device.
"""

import os
import re
from dataclasses import dataclass
from pathlib import Path

MOUNTS = Path("/proc/self/mountinfo")
SYS = Path("/sys")
OCTAL_ESCAPE = re.compile(r"\\([0-7]{3})")
STACKED = frozenset({"overlay", "aufs", "zfs"})
"""Filesystems that store their data in another filesystem or on disks that mountinfo does not name."""


@dataclass(frozen=True, slots=True)
class Mount:
    """One line of mountinfo (proc(5))."""

    point: Path
    device: str  # `259:1`; the major number is 0 where the filesystem has no block device of its own
    kind: str  # the filesystem's type, such as `xfs`
    source: str  # such as `/dev/nvme1n1`


def is_on_root_volume(folder: Path, mounts: Path = MOUNTS, sys: Path = SYS) -> bool | None:
    """Return whether the directory is on the root volume, or None if that is unknown.

    A directory on a logical volume counts if any of its disks is a root disk. `mounts` and `sys` are the paths of the
    mount table and of sysfs.
    """
    try:
        mounted = [parse_mount(line) for line in mounts.read_text().splitlines()]
        root = mount_of(Path("/"), mounted)
        # `Path.resolve` would raise RuntimeError for a link that root may not follow (`agent.system.links`).
        folder_mount = mount_of(Path(os.path.realpath(folder)), mounted)
        if root.device == folder_mount.device:
            return True
        root_disks = _disks(root, sys)
        folder_disks = _disks(folder_mount, sys)
    except OSError, ValueError, IndexError:
        return None

    # If `/` has no known disk, there is nothing to compare with. A folder without a disk, as in memory or on the
    # network, is not on the root volume. But a stacked filesystem only hides its disks, which may be any.
    if not root_disks or (not folder_disks and folder_mount.kind in STACKED):
        return None
    return bool(root_disks & folder_disks)


def parse_mount(line: str) -> Mount:
    """Parse one line of mountinfo. It writes a space in a mount point as the octal escape `\\040`."""
    fields, _, rest = line.partition(" - ")
    _, _, device, _, point, *_ = fields.split(" ")
    kind, source, *_ = rest.split(" ")
    unescaped = OCTAL_ESCAPE.sub(lambda escape: chr(int(escape[1], 8)), point)
    return Mount(Path(unescaped), device, kind, source)


def mount_of(folder: Path, mounts: list[Mount]) -> Mount:
    """Return the mount that contains the directory. Of several at the same mount point, the last one is visible."""
    above = [mount for mount in mounts if folder.is_relative_to(mount.point)]
    return max(reversed(above), key=lambda mount: len(mount.point.parts))  # of equals, `max` returns the first


def _disks(mount: Mount, sys: Path) -> frozenset[str]:
    """Return the names of the whole disks behind a mount. Empty for a network or memory filesystem."""
    if not mount.device.startswith("0:"):
        return _whole_disks(sys / "dev" / "block" / mount.device)

    # Btrfs has the major number 0 although it is on a disk. Its source names that disk.
    named = mount.source.startswith("/dev/")
    return _whole_disks(sys / "class" / "block" / Path(mount.source).name) if named else frozenset()


def _whole_disks(entry: Path) -> frozenset[str]:
    """Return the whole disks behind a block device: a partition's disk, or all disks of a logical volume.

    `entry` is the device's link in sysfs. Raise ValueError for a loop device, which makes the answer unknown.
    """
    device = entry.resolve(strict=True)
    if (device / "loop").exists():
        raise ValueError(f"{device.name} is a file, and may lie on any disk")

    # sysfs calls the devices below a logical volume or a RAID its "slaves".
    slaves = list((device / "slaves").iterdir()) if (device / "slaves").is_dir() else []
    if slaves:
        return frozenset[str]().union(*map(_whole_disks, slaves))
    return frozenset({device.parent.name if (device / "partition").exists() else device.name})
