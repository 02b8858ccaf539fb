"""`clusters` with 50 clusters, of which some or all cannot be reached."""

from __future__ import annotations

import json
import os
import resource
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.bench.report import Table, spread
from tests.cli.served_cluster import ServedCluster, served_cluster, status_of
from tests.kit.aws.moto_server import REAL, REGION, Gateway, client, moto_behind_a_gateway, running_moto
from tests.kit.examples.cluster import A, B, C
from tests.summary.scene import Scene

CLUSTERS = 50
UNREACHABLE = (12, CLUSTERS)


def measure(rounds: int) -> Table:
    with running_moto() as port:
        rows = tuple(_row(port, unreachable, rounds) for unreachable in UNREACHABLE)
    how = (
        f"{rounds} rounds, from the start of the process. {CLUSTERS} groups of three instances are in moto, which "
        "answers one request at a time over HTTP. A reachable instance has the agent's HTTP server, with a fixed "
        "healthy status. Of the unreachable clusters, a third each drop connection requests, accept them and never "
        "answer, or refuse them. Each round checks every verdict."
    )
    columns = ("unreachable", "first line", "last line", "CPU of the command", "AWS calls", "load average")
    return Table(f"Listing {CLUSTERS} clusters", how, columns, rows)


def _row(moto_port: int, unreachable: int, rounds: int) -> tuple[str, ...]:
    statuses = {name: status_of(Scene(), name) for name in (A, B, C)}
    with moto_behind_a_gateway(moto_port) as gateway, TemporaryDirectory() as folder, ExitStack() as stack:
        os.environ["AWS_REGION"] = REGION
        client("s3").create_bucket(Bucket=REAL, CreateBucketConfiguration={"LocationConstraint": REGION})
        for number in range(CLUSTERS):
            cluster = stack.enter_context(served_cluster(Path(folder), f"c{number:02d}", patience="1s"))
            cluster.publish()
            cluster.generation(*cluster.ids.values())
            cluster.snapshot(10)
            for name, status in statuses.items():
                if number >= unreachable:
                    cluster.serve(name, status)
                elif number % 3 < 2:
                    (ServedCluster.drop, ServedCluster.hang)[number % 3](cluster, name)
        first, last, cpu, calls, load = zip(*[_round(gateway, unreachable) for _ in range(rounds + 1)][1:], strict=True)
    return (
        str(unreachable),
        *(spread(each, "s", 1) for each in (first, last, cpu)),
        str(max(calls)),
        spread(load, "", 1),
    )


def _round(gateway: Gateway, unreachable: int) -> tuple[float, ...]:
    gateway.clear()
    began, cpu, times, found = time.monotonic(), _children_cpu(), [], Counter[str]()
    with subprocess.Popen([sys.executable, "-m", "agent.cli", "clusters", "--json"], stdout=subprocess.PIPE) as child:
        for line in child.stdout:
            if b'"health"' in line:
                times.append(time.monotonic() - began)
                cluster = json.loads(line[1:])
                is_read = cluster["health"] == "healthy" or "; snapshot " in cluster["detail"]
                found[cluster["health"] if is_read else cluster["detail"]] += 1
    assert found == Counter(healthy=CLUSTERS - unreachable, unknown=unreachable), found
    return times[0], times[-1], _children_cpu() - cpu, len(gateway.heard), os.getloadavg()[0]


def _children_cpu() -> float:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime
