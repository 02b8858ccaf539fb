"""The timeline of a recovery with the default settings, beside the same work by hand. `phases` says what a phase is.

    two      the leader and another are terminated; from EC2's `terminated` to the first write, with a slow boot
    all      all three are terminated, and a snapshot has every write; from the start of the last agent, a minute later
    replay   the same, but the last writes are only in the log archive. By hand they are lost

By hand, without any delay, three members run `aws s3 cp`, `etcdutl snapshot restore` and etcd in parallel. If a member
survives, `etcdctl snapshot save` and `aws s3 cp` come first. The sides alternate on one store (`tools.bench.sink`).
After each recovery, every member must have the data from before it. Restore tests are off: they would disturb a side.

    python -m tools.bench.recovering 100 two replay      one round with 100 MB, and the agents' logs on one time axis
"""

import contextlib
import os
import shutil
import statistics
import sys
import tempfile
import time
import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from agent.etcd.protobuf_fields import encode_bytes
from agent.model.bucket.snapshot import MANIFEST
from agent.model.policy import Policy
from lab.aws.foundation import client
from lab.client import Instance, Lab
from lab.etcd import members
from lab.spec import REGION, LabSpec, Pace
from tests.kit.etcd import versions
from tests.kit.etcd.cluster import Cluster, Server, running
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab import commands
from tests.kit.lab.recovery import take_snapshot
from tools.bench import bare, phases, processes, sink, usage, values
from tools.bench.phases import Seconds
from tools.bench.report import ONCE_ABOVE_S, Table, spread
from tools.bench.snapshotting import BUCKET, Bench, _aws, restore_by_hand, save_by_hand
from tools.bench.usage import Usage

PATIENCE_S = 1800.0
BOOT_S = 120.0
"""How long the replacements of a survivor's peers boot, as on EC2."""
QUOTA_BYTES = 4 << 30
KEY_BYTES = 2048
"""What a key with a value of `values.document` takes in the database."""
KEYS_PER_READ = 2000
PACE = Pace(pending_s=0.1, boot_s=0.2, replacement_s=0.1)
GONE_S = 60.0
"""How long all instances are gone before their replacements are launched."""
LOGGED_WRITES = 1000
SERIALIZABLE = b"\x38\x01"  # in a RangeRequest
BY_HAND = f"s3://{BUCKET}/by-hand.db"
SPEC = LabSpec()
ROOT = f"{SPEC.prefix}/{SPEC.cluster}/"

TITLES = {
    "two": "two of three terminated, from EC2's `terminated` to the first write",
    "all": "all terminated a minute ago, from the last agent's start to the first write",
    "replay": f"the same with {LOGGED_WRITES:,} writes to replay, which are lost by hand",
}
KINDS = tuple(TITLES)


@dataclass(frozen=True)
class Recovery:
    """One recovery by the agents."""

    seconds: Seconds
    peak_mb: float  # of the agent that held the most
    story: tuple[str, ...]
    used: Usage  # after the proof
    tasks: str


@dataclass(frozen=True)
class Round:
    """One recovery of each side."""

    agents: Recovery
    by_hand: Seconds
    used_by_hand: Usage


@dataclass(frozen=True)
class Sides:
    """A lab with data, three bare servers that can restore it, and their store."""

    bench: Bench
    lab: Lab
    cluster: Cluster
    s3: Any
    keys: int
    checksum: int  # of those keys, with their values and revisions


def measure(etcd: EtcdVersion, rounds: int, *sizes_mb: int, kinds: Sequence[str] = KINDS) -> tuple[Table, ...]:
    """Return a table for each kind. No round is dropped: loading has warmed the caches."""
    taken: dict[str, dict[int, list[Round]]] = {kind: {size: [] for size in sorted(sizes_mb)} for kind in kinds}
    for size_mb in sorted(set(sizes_mb), reverse=True):  # a lack of memory or disk shows early
        with _sides(etcd, size_mb) as sides:
            for _ in range(rounds):
                for kind in (each for each in kinds if _needs_more(taken[each][size_mb])):
                    taken[kind][size_mb].append(found := _round(sides, kind))
                    print(*found.agents.story, _table(kind, {size_mb: [found]}).text(), "", sep="\n", flush=True)
    return tuple(_table(kind, taken[kind]) for kind in kinds)


