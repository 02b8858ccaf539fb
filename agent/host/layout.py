"""Finds what in the data root would certainly stop a rejoin or a restore, before either is needed.

`agent.host.disk` moves data only by renames: data/ and identity.json into quarantine/, and a restored directory from
scratch/ to data/. Linux renames nothing from one mount to another, and no mount point. A member serves well in spite of
that, so the fault would show only after `recover` has stopped the cluster.

A fault raises an alert and makes `recover` refuse, so only a certain one is returned. What cannot be read is no fault.
These layouts do work, although the member's next data is on the data root's own disk:

- data/ is a symbolic link to another disk. A quarantine moves the link, and a restore replaces it.
- A disk is mounted further down, such as on data/member/wal. The mount moves with data/.

Each round calls this module, so it only reads metadata. `doctor` calls `misplaced` too.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from agent.host import quarantine
from agent.host.scratch import SCRATCH
from agent.system import linux

ONE_MOUNT = "mount one filesystem at the data root, and nothing below it"


@dataclass(frozen=True, slots=True)
class LayoutFault:
    """Why one of the renames would fail."""

    found: str
    fix: str
    stops_quarantine: bool = True
    """The old data cannot be moved aside, which every new start needs. False: only a restore fails."""

    def __str__(self) -> str:
        return f"{self.found}: {self.fix}"


def faults(root: Path) -> list[LayoutFault]:
    """Return all faults that this process would meet. Only the agent's own user gets a meaningful answer."""
    return [*misplaced(root), *_unwritable(root)]


def misplaced(root: Path) -> Iterator[LayoutFault]:
    """Yield each entry that is not on the data root's mount, or is not the directory that it must be."""
    # Compare mounts, and not devices. A bind mount has the same device and stops a rename. A subvolume of Btrfs at
    # data/ has another device, and can be renamed.
    own_mount = linux.mount_id(root)
    if own_mount is None:
        return

    # These two are renamed themselves, so a link is not followed.
    for moved in (root / "data", root / "identity.json"):
        if linux.mount_id(moved, follow_link=False) not in (own_mount, None):
            yield LayoutFault(f"{moved} is a mount point, and cannot be moved to the quarantine", ONE_MOUNT)

    # The renames lead into or out of these two, so a link is followed. The agent creates them if they are missing.
    for folder in (root / quarantine.NAME, root / SCRATCH):
        stops_quarantine = folder.name == quarantine.NAME
        if _is_no_directory(folder):
            yield LayoutFault(f"{folder} is not a directory", "remove it", stops_quarantine)
        elif linux.mount_id(folder) not in (own_mount, None):
            yield LayoutFault(f"{folder} is on another mount than {root}", ONE_MOUNT, stops_quarantine)


def _is_no_directory(path: Path) -> bool:
    """Return whether the name is taken by a file, or by a link that leads nowhere."""
    try:
        os.close(os.open(path, os.O_RDONLY | os.O_DIRECTORY))
    except FileNotFoundError, NotADirectoryError:
        return os.path.lexists(path)
    except OSError:
        return False
    return False


def _unwritable(root: Path) -> Iterator[LayoutFault]:
    """Yield each directory that a rename changes, and that this user may not change."""
    with suppress(OSError):
        if os.statvfs(root).f_flag & os.ST_RDONLY:
            yield LayoutFault(f"{root} is read-only", "check the kernel log, and replace the instance")
            return

    # A directory that moves gets a new entry `..`, so data/ itself must be writable too. A link to it need not be.
    folders = [root, root / quarantine.NAME, root / SCRATCH]
    if not os.path.islink(root / "data"):  # noqa: PTH114 - unlike `Path.is_symlink`, it raises no PermissionError
        folders.append(root / "data")

    for folder in folders:
        if os.path.isdir(folder) and not os.access(folder, os.W_OK | os.X_OK):  # noqa: PTH112 - as above
            fix = "give it to the agent's user with `chown`, and let that user write to it"
            yield LayoutFault(f"the agent may not write to {folder}", fix, stops_quarantine=folder != root / SCRATCH)
