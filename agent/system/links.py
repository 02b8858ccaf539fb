"""Keeps a command that runs as root from following the symbolic links that etcd's user can make.

etcd's user owns the data root, the folder of etcd's data. A compromised etcd could put a link there, and so make root's
command read or overwrite any file of the machine.

The process gets a mount namespace of its own, in which that user's folders are mounted with `nosymfollow`. The kernel
then refuses every link there, for each thread and child process, so no code has to check a path. Dropping the
privileges instead would keep the command from the operator's own files and credentials.
"""

import os
import sys
from contextlib import suppress
from pathlib import Path

from agent.system import linux
from agent.system.root_volume import MOUNTS, parse_mount


def follow_none_in(root: Path, trusted: Path) -> None:
    """Make this process follow no link below the folder `root`. Call it before any thread starts. May raise OSError.

    Links are also forbidden on every other disk whose mount point belongs to the owner of `root`.

    `trusted` is the one link below `root` that must keep working: the link to the current certificates. The folder that
    it leads to is mounted in its place, but only if the owner of `root` owns that folder too. So the link cannot be
    used to reach another user's folder.
    """
    # Only the superuser needs this, and only for another user's folder.
    if sys.platform != "linux" or os.geteuid() != 0:
        return
    owner = _owner_of(root)
    if owner is None or owner == 0:
        return

    linux.own_mount_namespace()
    target = _open_if_owned(trusted, owner)  # opened while the link can still be followed
    try:
        # Links can be forbidden only on a mount point, so the first call also tests whether `root` is one. If it fails,
        # make `root` a mount point by mounting it on itself. Do not do so always: a second mount on a volume's mount
        # point would keep that volume from being unmounted.
        try:
            linux.forbid_links(root)
        except OSError:
            linux.bind(root, root)
        for folder in (root, *_volumes_of(owner)):
            linux.forbid_links(folder)

        if target is not None:
            with suppress(OSError):  # if this fails, the trusted link does not work either, which is the safe side
                _mount_in_place_of_link(target, trusted)
    finally:
        if target is not None:
            os.close(target)

    # The working directory may lie below a new mount, and would still refer to the old mount, which allows links.
    # Entering it again moves it to the new mount.
    with suppress(OSError):
        os.chdir(Path.cwd())


def _owner_of(folder: Path) -> int | None:
    try:
        return folder.stat().st_uid
    except OSError:
        return None


def _volumes_of(owner: int) -> list[Path]:
    """Return the mount points of disks that belong to this user, such as the mounted volume of a lost instance."""
    mounts = map(parse_mount, MOUNTS.read_text(errors="replace").splitlines())
    return [mount.point for mount in mounts if mount.source.startswith("/dev/") and _owner_of(mount.point) == owner]


def _open_if_owned(link: Path, owner: int) -> int | None:
    """Return a descriptor of the folder that the link leads to, or None if there is none or `owner` does not own it."""
    try:
        descriptor = os.open(link, os.O_PATH | os.O_DIRECTORY)
    except OSError:
        return None
    if os.fstat(descriptor).st_uid == owner:
        return descriptor
    os.close(descriptor)
    return None


def _mount_in_place_of_link(folder: int, at: Path) -> None:
    """Mount the folder with the descriptor `folder` in the place of the link `at`, for this process only."""
    # A link cannot be mounted over. So cover its parent with an empty filesystem in memory, and mount the parent's
    # other files and folders there again. The covered originals are reached through the open descriptor, in /proc.
    # Afterwards the parent's other links are gone, and a new file directly in the parent would not reach the disk.
    parent = os.open(at.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        others = [entry for entry in os.scandir(parent) if not entry.is_symlink() and entry.name != at.name]
        linux.cover(at.parent)
        for entry in others:
            place = at.with_name(entry.name)
            (place.mkdir if entry.is_dir() else place.touch)()  # a mount point must be of the same kind as its source
            linux.bind(Path(f"/proc/self/fd/{parent}/{entry.name}"), place)
    finally:
        os.close(parent)

    at.mkdir()
    linux.bind(Path(f"/proc/self/fd/{folder}"), at)
    linux.forbid_links(at)