def _needs_more(taken: Sequence[Round]) -> bool:
    return not taken or sum(taken[0].agents.seconds.values()) < ONCE_ABOVE_S


@contextlib.contextmanager
def _sides(etcd: EtcdVersion, size_mb: int) -> Iterator[Sides]:
    with tempfile.TemporaryDirectory(prefix="bench-") as name, sink.running() as (url, _):
        bench = Bench(etcd, _aws(), Path(name), sink.environment(url))
        keys = size_mb * 10**6 // KEY_BYTES
        settings = {"etcd": {"quota_backend_bytes": QUOTA_BYTES}, "snapshots": {"drill_interval": "0s"}}
        spec = LabSpec(etcd=str(etcd.etcd), environment={"AWS_ENDPOINT_URL_S3": url}, pace=PACE, settings=settings)
        lab = Lab.start(spec, bench.folder / "lab", lifeline=True)
        try:
            with bare.three(etcd.etcd, bench.folder / "bare", ETCD_QUOTA_BACKEND_BYTES=str(QUOTA_BYTES)) as cluster:
                sides = Sides(bench, lab, cluster, client("s3", url, region=REGION), keys, _load(bench, keys))
                _settle(sides)
                first = lab.instances()[0]
                words = ("recover", "--from", BY_HAND, "--yes", "--replace-living-cluster")
                login = lab.login(first.id)["environment"]
                done = commands.run(*words, "--config", first.folder / "config.toml", env=login, timeout=PATIENCE_S)
                assert done.returncode == 0, done.stdout + done.stderr
                _settle(sides)
                yield sides
        finally:
            lab.down()


def _load(bench: Bench, keys: int) -> int:
    """Store a backup with so many keys, and return their checksum."""
    with loaded(bench.etcd, bench.folder, keys) as server:
        save_by_hand(bench, server.client_url).unlink()
        return _checksum(server.address, keys)


@contextlib.contextmanager
def loaded(etcd: EtcdVersion, folder: Path, keys: int) -> Iterator[Server]:
    """Run an etcd with so many keys. One without syncs is the cheapest way."""
    flags = {"ETCD_UNSAFE_NO_FSYNC": "true", "ETCD_QUOTA_BACKEND_BYTES": str(QUOTA_BYTES + keys * KEY_BYTES)}
    with tempfile.TemporaryDirectory(dir=folder) as name, running(etcd.etcd, Path(name), 1, **flags) as one:
        (server,) = one.servers
        puts = (bare.put(_key(number), values.document()) for number in range(keys))
        bare.transact(server.address, puts, bare.PUTS_PER_TXN, in_flight=2)
        yield server


def _key(number: int) -> bytes:
    return b"fill/%012d" % number


def _checksum(address: str, keys: int, tls: members.ClientTls | None = None) -> int:
    """Return a CRC of the member's answers for all loaded keys. Each begins with a header, which is left out."""
    checksum = 0
    with bare.channel(address, tls) as channel:
        read = channel.unary_unary("/etcdserverpb.KV/Range")
        for first in range(0, keys, KEYS_PER_READ):
            span = encode_bytes(1, _key(first)) + encode_bytes(2, _key(first + KEYS_PER_READ))
            answer = read(span + SERIALIZABLE, PATIENCE_S)
            assert _key(first) in answer
            checksum = zlib.crc32(answer[2 + answer[1] :], checksum)
    return checksum


def _round(sides: Sides, kind: str) -> Round:
    last_write = f"{time.time()}"
    _write(sides.lab, last_write)
    if kind == "all":
        _take_snapshot(sides.lab)
    if kind == "replay":
        for number in range(LOGGED_WRITES):
            _write(sides.lab, last_write := f"{time.time()} {number}")
        time.sleep(3 * Policy(SPEC.cluster).archive_interval.total_seconds())
    found = _lose_two(sides) if kind == "two" else _lose_all(sides)
    kept = members.get_prefix(sides.lab.instance("leader").address, "last", PATIENCE_S)
    assert kept == {"last": last_write}, "a write was lost"
    assert [_checksum(each, sides.keys) for each in sides.lab.addresses()] == [sides.checksum] * 3, "the data differs"
    return found


