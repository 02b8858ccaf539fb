"""Reads the filesystem of the data root, and measures its sync latency.

The measurement must not disturb a running etcd:
- It makes small appends with fdatasync, as etcd does, and pauses after each. It stops after 5 s or 2.3 MB.
- Its file has no name, so nothing is left behind however doctor exits. The file is never in etcd's data directory.
"""

from __future__ import annotations

import os
import tempfile
from collections.abc import Callable
from datetime import timedelta
from functools import partial
from pathlib import Path

from agent.cli.doctor.judging.disk import DiskFacts, EtcdSyncs, Filesystem, Syncs
from agent.cli.doctor.judging.installation import FileInfo
from agent.cli.doctor.looking.installation import entry
from agent.cli.doctor.looking.known import known
from agent.etcd.metrics import sync_histogram
from agent.model.faults import Refused
from agent.model.known import UnknownReason
from agent.system.clock import SystemClock

APPEND_BYTES = 2300
"""The size of etcd's appends, from IBM's "Using Fio to Tell Whether Your Storage is Fast Enough for Etcd"."""
MAX_APPENDS = 1000
MAX_DURATION = timedelta(seconds=5)
PAUSE = timedelta(milliseconds=1)
METRICS_DEADLINE = timedelta(seconds=3)
PARTS = ("data", "identity.json", "quarantine", "scratch")
MOUNTS = Path("/proc/self/mountinfo")


def disk(root: Path, clock: SystemClock, metrics_url: str | None) -> DiskFacts:
    """Read and measure the data root. `metrics_url` is None if etcd is not running."""
    return DiskFacts(
        root=root,
        entry=known(lambda: entry(root)),
        parts=known(lambda: _parts(root)),
        filesystem=known(lambda: filesystem(root, MOUNTS.read_text(errors="replace"))),
        syncs=known(lambda: syncs(root, clock)),
        etcd_syncs=None if metrics_url is None else known(lambda: _etcd_syncs(metrics_url)),
    )


def _parts(root: Path) -> tuple[FileInfo, ...]:
    return tuple(each for name in PARTS if (each := entry(root / name)) is not None)


def filesystem(path: Path, mounts: str) -> Filesystem:
    """Return the filesystem of `path`, or of its nearest existing parent. `mounts` is /proc/self/mountinfo."""
    existing = next(each for each in (path, *path.parents) if each.exists()).resolve()
    kind = "unknown"
    mount = Path("/")
    for line in mounts.splitlines():
        before, _, after = line.partition(" - ")
        at = Path(before.split()[4].encode().decode("unicode_escape"))
        if existing.is_relative_to(at) and len(at.parts) >= len(mount.parts):
            kind = after.split()[0]
            mount = at
    found = os.statvfs(existing)
    size = found.f_frsize
    read_only = bool(found.f_flag & os.ST_RDONLY)
    return Filesystem(kind, mount, read_only, found.f_bavail * size, found.f_blocks * size)


def syncs(root: Path, clock: SystemClock, within: timedelta = MAX_DURATION) -> Syncs:
    """Time appends to an unnamed file in scratch/, or in `root` if scratch/ does not exist."""
    if not root.is_dir():
        raise Refused(f"{root} does not exist", UnknownReason.OURS)
    scratch = root / "scratch"
    with tempfile.TemporaryFile(dir=scratch if scratch.is_dir() else root, buffering=0) as file:
        work = partial(_append, file.fileno())
        return Syncs(timed(work, within, clock.elapsed, lambda: clock.sleep(PAUSE)), APPEND_BYTES)


def _append(descriptor: int) -> None:
    os.write(descriptor, bytes(APPEND_BYTES))
    os.fdatasync(descriptor)


def timed(
    work: Callable[[], None], within: timedelta, elapsed: Callable[[], float], pause: Callable[[], None]
) -> list[float]:
    """Run `work` at least once, repeat it for up to `within`, and return each duration in seconds."""
    taken: list[float] = []
    began = elapsed()
    while len(taken) < MAX_APPENDS and (not taken or elapsed() - began < within.total_seconds()):
        before = elapsed()
        work()
        taken.append(elapsed() - before)
        pause()
    return taken


def _etcd_syncs(metrics_url: str) -> EtcdSyncs:
    buckets = sync_histogram(metrics_url, METRICS_DEADLINE)
    return p99_bucket(buckets)


def p99_bucket(buckets: dict[float, int]) -> EtcdSyncs:
    """Find the first bucket that holds 99 % of the samples. `buckets` maps bounds in seconds to cumulative counts."""
    total = max(buckets.values())
    return EtcdSyncs(total, next(bound for bound in sorted(buckets) if buckets[bound] * 100 >= total * 99))


def lower_priority() -> None:
    """Give this process the lowest CPU priority. Its disk load is too small to need an I/O priority."""
    os.nice(19)
