"""`clusters` with 50 clusters, of which some or all cannot be reached."""

import json
import os
import re
import resource
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.cli.served_cluster import ServedCluster, status_of
from tests.kit.aws.moto_server import REAL, REGION, Gateway, client, moto_behind_a_gateway, running_moto
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene
from tools.bench.report import Table, spread

CLUSTERS = 50
UNREACHABLE = (12, CLUSTERS)


def measure(rounds: int) -> Table:
    with (
        running_moto() as port,
        moto_behind_a_gateway(port) as gateway,
        TemporaryDirectory() as folder,
        ExitStack() as stack,
    ):
        os.environ["AWS_REGION"] = REGION
        client("s3").create_bucket(Bucket=REAL, CreateBucketConfiguration={"LocationConstraint": REGION})
        clusters = [_cluster(Path(folder, f"c{number:02d}"), stack) for number in range(CLUSTERS)]
        rows = tuple(_row(gateway, clusters, unreachable, rounds) for unreachable in UNREACHABLE)
    how = (
        f"Rounds: {rounds}, from the start of the process. {CLUSTERS} groups of three instances are in moto, which "
        "answers one request at a time over HTTP. A reachable instance has the agent's HTTP server, with a fixed "
        "healthy status. Of the unreachable clusters, a third each drop connection requests, accept them and never "
        "answer, or refuse them. "
        "A line is right if it says Healthy, or that no agent answers and how old the snapshot is."
    )
    columns = (
        "unreachable",
        "first line",
        "last line",
        "CPU of the command",
        "right lines",
        "AWS calls",
        "load average",
    )
    return Table(f"Listing {CLUSTERS} clusters", how, columns, rows)


def _cluster(folder: Path, stack: ExitStack) -> ServedCluster:
    folder.mkdir()
    cluster = ServedCluster(folder.name, folder, stack, "1s", tagged=True)
    cluster.publish()
    cluster.generation(*cluster.ids.values())
    cluster.snapshot(10)
    return cluster


def _row(gateway: Gateway, clusters: list[ServedCluster], unreachable: int, rounds: int) -> tuple[str, ...]:
    statuses = {name: status_of(Scene(), name) for name in (A, B, C)}
    with ExitStack() as ports:
        for number, cluster in enumerate(clusters):
            cluster.stack = ports
            for name, status in statuses.items():
                if number >= unreachable:
                    cluster.serve(name, status)
                elif number % 3 < 2:
                    (cluster.drop, cluster.hang)[number % 3](name)
        measured = [_round(gateway, unreachable) for _ in range(rounds + 1)][1:]
    first, last, cpu, right, calls, load = zip(*measured, strict=True)
    seconds = (spread(each, "s", 1) for each in (first, last, cpu))
    return str(unreachable), *seconds, str(min(right)), str(max(calls)), spread(load, "", 1)


def _round(gateway: Gateway, unreachable: int) -> tuple[float, ...]:
    gateway.clear()
    began, cpu, times, right = time.monotonic(), _children_cpu(), [], 0
    with subprocess.Popen([sys.executable, "-m", "agent.cli", "clusters", "--json"], stdout=subprocess.PIPE) as child:
        for line in child.stdout:
            if b'"health"' in line:
                times.append(time.monotonic() - began)
                found = json.loads(line[1:])
                is_read = re.fullmatch(r"no agent answers .*; snapshot .* ago", found["detail"]) is not None
                right += is_read if int(found["cluster"][1:]) < unreachable else found["health"] == "healthy"
    assert len(times) == CLUSTERS
    return times[0], times[-1], _children_cpu() - cpu, right, len(gateway.heard), os.getloadavg()[0]


def _children_cpu() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
