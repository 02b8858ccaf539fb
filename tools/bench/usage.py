"""The processor time and the disk writes of several processes. Unlike seconds, they mean much on a busy machine too."""

import resource
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tools.bench.processes import TICKS, _stat

SAMPLE_EVERY_S = 0.5


@dataclass(frozen=True)
class Usage:
    cpu_seconds: float = 0.0
    written_bytes: int = 0  # into the page cache, even if the file is deleted before it reaches the disk

    def __add__(self, other: Usage) -> Usage:
        return Usage(self.cpu_seconds + other.cpu_seconds, self.written_bytes + other.written_bytes)

    def __sub__(self, other: Usage) -> Usage:
        return Usage(self.cpu_seconds - other.cpu_seconds, self.written_bytes - other.written_bytes)


def of_ended_children() -> Usage:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return Usage(used.ru_utime + used.ru_stime, 512 * used.ru_oublock)


@contextmanager
def sampling(folders: Sequence[Path]) -> Iterator[Callable[[float], Usage]]:
    """Follow the processes that name one of the folders. Afterwards, the function gives their usage since a time."""
    seen, totals, over = dict[int, tuple[int, Usage]](), list[tuple[float, Usage]](), threading.Event()

    def sample() -> None:
        living = dict(_processes(folders))
        seen.update(living)
        own = (used for pid, (parent, used) in seen.items() if pid in living or parent not in seen)
        totals.append((time.time(), sum(own, Usage())))  # a parent's counters include its ended children

    def follow() -> None:
        while not over.wait(SAMPLE_EVERY_S):
            sample()

    sample()
    thread = threading.Thread(target=follow)
    thread.start()
    try:
        yield lambda since: totals[-1][1] - min(totals, key=lambda each: abs(each[0] - since))[1]
    finally:
        over.set()
        thread.join()
        sample()


def _processes(folders: Sequence[Path]) -> Iterator[tuple[int, tuple[int, Usage]]]:
    """Yield the ID, the parent and the usage of each process whose command or working directory is in a folder."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(OSError):
            named = (process / "cmdline").read_bytes() + bytes((process / "cwd").readlink())
            if any(bytes(each) in named for each in folders):
                stat, written = _stat(int(process.name)), (process / "io").read_text().partition("write_bytes:")[2]
                used = Usage(sum(map(int, stat[11:15])) / TICKS, int(written.split()[0]))
                yield int(process.name), (int(stat[1]), used)
