"""Private working directories below `scratch/`.

The agent's tasks and an operator's `snapshot drill` may run at the same time, and either may be killed. Each directory
therefore has a unique name and is locked while in use. The kernel releases the lock when the process exits, so an
unlocked directory is abandoned and can be deleted.
"""

import fcntl
import os
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from agent.etcd.files.damage import Damage, DatabaseDamage
from agent.model.faults import DamagedCopy, Refused, Unavailable
from agent.model.known import UnknownReason
from agent.system import durable_files

SCRATCH = "scratch"
SUFFIX = ".work"  # of a working folder's name
ATTEMPTS = 10  # to create and lock one


@contextmanager
def working_folder(scratch: Path, task: str) -> Iterator[Path]:
    """Provide an empty, locked directory and delete it afterwards. First delete abandoned ones to free space.

    `task` only begins the directory's name. Raise Refused if the directory cannot be made.
    """
    with durable_files.refusing(f"making a folder below {scratch}"):
        create(scratch)
        for path in scratch.glob(f"*{SUFFIX}"):
            remove_unless_in_use(path)
        folder, lock = _create_and_lock(scratch, task)
    try:
        yield folder
    finally:
        shutil.rmtree(folder, ignore_errors=True)
        os.close(lock)


def create(scratch: Path) -> None:
    """Create the scratch directory if it is missing. May raise OSError.

    If root creates it, as an operator's command may, it goes to the data root's owner so that the agent can use it too.
    """
    if not os.path.lexists(scratch):
        scratch.mkdir(parents=True, exist_ok=True)
        if os.geteuid() == 0:
            owner = scratch.parent.stat()
            os.chown(scratch, owner.st_uid, owner.st_gid, follow_symlinks=False)


@contextmanager
def translate_copy_errors(what: str) -> Iterator[None]:
    """Translate errors from a working copy: damage is Refused, and an OS error is Unavailable.

    `what` names the copy in the message. Damage is never raised as Unusable, which would tell a recovery to give up the
    original. A damaged copy does not prove that the original is damaged.
    """
    try:
        yield
    except Damage as damage:
        refusal = DamagedCopy if isinstance(damage, DatabaseDamage) else Refused
        raise refusal(f"{what} cannot be used: {damage}", UnknownReason.MALFORMED) from damage
    except OSError as error:
        raise Unavailable(
            UnknownReason.OURS, f"preparing a temporary etcd for {what}: {durable_files.explained(error)}"
        ) from error


def used_bytes(scratch: Path) -> int:
    """Return the disk space of the files below `scratch`. A file that is unreadable, or has just gone, counts as 0."""
    total = 0
    for folder, _, names in os.walk(scratch):
        for name in names:
            with suppress(OSError):
                total += Path(folder, name).lstat().st_blocks * 512  # the unit of `st_blocks` on any filesystem
    return total


def remove_unless_in_use(path: Path) -> None:
    """Delete a file, or a directory that is not locked. Errors are ignored: the next call tries again.

    Only directories have locks, so a file is deleted even if it is open.
    """
    with suppress(OSError):
        if path.is_symlink() or not path.is_dir():
            path.unlink()
        elif (lock := _lock(path)) is not None:
            shutil.rmtree(path, ignore_errors=True)
            os.close(lock)


def _create_and_lock(scratch: Path, task: str) -> tuple[Path, int]:
    """Return a new folder, and the descriptor that holds its lock."""
    # Until it is locked, the folder looks abandoned, and another process may delete it. Then make another one.
    for _ in range(ATTEMPTS):
        folder = Path(tempfile.mkdtemp(SUFFIX, f"{task}-", scratch))
        lock = _lock(folder)
        if lock is not None:
            return folder, lock
    raise Refused(f"making a folder below {scratch}: another process deleted each at once", UnknownReason.OURS)


def _lock(folder: Path) -> int | None:
    """Lock the directory, and return the descriptor whose closing releases the lock. May raise OSError.

    Return None at once if it is locked already, or was deleted.
    """
    with suppress(FileNotFoundError):
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
        with suppress(BlockingIOError, FileNotFoundError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            # Another process may have deleted the folder between the open and the lock.
            if os.path.samestat(os.fstat(descriptor), folder.stat(follow_symlinks=False)):
                return descriptor
        os.close(descriptor)
    return None
