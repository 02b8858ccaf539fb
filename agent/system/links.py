"""Keeps a command that runs as root from following the symbolic links that etcd's user can make.

That user owns the data root. A compromised etcd could put a link there, and so make root's command read or overwrite
any file of the machine.

The process gets a mount namespace of its own, in which that user's folders are mounted with `nosymfollow`. The kernel
then refuses every link there, for each thread and child process, so no code has to check a path. Dropping the
privileges instead would keep the command from the operator's own files and credentials.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress
from pathlib import Path

from agent.system import linux
from agent.system.root_volume import MOUNTS, parse_mount


def follow_none_in(root: Path, trusted: Path) -> None:
    """Make this process follow no link below the folder `root`. Call it before any thread starts. May raise OSError.

    `trusted` is the one link there that must keep working, such as that to the current certificates. If it leads to a
    folder of the same owner, that folder is mounted in the link's place.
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
        # Links can be forbidden only on a mount point. If that fails, make the folder one by mounting it on itself. Do
        # not do so always: a second mount on a volume's mount point would keep that volume from being unmounted.
        try:
            linux.forbid_links(root)
        except OSError:
            linux.bind(root, root)
        for folder in (root, *_volumes_of(owner)):
            linux.forbid_links(folder)

        if target is not None:
            with suppress(OSError):  # the link is then refused like any other
                _mount_in_place_of_link(target, trusted)
    finally:
        if target is not None:
            os.close(target)

    with suppress(OSError):
        os.chdir(Path.cwd())  # enter it again: the working directory may lie below what a new mount covers


def _owner_of(folder: Path) -> int | None:
    try:
        return folder.stat().st_uid
    except OSError:
        return None


def _volumes_of(owner: int) -> list[Path]:
    """Return where disks of this user are mounted, such as the volume of a lost instance."""
    mounts = map(parse_mount, MOUNTS.read_text(errors="replace").splitlines())
    return [mount.point for mount in mounts if mount.source.startswith("/dev/") and _owner_of(mount.point) == owner]


def _open_if_owned(link: Path, owner: int) -> int | None:
    """Return a descriptor of the folder that the link leads to, or None unless this user owns that folder."""
    try:
        descriptor = os.open(link, os.O_PATH | os.O_DIRECTORY)
    except OSError:
        return None
    if os.fstat(descriptor).st_uid == owner:
        return descriptor
    os.close(descriptor)
    return None


def _mount_in_place_of_link(folder: int, at: Path) -> None:
    """Mount an open folder in the place of the link `at`, for this process only."""
    # A link cannot be mounted over. So cover its parent with an empty filesystem in memory, and mount the parent's
    # other files and folders there again. Its other links disappear, and a new file there would not reach the disk.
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
