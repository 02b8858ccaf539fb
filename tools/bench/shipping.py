"""What the log archive costs while clients write: CPU, memory, bytes and requests, of the shipper and of a standby.

Three members of real etcd, a shipper beside one follower and a standby beside the other (`tools.bench.lone_shipper`).
Both reach `tools.bench.sink` through botocore. The client writes to the leader.
"""

import contextlib
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path

from agent.etcd.client import EtcdClient
from agent.model.bucket.log_archive import Assignment, ShippingState
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import ClientUrl
from agent.model.policy import Policy
from tests.kit.etcd.calls import by_leadership
from tests.kit.etcd.cluster import Server, running, wait_until
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.load import Flood, flood
from tools.bench import lone_shipper, processes, sink, values
from tools.bench.lone_shipper import LoneShipper, Usage
from tools.bench.report import Table
from tools.bench.resident import running as resident

ROUND_S = Policy(lone_shipper.CLUSTER).loop_interval.total_seconds()
WARM_UP_S = 4.0
MONTH_S = 30 * 86_400
DOLLARS_PER_1000 = {"PutObject": 0.005, "ListObjectsV2": 0.005, "GetObject": 0.0004}
"""The list prices of S3 Standard in us-east-1."""


@dataclass(frozen=True)
class Column:
    """One column of the table: the load under which it is measured."""

    title: str
    per_second: int
    value: Callable[[], bytes] = values.small_json
    most_s: float = float("inf")  # bounds the size of etcd's database


