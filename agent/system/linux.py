"""Wraps the Linux calls for processes, files in memory and mounts, and reads the size of the memory.

Python lacks some of these calls. Others are missing only from a Python that was built for an old C library, such as
conda-forge's. So each function uses Python's own call if there is one, and else goes to the C library through `_call`.
The functions raise OSError, unless they say otherwise.
"""

import errno
import fcntl
import os
import re
import signal
import struct
import sys
import weakref
from pathlib import Path
lazy import ctypes

# The kernel's constants, under the names that its headers give them.
SYS_PIDFD_SEND_SIGNAL, SYS_PIDFD_OPEN, SYS_MOUNT_SETATTR = 424, 434, 442  # the same on x86 and Arm

# Processes.
PIDFD_GET_INFO = 0xC040FF0B
PIDFD_INFO_EXIT = 8

# Files in memory.
MFD_CLOEXEC = 1
MFD_ALLOW_SEALING = 2
F_ADD_SEALS = 1033
F_SEAL_SEAL = 1
F_SEAL_SHRINK = 2
F_SEAL_GROW = 4
F_SEAL_WRITE = 8

# Mounts.
CLONE_NEWNS = 0x20000
MS_BIND = 0x1000
MS_REC = 0x4000
MS_SLAVE = 0x80000
AT_FDCWD = -100
AT_RECURSIVE = 0x8000
MOUNT_ATTR_NOSYMFOLLOW = 0x200000


def open_process(pid: int) -> int:
    """Return a pidfd: a descriptor that becomes readable when the process exits.

    Unlike a PID, which the kernel reuses, it never refers to another process.
    """
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _call("syscall", SYS_PIDFD_OPEN, pid, 0)


class WatchedProcess:
    """A process whose exit code can be read although it is no child of this one."""

    def __init__(self, pid: int) -> None:
        self._process = open_process(pid)
        weakref.finalize(self, os.close, self._process)

    def exit_code(self) -> int | None:
        """Return the exit code, or minus the signal that ended it. Return None until its parent has reaped it.

        It needs Linux 6.15. An older kernel gives None or an OSError.
        """
        # struct pidfd_info: a mask of the fields that are wanted or filled, 52 bytes of other fields, and the status.
        info = struct.Struct("Q52xi")
        filled, status = info.unpack(fcntl.ioctl(self._process, PIDFD_GET_INFO, info.pack(PIDFD_INFO_EXIT, 0)))
        return os.waitstatus_to_exitcode(status) if filled & PIDFD_INFO_EXIT else None


def send_signal(process: int, number: int) -> None:
    """Send the signal `number` to a process. `process` is a pidfd from `open_process`, not a PID."""
    if hasattr(signal, "pidfd_send_signal"):
        signal.pidfd_send_signal(process, number)
    else:
        _call("syscall", SYS_PIDFD_SEND_SIGNAL, process, number, 0, 0)


def memory_file(name: str) -> int:
    """Return the descriptor of a new file in memory, which `seal` accepts."""
    flags = MFD_CLOEXEC | MFD_ALLOW_SEALING
    if hasattr(os, "memfd_create"):
        return os.memfd_create(name, flags)
    return _call("memfd_create", name.encode(), flags)


def seal(file: int) -> None:
    """Forbid every further change to a file in memory."""
    fcntl.fcntl(file, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_WRITE | F_SEAL_SEAL)


def copy_bytes(source: int, target: int, count: int) -> int:
    """Copy up to `count` bytes inside the kernel, at the files' current positions. Return how many."""
    try:
        return os.copy_file_range(source, target, count)
    except AttributeError, OSError:  # this Python lacks the call, or the filesystem refuses it
        return os.sendfile(target, source, None, count)


def memory_bytes() -> int:
    """Return the size of this machine's memory."""
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def available_memory_bytes() -> int | None:
    """Return the memory that is free or can be reclaimed, or None if that cannot be read."""
    try:
        match = re.search(rb"^MemAvailable: +(\d+) kB$", Path("/proc/meminfo").read_bytes(), re.MULTILINE)
    except OSError:
        return None
    return None if match is None else int(match[1]) * 1024


def own_mount_namespace() -> None:
    """Hide this thread's later mounts from other processes. It still sees theirs."""
    _call("unshare", CLONE_NEWNS)
    # Without this, the new namespace could still share its mounts with the old one. A "slave" only receives mounts.
    _call("mount", 0, b"/", 0, MS_REC | MS_SLAVE, 0)


def bind(folder: Path, at: Path) -> None:
    """Make a folder, with the mounts below it, also appear at the path `at`. It works for a single file too."""
    _call("mount", bytes(folder), bytes(at), 0, MS_BIND | MS_REC, 0)


def cover(folder: Path) -> None:
    """Hide the folder's content by mounting an empty filesystem in memory on it, which only this user can use."""
    _call("mount", b"tmpfs", bytes(folder), b"tmpfs", 0, b"mode=0700")


def mount_id(path: Path, *, follow_link: bool = True) -> int | None:
    """Return the number of the mount that has this path. Return None for any error, and on another system than Linux.

    Without `follow_link`, the answer for a symbolic link is about the link itself.
    """
    if sys.platform != "linux":
        return None
    try:
        descriptor = os.open(path, os.O_PATH | (0 if follow_link else os.O_NOFOLLOW))
        try:
            described = Path(f"/proc/self/fdinfo/{descriptor}").read_text()
        finally:
            os.close(descriptor)
    except OSError:
        return None
    match = re.search(r"^mnt_id:\s*(\d+)", described, re.MULTILINE)
    return None if match is None else int(match[1])


def forbid_links(mount: Path) -> None:
    """Make the kernel refuse, with ELOOP, to follow a symbolic link in this mount or in those below it.

    `mount` must be a mount point. It needs Linux 5.14.
    """
    change = struct.pack("4Q", MOUNT_ATTR_NOSYMFOLLOW, 0, 0, 0)  # struct mount_attr, whose first field sets attributes
    _call("syscall", SYS_MOUNT_SETATTR, AT_FDCWD, bytes(mount), AT_RECURSIVE, change, len(change))


def _call(function: str, *arguments: int | bytes) -> int:
    """Call a function of the C library and return its result. Raise OSError if the result is negative.

    Numbers are passed as `long`, which is what `syscall` reads. So 0 also serves as a null pointer.
    """
    passed = (argument if isinstance(argument, bytes) else ctypes.c_long(argument) for argument in arguments)
    library = ctypes.CDLL(None, use_errno=True)
    if not hasattr(library, function):
        raise OSError(errno.ENOSYS, f"the C library has no {function}")
    result: int = library[function](*passed)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
