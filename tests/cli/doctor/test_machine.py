"""The doctor's checks of disk, ports and clock, and the code that reads them."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest

from agent.cli.doctor.finding import Finding, Level
from agent.cli.doctor.judging import clock, disk, ports
from agent.cli.doctor.judging.clock import ClockComparison, TimeService
from agent.cli.doctor.judging.disk import DiskFacts, EtcdSyncs, Filesystem, Syncs
from agent.cli.doctor.judging.installation import Account, FileInfo
from agent.cli.doctor.judging.ports import Listener, PortFacts
from agent.cli.doctor.looking import clock as clocks
from agent.cli.doctor.looking import disk as disks
from agent.cli.doctor.looking import ports as sockets
from agent.model.faults import Refused
from agent.model.host.disk import EtcdRunning, EtcdStopped
from agent.model.known import Unknown, UnknownReason
from agent.system.clock import SystemClock
from tests.kit.finding_levels import not_ok

DENIED = Unknown(UnknownReason.OURS, "may not be read")
GIB = 1 << 30


# ---- disk -----------------------------------------------------------------------------------------------------------

ROOT = Path("/var/lib/etcd")
ETCD = Account("etcd", 998)


def part(name: str, owner_id: int = 998, mode: int = 0o700, device: int = 1) -> FileInfo:
    return FileInfo(ROOT / name, str(owner_id), owner_id, mode, is_folder=True, device=device)


DISK = DiskFacts(
    root=ROOT,
    entry=part("."),
    parts=(part("data"), part("identity.json", mode=0o644)),
    filesystem=Filesystem("xfs", ROOT, read_only=False, free_bytes=20 * GIB, size_bytes=30 * GIB),
    syncs=Syncs([0.001] * 990 + [0.009] * 10, 2300),
    etcd_syncs=EtcdSyncs(5000, 0.008),
)


def of_disk(seen: DiskFacts) -> list[Finding]:
    return list(disk.judge(seen, ETCD, 2 * GIB, timedelta(milliseconds=100)))


def on(**changed: Any) -> DiskFacts:
    assert isinstance(DISK.filesystem, Filesystem)
    return replace(DISK, filesystem=replace(DISK.filesystem, **changed))


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        (DISK, {}),
        (replace(DISK, entry=None, parts=(), etcd_syncs=None), {}),
        (replace(DISK, entry=DENIED), {"data-root": Level.UNKNOWN}),
        (replace(DISK, parts=DENIED), {"data-root": Level.UNKNOWN}),
        (replace(DISK, entry=replace(part("."), is_folder=False)), {"data-root": Level.FAILURE}),
        (replace(DISK, parts=(part("data", owner_id=0),)), {"data-root": Level.FAILURE}),
        (replace(DISK, parts=(part("data", device=2),)), {"data-root": Level.FAILURE}),
        (replace(DISK, entry=part(".", mode=0o755)), {"data-root": Level.WARNING}),
        (on(free_bytes=GIB), {"filesystem": Level.WARNING}),
        (on(free_bytes=50 << 20), {"filesystem": Level.FAILURE}),
        (on(read_only=True), {"filesystem": Level.FAILURE}),
        (on(kind="tmpfs"), {"filesystem": Level.FAILURE}),
        (on(kind="nfs4"), {"filesystem": Level.WARNING}),
        (replace(DISK, filesystem=DENIED), {"filesystem": Level.UNKNOWN}),
        (replace(DISK, syncs=Syncs([0.001] * 980 + [0.011] * 20, 2300)), {"disk-latency": Level.WARNING}),
        (replace(DISK, syncs=Syncs([0.11] * 45, 2300)), {"disk-latency": Level.FAILURE}),
        (replace(DISK, syncs=Syncs([0.001] * 99, 2300)), {"disk-latency": Level.UNKNOWN}),
        (replace(DISK, syncs=DENIED), {"disk-latency": Level.UNKNOWN}),
        (replace(DISK, etcd_syncs=EtcdSyncs(5000, 0.032)), {"etcd-fsync": Level.WARNING}),
        (replace(DISK, etcd_syncs=EtcdSyncs(5000, float("inf"))), {"etcd-fsync": Level.WARNING}),
        (replace(DISK, etcd_syncs=EtcdSyncs(7, 0.512)), {}),
        (replace(DISK, etcd_syncs=DENIED), {"etcd-fsync": Level.UNKNOWN}),
    ],
)
def test_a_disk(seen: DiskFacts, expected: dict[str, Level]) -> None:
    assert not_ok(of_disk(seen)) == expected


def test_sync_percentiles() -> None:
    syncs = Syncs([each / 1000 for each in range(1, 101)], 2300)
    assert [syncs.percentile(each) for each in (50, 99, 100)] == [0.05, 0.099, 0.1]
    assert (
        "p99 99 ms" in next(each for each in of_disk(replace(DISK, syncs=syncs)) if each.check == "disk-latency").found
    )


def ticking(step: float) -> Callable[[], float]:
    now = iter(range(1 << 30))
    return lambda: next(now) * step


def test_a_slow_disk_is_not_kept_busy_for_long() -> None:
    """The clock advances by a second per reading, so each append takes a second."""
    assert disks.timed(lambda: None, disks.MAX_DURATION, ticking(1.0), lambda: None) == [1.0, 1.0]
    fast = disks.timed(lambda: None, disks.MAX_DURATION, ticking(1e-6), lambda: None)
    assert len(fast) == disks.MAX_APPENDS


def test_a_measurement_leaves_nothing_behind(tmp_path: Path) -> None:
    found = disks.syncs(tmp_path, SystemClock(), timedelta(milliseconds=50))
    assert 1 <= len(found.seconds) <= disks.MAX_APPENDS
    assert list(tmp_path.iterdir()) == []
    with pytest.raises(Refused, match="does not exist"):
        disks.syncs(tmp_path / "none", SystemClock())


def test_the_filesystem_is_that_of_the_nearest_mount() -> None:
    line = "36 35 98:0 / {} rw,noatime master:1 - {} /dev/x rw"
    mounts = "\n".join([line.format("/", "ext4"), line.format("/proc", "proc"), line.format("/with\\040space", "xfs")])
    assert disks.filesystem(Path("/proc/self"), mounts).kind == "proc"
    there = disks.filesystem(Path("/nowhere/at/all"), mounts)
    assert (there.kind, there.mount) == ("ext4", Path("/"))
    assert there.size_bytes >= there.free_bytes > 0


def test_p99_of_etcds_histogram() -> None:
    assert disks.p99_bucket({0.001: 90, 0.002: 98, 0.004: 99, float("inf"): 100}) == EtcdSyncs(100, 0.004)
    assert disks.p99_bucket({0.001: 0, float("inf"): 0}) == EtcdSyncs(0, 0.001)
    assert disks.p99_bucket({0.001: 1, float("inf"): 2}).within_s == float("inf")


# ---- ports ----------------------------------------------------------------------------------------------------------

MINE = Listener(77, "etcd", "etcd")
AGENT = Listener(70, "etcd", "etcd-asg-agent")
NGINX = Listener(66, "root", "nginx")
HIDDEN = Listener(None, "root")
PORTS = {"client": 2379, "peer": 2380, "metrics": 2381}
RUNNING = PortFacts(
    ports=PORTS,
    agent_port=9379,
    listeners={2379: (MINE,), 2380: (MINE,), 2381: (MINE,), 9379: (AGENT,)},
    etcd=EtcdRunning(77),
    agent="i-0a",
    me="i-0a",
    etcd_files=65536,
)
IDLE = PortFacts(PORTS, 9379, {}, EtcdStopped(), agent=Unknown(UnknownReason.UNREACHABLE, "refused"), me="i-0a")


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        (RUNNING, {}),
        (IDLE, {}),
        (replace(IDLE, listeners={2379: (NGINX,)}), {"etcd-ports": Level.FAILURE}),
        (replace(RUNNING, listeners={**RUNNING.listeners, 2381: (NGINX,)}), {"etcd-ports": Level.FAILURE}),  # type: ignore[dict-item]
        (replace(IDLE, listeners={2380: (HIDDEN,)}), {"etcd-ports": Level.UNKNOWN}),
        (replace(RUNNING, etcd=DENIED), {"etcd-ports": Level.UNKNOWN}),
        (replace(RUNNING, listeners={2381: (MINE,), 9379: (AGENT,)}), {"etcd-ports": Level.WARNING}),
        (replace(IDLE, listeners={9379: (NGINX,)}), {"agent-port": Level.FAILURE}),
        (replace(RUNNING, agent="i-0b"), {"agent-port": Level.FAILURE}),
        (replace(RUNNING, agent=""), {}),
        (replace(RUNNING, listeners=DENIED), {"ports": Level.UNKNOWN}),
        (replace(RUNNING, etcd_files=1024), {"etcd-files": Level.WARNING}),
        (replace(RUNNING, etcd_files=DENIED), {"etcd-files": Level.UNKNOWN}),
    ],
)
def test_ports(seen: PortFacts, expected: dict[str, Level]) -> None:
    assert not_ok(ports.judge(seen)) == expected


def test_a_listener_is_found_by_its_socket() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_server(("0.0.0.0", 0)) as everywhere:
        one, other = server.getsockname()[1], everywhere.getsockname()[1]
        found = sockets.listeners(frozenset({"127.0.0.1"}), frozenset({one, other}))
        assert [each.pid for port in (one, other) for each in found[port]] == [os.getpid(), os.getpid()]
        assert sockets.listeners(frozenset({"127.0.0.9"}), frozenset({one}))[one] == (), "another address's"
    assert sockets.listeners(frozenset({"127.0.0.1"}), frozenset({one}))[one] == ()
    assert sockets.open_files_limit(os.getpid()) > 0


def test_the_kernels_table_is_read_in_both_families() -> None:
    head = "  sl  local_address rem_address   st tx_queue rx_queue tr tm->when retrnsmt   uid  timeout inode\n"
    row = "   0: {}:094B {}:0000 {} 00000000:00000000 00:00000000 00000000   998        0 4711 1 0 100 0 0 10 0\n"
    four = head + row.format("0100007F", "00000000", "0A") + row.format("0100007F", "00000000", "01")
    assert list(sockets.listening(four)) == [sockets.Listening("127.0.0.1", 2379, 998, "4711")]
    mapped = head + row.format("0000000000000000FFFF00000100007F", "0" * 32, "0A")
    assert [each.address for each in sockets.listening(mapped)] == ["127.0.0.1"]
    anywhere = head + row.format("0" * 32, "0" * 32, "0A")
    assert [each.address for each in sockets.listening(anywhere)] == ["::"]


# ---- clock ----------------------------------------------------------------------------------------------------------

NOON = datetime(2026, 11, 25, 12, tzinfo=UTC)
SYNCHRONISED = TimeService("chronyd", synchronised=True, bound=timedelta(milliseconds=0.4))


def ahead(seconds: float) -> ClockComparison:
    """Return a clock that is this far ahead, compared by a request of 0.1 s."""
    asked = NOON + timedelta(seconds=seconds)
    return ClockComparison("S3's Date header", asked, asked + timedelta(seconds=0.1), NOON)


@pytest.mark.parametrize(
    ("seconds", "level"),
    [
        (0, Level.OK),
        (5.9, Level.OK),
        (6.1, Level.WARNING),
        (-4.9, Level.OK),
        (-5.2, Level.WARNING),
        (300, Level.WARNING),
        (302, Level.FAILURE),
        (-301, Level.FAILURE),
    ],
)
def test_only_a_certain_clock_offset_counts(seconds: float, level: Level) -> None:
    assert {each.check: each.level for each in clock.judge(ahead(seconds), SYNCHRONISED)}["clock"] is level


def test_the_bounds_allow_for_rounding_and_the_round_trip() -> None:
    assert ahead(0).bounds == (timedelta(seconds=-1), timedelta(seconds=0.1))


def test_the_time_service() -> None:
    assert not_ok(clock.judge(ahead(0), SYNCHRONISED)) == {}
    drifting = replace(SYNCHRONISED, synchronised=False)
    assert not_ok(clock.judge(ahead(0), drifting)) == {"clock-service": Level.WARNING}
    assert not_ok(clock.judge(DENIED, DENIED)) == {"clock": Level.UNKNOWN, "clock-service": Level.UNKNOWN}


def test_chronys_report_is_parsed() -> None:
    said = "A9FEA97B,169.254.169.123,4,1764072000.1,0.000012,-1e-5,2e-5,-3.1,0.0,0.01,0.000400,0.000100,16.2,Normal\n"
    kept = clocks.parse_chrony(said)
    assert (kept.by, kept.synchronised) == ("chronyd", True)
    assert kept.bound == timedelta(seconds=0.000312)
    assert not clocks.parse_chrony(said.replace("Normal", "Not synchronised")).synchronised
    with pytest.raises(Refused):
        clocks.parse_chrony("506 Cannot talk to daemon")
