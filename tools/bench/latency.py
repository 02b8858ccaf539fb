"""What clients feel of backups: the latency of puts and linearizable reads under a steady load.

All requests go to the follower whose agent takes the snapshots and tests them. They are sent at a fixed rate, without
waiting for answers, so a pause counts once for each request that it delays. The agents do the work on their schedule.
"""

import contextlib
import itertools
import random
import subprocess
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from agent.etcd.library import grpc
from agent.etcd.protobuf_fields import encode_bytes
from lab.aws.foundation import client
from lab.client import Instance, Lab
from lab.spec import REGION
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.cluster_bucket import first_in_turn
from tests.kit.lab.harness import stop_agent, wait_until
from tools.bench import scheduled, sink
from tools.bench.report import Table
from tools.bench.scheduled import PATIENCE_S, Period
from tools.bench.values import small_json

PER_SECOND, VALUE_BYTES = 200, 200
QUIET_S, TURN_S, INTERVAL_S = 5.0, 30.0, 30
KINDS = ("Put", "Range")
BARE, IDLE, SAVE = "no agent", "idle agents", "`etcdctl snapshot save`"
SNAPSHOT, TEST = "a scheduled snapshot", "a restore test, with its replay"


@dataclass(frozen=True)
class Request:
    kind: str
    sent: float
    seconds: float
    failed: bool


def measure(etcd: EtcdVersion, rounds: int, keys: int) -> Table:
    """The agent's first snapshot is dropped: its agent has just restarted."""
    with tempfile.TemporaryDirectory(prefix="bench-") as name, sink.running() as (url, _):
        folder = Path(name)
        spec = scheduled.spec(etcd, url, folder)
        lab = Lab.start(spec, folder / "lab", lifeline=True)
        try:
            scheduled.fill(lab, keys, lambda: small_json()[:VALUE_BYTES])
            member = lab.instance(first_in_turn(lab))
            with _load(member.address, keys) as requests:
                periods = _without_work(lab, rounds) | _snapshots(lab, member, etcd, rounds, folder)
                began = scheduled.restart(lab, member, "snapshots.drill_interval=1d")
                tested, size_bytes = scheduled.ended(member, "Drill", began)
                written = scheduled.written_bytes(lab.instance(member.id))
            print(scheduled.passed_test(client("s3", url, region=REGION), spec))
        finally:
            lab.down()
    how = (
        f"Three members with {keys:,} keys ({size_bytes / 1e6:.0f} MB). Each second, {PER_SECOND} puts and"
        f" {PER_SECOND} linearizable reads go to the follower that is backed up. {rounds} rounds, taken together, and"
        f" one restore test. The first two rows alternate."
        f" Idle agents ship the log archive, also beside `etcdctl`."
        f" The restore test wrote {written / 1e6:.0f} MB, {written / size_bytes:.1f} times the database."
    )
    return _table(how, {**periods, TEST: [tested]}, requests)


@contextlib.contextmanager
def _during(periods: list[Period]) -> Iterator[None]:
    began = time.time()
    yield
    periods.append((began, time.time()))


def _without_work(lab: Lab, rounds: int) -> dict[str, list[Period]]:
    """Stop and start the agents in turns, so that the machine's own pauses fall on both. They run at the end."""
    periods: dict[str, list[Period]] = defaultdict(list)
    for _ in range(rounds):
        for each in lab.instances():
            stop_agent(lab, each)
        time.sleep(QUIET_S)
        with _during(periods[BARE]):
            time.sleep(TURN_S)
        scheduled.start_agents(lab)
        time.sleep(TURN_S)  # the shipper catches up
        with _during(periods[IDLE]):
            time.sleep(TURN_S)
    return periods


def _snapshots(lab: Lab, member: Instance, etcd: EtcdVersion, rounds: int, folder: Path) -> dict[str, list[Period]]:
    periods: dict[str, list[Period]] = defaultdict(list)
    scheduled.ended(member, "TakeSnapshot", scheduled.restart(lab, member, f"snapshots.interval={INTERVAL_S}s"))
    for number in range(rounds):
        time.sleep(QUIET_S)  # for the agent's work after a snapshot
        save = [etcd.etcdctl, f"--endpoints={member.address}:2379", "snapshot", "save", folder / "saved.db"]
        with _during(periods[SAVE]):
            subprocess.run(save, check=True, capture_output=True)
        periods[SNAPSHOT].append(scheduled.ended(member, "TakeSnapshot", periods[SAVE][-1][0])[0])
        assert periods[SNAPSHOT][-1][0] > periods[SAVE][-1][1], "the two snapshots overlap: the machine is too busy"
        print(f"latency, round {number + 1}", flush=True)
    return periods


@contextlib.contextmanager
def _load(address: str, keys: int) -> Iterator[list[Request]]:
    """Send requests during the block. The list is complete at its end."""
    requests: list[Request] = []
    over = threading.Event()

    def note(kind: str, sent: float, call: Any) -> None:
        requests.append(Request(kind, sent, time.time() - sent, call.exception() is not None))

    def send() -> None:
        with grpc.insecure_channel(f"{address}:2379", [("grpc.enable_http_proxy", 0)]) as channel:
            methods, began = {each: channel.unary_unary(f"/etcdserverpb.KV/{each}") for each in KINDS}, time.time()
            for number, kind in enumerate(itertools.cycle(KINDS)):
                if over.wait(max(0.0, began + number / PER_SECOND / len(KINDS) - time.time())):
                    break
                value = encode_bytes(2, small_json()[:VALUE_BYTES]) if kind == "Put" else b""
                done = partial(note, kind, time.time())
                methods[kind].future(
                    encode_bytes(1, scheduled.key(random.randrange(keys))) + value, 60
                ).add_done_callback(done)
            wait_until(lambda: len(requests) == number, PATIENCE_S, "the last answers")

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield requests
    finally:
        over.set()
        thread.join()


def _table(how: str, periods: dict[str, list[Period]], requests: Sequence[Request]) -> Table:
    rows, figures = [], dict[str, list[float]]()
    for what, found in periods.items():
        within = [each for each in requests if any(since <= each.sent <= until for since, until in found)]
        by_kind = (sorted(each.seconds for each in within if each.kind == kind) for kind in KINDS)
        figures[what] = [figure for each in by_kind for figure in (each[len(each) * 99 // 100], each[-1])]
        lasts, failed = sum(until - since for since, until in found) / len(found), sum(each.failed for each in within)
        rows.append((what, f"{lasts:.1f} s", *(f"{each * 1000:.0f} ms" for each in figures[what]), str(failed)))
    ratios = (f"{ours / theirs:.2f}" for ours, theirs in zip(figures[SNAPSHOT], figures[SAVE], strict=True))
    rows.insert(-1, ("… its ratio to `etcdctl`", "", *ratios, ""))
    columns = ("beside", "lasts", "put, 99th percentile", "put, maximum", "read, 99th percentile", "read, maximum")
    return Table("Latency: what clients feel of backups", how, (*columns, "failed"), tuple(rows))
