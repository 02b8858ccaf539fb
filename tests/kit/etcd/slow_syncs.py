"""Delays the syncs of a running etcd, by strace."""

import subprocess
from contextlib import contextmanager
from pathlib import Path

from tests.kit.etcd.cluster import wait_until

FOR_EVER = 3600


@contextmanager
def syncs_take(seconds, pid, only=None):
    """Delay each sync of the process during the block, or those of the file `only`."""
    calls = "fsync,fdatasync"
    command = ["strace", "-f", "-qq", "-o", "/dev/null", *(["-P", str(only)] if only else []), "-e", f"trace={calls}"]
    command += ["-e", f"inject={calls}:delay_enter={round(seconds * 1000)}ms", "-p", str(pid)]
    with subprocess.Popen(command) as tracer:
        try:
            wait_until(lambda: _traces_every_thread(tracer.pid, pid), "strace did not attach")
            yield
        finally:
            tracer.kill()  # the kernel lets the threads go on


def _traces_every_thread(tracer, pid):
    return all(f"TracerPid:\t{tracer}\n" in each.read_text() for each in Path(f"/proc/{pid}/task").glob("*/status"))
