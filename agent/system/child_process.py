"""Runs a command that is killed when the agent exits, because only the agent can use its result.

The module is also a wrapper script. It requests SIGKILL on its parent's death (PR_SET_PDEATHSIG), checks that the
parent is still alive, and executes the command. A script is needed because code between fork and exec can hang in a
multithreaded process, and `setpriv` with its options is not available everywhere.

For the kernel, the parent is the *thread* that started the command, so that thread must live until the command exits.
The command also inherits the thread's priority. It does not inherit the agent's protection from the OOM killer: it
works on a copy, so it is the first process to be killed.
"""

import ctypes
import errno
import os
import signal
import sys
from collections.abc import Sequence
from contextlib import suppress

PR_SET_PDEATHSIG = 1
HIGHEST_OOM_SCORE = b"1000"


def attached(command: Sequence[str], platform: str = sys.platform) -> list[str]:
    """Return a command line that runs `command` only as long as the calling thread lives. Raise OSError off Linux."""
    if platform != "linux":
        raise OSError(errno.ENOSYS, "this needs Linux: run the command on an instance")
    return [sys.executable, "-I", "-S", __file__, str(os.getpid()), *command]


def _exec_attached(parent: int, command: list[str]) -> None:
    """Replace this process with `command`. Does not return."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0)
    if os.getppid() != parent:
        sys.exit("the agent exited")
    with suppress(OSError):  # /proc may be read-only
        os.write(os.open("/proc/self/oom_score_adj", os.O_WRONLY), HIGHEST_OOM_SCORE)  # exec closes the file
    os.execvp(command[0], command)  # noqa: S606 - the agent's own arguments, without a shell


if __name__ == "__main__":
    _exec_attached(int(sys.argv[1]), sys.argv[2:])
