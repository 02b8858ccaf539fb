"""System calls that some builds of Python lack, such as conda-forge's, which are compiled for an old C library.

Each function uses Python's own where there is one. All raise OSError.
"""

from __future__ import annotations

import errno
import fcntl
import os
import signal

SYS_PIDFD_SEND_SIGNAL, SYS_PIDFD_OPEN = 424, 434  # the same on x86 and Arm
MFD_CLOEXEC, MFD_ALLOW_SEALING = 1, 2
F_ADD_SEALS = 1033
F_SEAL_SEAL, F_SEAL_SHRINK, F_SEAL_GROW, F_SEAL_WRITE = 1, 2, 4, 8


def open_process(pid: int) -> int:
    """Return a pidfd. It becomes readable when the process exits, and never refers to another process."""
    if hasattr(os, "pidfd_open"):
        return os.pidfd_open(pid)
    return _call("syscall", SYS_PIDFD_OPEN, pid, 0)


def send_signal(process: int, number: int) -> None:
    """Send a signal to the process of a pidfd."""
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
    except (AttributeError, OSError):  # OSError: some filesystems refuse it
        return os.sendfile(target, source, None, count)


def _call(function: str, *arguments: int | bytes) -> int:
    """Call a function of the C library. Numbers are passed as `long`, which is what `syscall` reads."""
    import ctypes

    passed = (each if isinstance(each, bytes) else ctypes.c_long(each) for each in arguments)
    library = ctypes.CDLL(None, use_errno=True)
    if not hasattr(library, function):
        raise OSError(errno.ENOSYS, f"the C library has no {function}")
    result: int = library[function](*passed)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
