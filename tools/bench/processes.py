"""What the kernel says of a process: when it began, what it used, what it holds."""

import contextlib
import os
import resource
import time
from collections.abc import Iterator
from pathlib import Path

TICKS = os.sysconf("SC_CLK_TCK")


def _stat(pid: int) -> list[str]:
    """/proc/PID/stat from field 3 on (proc(5)); the command's name before it may hold anything."""
    return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()


def began(pid: int) -> float:
    """When the process was started, on the monotonic clock (which begins at boot, as field 22 does)."""
    return int(_stat(pid)[19]) / TICKS


def cpu_seconds(pid: int) -> float:
    """Read the process's CPU clock, as clock_getcpuclockid(3) names it. /proc counts in steps of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def rss_mb(pid: int) -> float:
    """Resident memory in 10^6 bytes."""
    return int(_stat(pid)[21]) * os.sysconf("SC_PAGE_SIZE") / 1e6


def peak_mb(pid: int) -> float:
    """The most it held since the last call, in 10^6 bytes (proc(5): VmHWM, and `5` into clear_refs)."""
    status = Path(f"/proc/{pid}/status").read_text()
    Path(f"/proc/{pid}/clear_refs").write_text("5")
    return int(status.partition("VmHWM:")[2].split()[0]) * 1024 / 1e6


def open_bytes(pid: int, folder: Path) -> int:
    """Return the size of the files that it has open in this folder, including those without a name."""
    links = Path(f"/proc/{pid}/fd").iterdir()
    return sum(each.stat().st_size for each in links if each.readlink().parent == folder.resolve())


@contextlib.contextmanager
def timed() -> Iterator[list[float]]:
    """Seconds, and CPU seconds of the processes that were started and ended in here."""
    taken: list[float] = []
    began, before = time.monotonic(), resource.getrusage(resource.RUSAGE_CHILDREN)
    yield taken
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    taken += [time.monotonic() - began, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime]