COLUMNS = (
    Column("idle", 0),
    Column("200 writes/s", 200),
    Column("1,000 writes/s", 1000),
    Column("20 MB/s", 20_000_000 // values.LARGE_BYTES, values.large_random, most_s=15),
)


@dataclass(frozen=True)
class Cost:
    """What was used during one load."""

    seconds: float
    writes: int
    shipper: Usage
    standby: Usage
    peak_mb: float

    def share(self, nanoseconds: int) -> str:
        return f"{nanoseconds / 1e7 / self.seconds:.2f} %"

    def rate(self, size_bytes: int) -> str:
        return f"{size_bytes / 1e3 / self.seconds:,.0f} kB/s"

    def requests(self, usage: Usage) -> str:
        made = (f"{usage[name] / self.seconds:.2f} {name}" for name in DOLLARS_PER_1000 if usage[name])
        return ", ".join(made) or "none"

    @property
    def dollars_a_month(self) -> float:
        """Of one shipper and two standbys."""
        usage = self.shipper + self.standby + self.standby
        return sum(usage[name] * price / 1000 for name, price in DOLLARS_PER_1000.items()) * MONTH_S / self.seconds


@dataclass(frozen=True)
class Agent:
    """A shipper's process, and the part of the agent's loop that feeds it."""

    process: LoneShipper
    server: Server
    etcd: EtcdClient
    snapshot: Manifest
    turn: int

    def round(self) -> ShippingState:
        self.process.assign(assignment(self.etcd, self.server.client_url, self.snapshot, self.turn))
        assert self.process.state.trouble is None, self.process.state
        return self.process.state.state


def assignment(etcd: EtcdClient, endpoint: ClientUrl, snapshot: Manifest, turn: int = 0) -> Assignment:
    """Return what a round of the agent beside this voter would."""
    status, generation = etcd.status(endpoint), snapshot.name.generation
    return Assignment(generation, status.cluster_id, endpoint, status.version, status.applied_index, turn, 3, snapshot)


def measure(etcd: EtcdVersion, seconds: float) -> Table:
    """One window for each load."""
    costs = []
    with _cluster(etcd) as (writer, agents):
        for each in COLUMNS:
            _cost(writer, agents, each, WARM_UP_S)
            costs.append(_cost(writer, agents, each, min(seconds, each.most_s)))
            print(f"archive, {each.title}: {costs[-1]}", flush=True)
    return _table(seconds, costs)


@contextlib.contextmanager
def _cluster(etcd: EtcdVersion) -> Iterator[tuple[Flood, list[Agent]]]:
    with contextlib.ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-")))
        environment = sink.environment(stack.enter_context(sink.running())[0])
        leader, *followers = by_leadership(stack.enter_context(running(etcd.etcd, folder, 3)))
        with resident(leader.client_url, etcd.etcd, environment) as tasks:
            snapshot = Manifest.from_json(tasks.order("take", 1)["manifest"])
        client, agents = stack.enter_context(contextlib.closing(EtcdClient())), list[Agent]()
        writer = stack.enter_context(flood(leader.client_url))
        writer.write(1, values.small_json)
        for turn, server in enumerate(followers):
            process = stack.enter_context(lone_shipper.running(server.name, server.data, environment))
            agents.append(Agent(process, server, client, snapshot, turn))
            wait_until(lambda: agents[-1].round() is not ShippingState.WAITING, "a shipper does not begin")
        yield writer, agents


def _cost(writer: Flood, agents: list[Agent], under: Column, seconds: float) -> Cost:
    """Measure one window. On a busy machine the standby may take over: the one that ships more is the shipper."""

    def rounds() -> list[Usage]:
        for each in agents:
            each.round()
        return [each.process.usage for each in agents]

    def peaks_mb() -> list[float]:
        return [processes.peak_mb(each.process.pid) for each in agents]

    writes = round(under.per_second * seconds)
    peaks_mb()
    before, began = rounds(), time.monotonic()
    with ThreadPoolExecutor(2) as pool:
        window = pool.submit(time.sleep, seconds), pool.submit(writer.write, writes, under.value, under.per_second)
        while wait(window, ROUND_S).not_done:
            rounds()
    window[1].result()
    used = [after - earlier for after, earlier in zip(rounds(), before, strict=True)]
    shipper, standby = sorted(used, key=lambda each: -each["raw_bytes"])
    return Cost(time.monotonic() - began, writes, shipper, standby, max(peaks_mb()))


ROWS: tuple[tuple[str, Callable[[Cost], str]], ...] = (
    ("writes a second, reached", lambda c: f"{c.writes / c.seconds:,.0f}"),
    ("shipper, share of one core", lambda c: c.share(c.shipper["cpu_ns"])),
    ("… reading and packing", lambda c: c.share(c.shipper["cpu_ns"] - c.shipper["s3_cpu_ns"])),
    ("… uploads", lambda c: c.share(c.shipper["s3_cpu_ns"])),
    ("standby, share of one core", lambda c: c.share(c.standby["cpu_ns"])),
    ("peak memory of the shipper's process", lambda c: f"{c.peak_mb:.0f} MB"),
    ("raft entries", lambda c: c.rate(c.shipper["raw_bytes"])),
    ("stored", lambda c: c.rate(c.shipper["stored_bytes"])),
    ("shipper, requests a second", lambda c: c.requests(c.shipper)),
    ("standby, requests a second", lambda c: c.requests(c.standby)),
    ("requests of three agents, a month", lambda c: f"${c.dollars_a_month:.2f}"),
)


def _table(seconds: float, costs: list[Cost]) -> Table:
    return Table(
        title="Log archive: the cost of shipping",
        how=f"{seconds:.0f} s for each load, on three members. A write is about 400 B of JSON;"
        f" 20 MB/s are random values of {values.LARGE_BYTES // 1000} kB, for at most {COLUMNS[-1].most_s:.0f} s."
        " CPU is that of all threads, gRPC's too. Uploads go through botocore to `tools/bench/sink.py`, without TLS."
        " Prices are $0.005 for 1,000 PUTs or listings, and $0.0004 for 1,000 GETs.",
        columns=("what", *(each.title for each in COLUMNS)),
        rows=tuple((what, *map(cell, costs)) for what, cell in ROWS),
    )