def _lose_two(sides: Sides) -> Round:
    lab = sides.lab
    survivor = lab.instance("follower")
    assert survivor.agent_pid is not None
    processes.peak_mb(survivor.agent_pid)
    lab.change(pace={"boot_s": BOOT_S})
    recovery = _recovery(sides, _terminate(lab, [each for each in lab.instances() if each.id != survivor.id]))
    lab.change(pace={"boot_s": PACE.boot_s})
    return Round(recovery, *_by_hand(sides, lab.instance("follower")))


def _lose_all(sides: Sides) -> Round:
    """The side by hand uses the minute. The group launches nothing before it has ended."""
    lab = sides.lab
    launches = {"AutoScalingGroupName": SPEC.group_names[0], "ScalingProcesses": ["Launch"]}
    lab.aws("autoscaling").suspend_processes(**launches)
    terminated = _terminate(lab, lab.instances())
    by_hand = _by_hand(sides, survivor=None)
    os.sync()
    time.sleep(max(0.0, terminated + GONE_S - time.time()))
    lab.aws("autoscaling").resume_processes(**launches)
    return Round(_recovery(sides, None), *by_hand)


# ---- the agents -----------------------------------------------------------------------------------------------------


def _terminate(lab: Lab, lost: Sequence[Instance]) -> float:
    """Return the moment at which EC2 reports them all terminated."""
    os.sync()  # the recovery does not wait for what was written before it
    names = {each.id for each in lost}
    lab.aws("ec2").terminate_instances(InstanceIds=sorted(names))
    while any(each.state != "terminated" for each in lab.instances(all=True) if each.id in names):
        time.sleep(0.01)
    return time.time()


def _recovery(sides: Sides, began: float | None) -> Recovery:
    """Follow a recovery to its first write. Without `began`, it begins with the start of the last agent."""
    lab = sides.lab
    lab.wait_for("three agents", lambda lab: sum(bool(each.agent_pid) for each in lab.instances()) == 3, PATIENCE_S)
    instances = lab.instances()
    agents = [each.agent_pid for each in instances if each.agent_pid]
    booted = _wall(max(map(processes.began, agents)))
    with usage.sampling([each.folder for each in instances]) as used_since:
        written = _wall(bare.first_write([each.address for each in instances], PATIENCE_S))
    peak_mb = max(map(processes.peak_mb, agents))
    began = began or booted
    _settle(sides)
    log = phases.events(instances, began)
    seconds, story = phases.of_agents(log, began, booted, written), tuple(phases.story(log, began, written))
    used = used_since(written - _sum(seconds, phases.WORK))
    return Recovery(seconds, peak_mb, story, used, phases.tasks_run(log, written))


def _wall(monotonic: float) -> float:
    return monotonic + time.time() - time.monotonic()


def _write(lab: Lab, value: str) -> None:
    assert members.put(lab.addresses()[0], "last", value, PATIENCE_S) is not None


def _take_snapshot(lab: Lab) -> None:
    take_snapshot(lab, lab.instance("leader"), PATIENCE_S)


def _settle(sides: Sides) -> None:
    """Wait until all members serve and the generation has a snapshot. Then free the store's memory and the disk."""
    lab = sides.lab

    def keys(folder: str) -> list[str]:
        pages = sides.s3.get_paginator("list_objects_v2").paginate(Bucket=SPEC.bucket, Prefix=ROOT + folder)
        return [each["Key"] for page in pages for each in page.get("Contents", ())]

    lab.wait_agents(3, PATIENCE_S)
    for address in lab.addresses():
        bare.first_write([address], PATIENCE_S)
    number = max(each.split("/")[3] for each in keys("generations/0")).removesuffix(".json")
    lab.wait_for("a snapshot", lambda _: any(k.endswith(MANIFEST) for k in keys(f"snapshots/{number}/")), PATIENCE_S)
    for key in keys("snapshots/") + keys("log/"):
        if int(number) > 2 and key.split("/")[3] < f"{int(number) - 1:06d}":  # generation 2 began from an import
            sides.s3.delete_object(Bucket=SPEC.bucket, Key=key)
    for each in lab.instances(all=True):
        for unused in list(each.disk.glob("**/quarantine/*")) if each.living else [each.disk]:
            shutil.rmtree(unused, ignore_errors=True)


# ---- by hand --------------------------------------------------------------------------------------------------------


