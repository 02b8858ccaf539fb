"""The processor time and the disk writes of several processes. Unlike seconds, they mean much on a busy machine too."""

import resource
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

from tools.bench.processes import TICKS, _stat

SAMPLE_EVERY_S = 0.5
WRITES_EVERY_S = 0.05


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
    seen, totals = dict[int, tuple[int, Usage]](), list[tuple[float, Usage]]()

    def sample() -> None:
        living = dict(_processes(folders))
        seen.update(living)
        own = (used for pid, (parent, used) in seen.items() if pid in living or parent not in seen)
        totals.append((time.time(), sum(own, Usage())))  # a parent's counters include its ended children

    with _repeating(sample, SAMPLE_EVERY_S):
        yield lambda since: totals[-1][1] - min(totals, key=lambda each: abs(each[0] - since))[1]


@contextmanager
def following_writes(pids: Iterable[int]) -> Iterator[Callable[[int, float, float], int]]:
    """Afterwards, the function gives the most bytes that a process and its ended children wrote between two times."""
    samples = {pid: list[tuple[float, int]]() for pid in pids}

    def sample() -> None:
        for pid, taken in samples.items():
            taken.append((time.time(), _written_bytes(pid)))

    def between(pid: int, begin: float, end: float) -> int:
        before = max(written for at, written in samples[pid] if at <= begin)
        return min(written for at, written in samples[pid] if at >= end) - before

    with _repeating(sample, WRITES_EVERY_S):
        yield between


@contextmanager
def _repeating(sample: Callable[[], None], every_s: float) -> Iterator[None]:
    """Call the function before the block, during it and after it."""
    over = threading.Event()

    def follow() -> None:
        while not over.wait(every_s):
            sample()

    sample()
    thread = threading.Thread(target=follow)
    thread.start()
    try:
        yield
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
                pid = int(process.name)
                stat = _stat(pid)
                yield pid, (int(stat[1]), Usage(sum(map(int, stat[11:15])) / TICKS, _written_bytes(pid)))


def _written_bytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/io").read_text().partition("write_bytes:")[2].split()[0])
