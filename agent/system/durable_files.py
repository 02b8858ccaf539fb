"""Writes files that survive a crash. A write is atomic, and is synced to disk before it returns.

An OSError becomes `Refused` if nothing has changed. It becomes `Unavailable` if the change may have taken effect, as
when syncing the directory fails after a rename. The caller must then read the state again. Other modules use that
translation (`refusing`, `refused`, `explained`) for their own OS errors too.
"""

import errno
import os
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, contextmanager, suppress
from pathlib import Path
from typing import IO

from agent.model.faults import Refused, Unavailable
from agent.model.known import UnknownReason

# What an operator can do about an error, by its number.
# `explained` appends the hint to the system's own text.
HINTS = {
    errno.ENOSPC: "the disk is full",
    errno.EDQUOT: "the disk quota is used up",
    errno.EACCES: "check the owner and mode of the folder",
    errno.EPERM: "check the owner and mode of the folder",
    errno.EROFS: "the filesystem is read-only",
    errno.EIO: "the disk failed: look at the kernel's log, and replace the instance",
    errno.EXDEV: "it is on another filesystem: data/, identity.json and quarantine/ must be on one",
    # `links.py` makes the kernel answer ELOOP when a command of root meets a link in the data root.
    errno.ELOOP: "root's commands follow no link of etcd's user: name its target, or run this as that user",
    errno.EBUSY: "it is in use, perhaps as a mount point: mount the folder above it instead",
}


# ---- translating OS errors -------------------------------------------------------------------------------------------


def refused(doing: str, error: OSError) -> Refused:
    """Return the error for an operation that had no effect. `doing` names the operation, such as "writing PATH".

    The error's reason is `OURS`, which puts the fault on this instance and not on another service.
    """
    # Name the file to which access was denied, unless `doing` names it already.
    if isinstance(error, PermissionError) and error.filename and str(error.filename) not in doing:
        doing = f"{doing}: {error.filename}"
    return Refused(f"{doing}: {explained(error)}", UnknownReason.OURS)


def explained(error: OSError) -> str:
    """Return the system's error text, with a hint if an operator can fix the cause."""
    return ": ".join(filter(None, (error.strerror or str(error), HINTS.get(error.errno or 0))))


@contextmanager
def refusing(doing: str) -> Iterator[None]:
    """Raise an OSError as `Refused`. For operations that have no effect if they fail."""
    try:
        yield
    except OSError as error:
        raise refused(doing, error) from error


# ---- writing and syncing ---------------------------------------------------------------------------------------------


def write(path: Path, text: str, mode: int = 0o644) -> None:
    """Replace the file atomically: write and sync a new file, rename it over the old one, and sync the directory.

    Raise `Refused` if the old file is unchanged, and `Unavailable` if the new one is in place but may not be durable.
    The temporary file has a fixed name, so two writers must not write the same path at the same time.
    """
    new = path.with_name(f".{path.name}.new")
    with refusing(f"writing {path}"):
        try:
            _write_new(new, text.encode(), mode)
            new.rename(path)
        except OSError:
            with suppress(OSError):
                new.unlink(missing_ok=True)
            raise
    sync_after(path.parent, f"writing {path}")


def _write_new(new: Path, content: bytes, mode: int) -> None:
    """Write and sync the temporary file. A link at its path is not followed, and a named pipe there does not block."""
    no_link_or_pipe = os.O_NOFOLLOW | os.O_NONBLOCK
    descriptor = os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC | no_link_or_pipe, mode)
    try:
        os.fchmod(descriptor, mode)  # also corrects the mode of a file left by a crash
        # Closing the file flushes its buffer. It closes only a duplicate, so the descriptor stays open for the sync.
        with os.fdopen(os.dup(descriptor), "wb") as file:
            file.write(content)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def write_fully(file: IO[bytes], content: bytes) -> None:
    """Write all of it, or raise OSError. An unbuffered file may take only a part at a time."""
    unwritten = memoryview(content)
    while unwritten:
        unwritten = unwritten[file.write(unwritten) :]


def sync(folder: Path) -> None:
    """Make the directory's entries durable. Raise OSError on failure."""
    descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def sync_any(path: Path) -> None:
    """Make a file's content or a directory's entries durable. Raise OSError on failure.

    Unlike `sync`, it also accepts a file, and it fails if the path itself is a symbolic link.
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC | os.O_NOFOLLOW)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


class Syncs(AbstractContextManager["Syncs"]):
    """Syncs large files on another thread. Leaving the block waits for that thread, but only `wait` raises."""

    def __init__(self) -> None:
        self._pool = ThreadPoolExecutor(1, "syncing")
        self._begun: list[Future[None]] = []

    def begin(self, path: Path) -> None:
        """Begin to sync what the file has now. The caller may then rename the file. Raise OSError."""
        file = path.open("rb", buffering=0)

        def sync_and_close() -> None:
            with file:
                os.fsync(file)

        self._begun.append(self._pool.submit(sync_and_close))

    def wait(self) -> None:
        """Wait for all syncs, and raise the OSError of the first that has failed.

        Linux reports a failed write only once, so a later sync would not show it. It may also drop the unwritten pages
        from memory, and a read of the file then returns other bytes without an error.
        """
        for syncing in self._begun:
            syncing.result()

    def __exit__(self, *_: object) -> None:
        self._pool.shutdown()


@contextmanager
def syncing_meanwhile(path: Path) -> Iterator[None]:
    """Sync a large file on another thread while the block runs, and wait for that at its end. Raise OSError.

    The block may rename the file. What the block itself writes needs a further sync, which then has little to do.
    """
    with Syncs() as syncs:
        syncs.begin(path)
        yield
        syncs.wait()


def sync_after(folder: Path, doing: str) -> None:
    """Sync the directory after a change that cannot be undone, such as a rename.

    Raise `Unavailable` on failure: the change is visible, but a crash may still lose it.
    """
    try:
        sync(folder)
    except OSError as error:
        raise Unavailable(UnknownReason.FAILED, f"{doing}: {explained(error)}") from error
