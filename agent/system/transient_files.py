"""Files that end with the process, for a library that takes a key only by its path."""

from __future__ import annotations

import atexit
import os
import sys
import tempfile
from pathlib import Path

from agent.system import linux


def transient_file(*, in_memory: bool = sys.platform == "linux") -> Path:
    """Return the path of an empty file that only this user can read. May raise OSError.

    On Linux it is in memory and has no name, so even a killed process leaves nothing. Elsewhere it is deleted at exit.
    """
    if in_memory:
        return Path(f"/proc/self/fd/{linux.memory_file('etcd-asg-agent')}")
    descriptor, name = tempfile.mkstemp(prefix="etcd-asg-agent-")
    os.close(descriptor)
    atexit.register(Path(name).unlink, missing_ok=True)
    return Path(name)