def _by_hand(sides: Sides, survivor: Instance | None) -> tuple[Seconds, Usage]:
    """Restore a snapshot of this member of the lab, or else the last one that was saved."""
    bench, servers = sides.bench, sides.cluster.servers
    os.sync()
    began, before, streaming_s = time.time(), usage.of_ended_children(), 0.0
    if survivor is not None:
        (etcd,) = survivor.etcd_pids
        streaming_s -= processes.cpu_seconds(etcd)
        save_by_hand(bench, f"http://{survivor.address}:2379").unlink()
        streaming_s += processes.cpu_seconds(etcd)
    saved, token = time.time(), f"restored-{time.time_ns()}"

    def restore(server: Server) -> dict[str, float]:
        fetched = bench.folder / f"{server.name}.db"
        restore_by_hand(bench, server, servers, token, fetched)
        ends = {phases.DOWNLOAD: fetched.stat().st_ctime, phases.RESTORE: time.time()}
        server.start(servers)
        ends[phases.START] = time.time()
        fetched.unlink()
        return ends

    with ThreadPoolExecutor(len(servers)) as pool:
        restored = pool.map(restore, servers)
        written = _wall(bare.first_write([each.address for each in servers], PATIENCE_S))
        second = sorted(restored, key=lambda ends: ends[phases.START])[1]
    ends = {**second, phases.ELECTION: written}
    for server in servers:
        server.kill()
        shutil.rmtree(server.data)
    used = usage.of_ended_children() - before + Usage(streaming_s)
    return phases.between(began, {phases.SOURCE: saved, **ends} if survivor else ends), used


# ---- what it says ---------------------------------------------------------------------------------------------------


def _table(kind: str, taken: Mapping[int, Sequence[Round]]) -> Table:
    """Two columns for each size, and the ratio of the agents' medians at the largest and the smallest."""

    def row(what: str, ours: Callable[[Round], float], by_hand: Sequence[str] = (), unit: str = "s") -> tuple[str, ...]:
        cells = [what]
        for each in taken.values():
            known = any(name in each[0].by_hand for name in by_hand)
            cells.append(spread([ours(one) for one in each], unit, 2 if unit == "s" else 0))
            cells.append(spread([_sum(one.by_hand, by_hand) for one in each]) if known else "")
        medians = [statistics.median(map(ours, each)) for each in taken.values()]
        return (*cells, f"{medians[-1] / medians[0]:.1f}" if len(medians) > 1 and medians[0] >= 0.05 else "")

    def timed(what: str, names: Sequence[str]) -> tuple[str, ...]:
        return row(what, lambda one: _sum(one.agents.seconds, names), names)

    def used(what: str, amount: Callable[[Usage], float], unit: str) -> tuple[str, ...]:
        cells = list(row(what, lambda one: amount(one.agents.used), unit=unit))
        cells[2::2] = [spread([amount(one.used_by_hand) for one in each], unit, 0) for each in taken.values()]
        return tuple(cells)

    shown = phases.PHASES if kind == "two" else phases.PHASES[1:]
    rounds = " and ".join(f"{len(each)} at {size} MB" for size, each in taken.items())
    return Table(
        title=f"Recovering: {TITLES[kind]}",
        how=f"Rounds: {rounds}. Default time limits. The ratio is of the agents' medians at the two sizes.",
        columns=("phase", *(f"{who}, {size} MB" for size in taken for who in ("agents", "by hand")), "ratio"),
        rows=(
            *(timed(each, [each]) for each in shown),
            timed("**the whole**", phases.PHASES),
            timed("the work after the wait", phases.WORK),
            used("… its processor time", lambda it: it.cpu_seconds, "CPU s"),
            used("… written to disk", lambda it: it.written_bytes / 1e6, "MB"),
            row("peak memory of an agent", lambda one: one.agents.peak_mb, unit="MB"),
            ("tasks of all agents", *(cell for each in taken.values() for cell in (each[0].agents.tasks, "")), ""),
        ),
    )


def _sum(seconds: Seconds, names: Sequence[str]) -> float:
    return sum(seconds.get(each, 0.0) for each in names)


if __name__ == "__main__":
    measure(versions.default(), 1, int(sys.argv[1]), kinds=sys.argv[2:] or KINDS)
