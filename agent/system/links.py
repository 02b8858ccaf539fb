"""Keeps a command of root from following the links that the data root's user can make.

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
    """Do nothing unless this is root, and the folder is another user's. Call it before any thread. Raise OSError.

    `trusted` is a link below `root`. If it leads to a folder of that user, that folder appears in its place.
    """
    if sys.platform != "linux" or os.geteuid() != 0 or not (owner := _owner_of(root)):
        return

    linux.own_mount_namespace()
    target = _open_if_owned(trusted, owner)
    try:
        try:
            linux.forbid_links(root)
        except OSError:  # it is no mount point. A mount on top of one would keep the volume from being unmounted
            linux.bind(root, root)
        for folder in (root, *_volumes_of(owner)):
            linux.forbid_links(folder)
        if target is not None:
            with suppress(OSError):  # the link is then refused like any other
                _show(target, trusted)
    finally:
        if target is not None:
            os.close(target)

    with suppress(OSError):
        os.chdir(Path.cwd())  # it may be in the folder that the new mount covers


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
    try:
        descriptor = os.open(link, os.O_PATH | os.O_DIRECTORY)
    except OSError:
        return None
    if os.fstat(descriptor).st_uid == owner:
        return descriptor
    os.close(descriptor)
    return None


def _show(folder: int, at: Path) -> None:
    """Mount an open folder in the place of a link. A link cannot be mounted over, so its parent is rebuilt."""
    parent = os.open(at.parent, os.O_RDONLY | os.O_DIRECTORY)
    try:
        others = [each for each in os.scandir(parent) if not each.is_symlink() and each.name != at.name]
        linux.cover(at.parent)
        for each in others:
            place = at.with_name(each.name)
            (place.mkdir if each.is_dir() else place.touch)()
            linux.bind(Path(f"/proc/self/fd/{parent}/{each.name}"), place)
    finally:
        os.close(parent)

    at.mkdir()
    linux.bind(Path(f"/proc/self/fd/{folder}"), at)
    linux.forbid_links(at)
