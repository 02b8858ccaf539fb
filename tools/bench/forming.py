"""From three empty disks to the first acknowledged write: the agents, a static etcd, and optionally a peer.

The lower bound for any agent on boto3 is `tools.bench.least_agent`, in the same lab and with our description of EC2.
etcd's first election takes a random time, so the ratios settle only after some dozens of rounds.

The agents' time runs from the start of the last agent's process; so it holds Python's start-up, IMDS, the proof of the
bucket, the assembly and the claims. A bare etcd is three processes with a static --initial-cluster.

A peer is an executable that is called with a folder, forms three members whose clients' addresses it prints in one
line, separated by spaces, as soon as it knows them, and runs until SIGTERM.
"""

import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from statistics import mean, median

from agent.aws.loader import DESCRIPTIONS
from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.etcd.versions import EtcdVersion
from tools.bench import bare, least_agent, processes
from tools.bench.report import Table, spread

LEAST_AGENT = (sys.executable, least_agent.__file__, "{config}")

SIDES = {
    "bare": "three static etcd processes",
    "least": "lower bound: ten boto3 requests on each instance, then etcd",
    "agents": "three agents, from the last one's start",
    "peer": "the peer",
}


def measure(etcd: EtcdVersion, rounds: int, peer: Path | None) -> Table:
    """Rounds in turn; the first is dropped."""
    lab = LabSpec(instances=3, etcd=str(etcd.etcd))
    least = replace(lab, agent_command=LEAST_AGENT, environment={"AWS_DATA_PATH": str(DESCRIPTIONS)})
    sides: dict[str, Callable[[Path], float]] = {
        "bare": lambda folder: _bare(etcd.etcd, folder),
        "least": lambda folder: _in_a_lab(least, folder),
        "agents": lambda folder: _in_a_lab(lab, folder),
    }
    if peer is not None:
        sides["peer"] = lambda folder: _peer(peer, folder)
    taken: dict[str, list[float]] = {name: [] for name in sides}
    for number in range(rounds + 1):
        for name, form in sides.items():
            with tempfile.TemporaryDirectory(prefix="bench-") as folder:
                seconds = form(Path(folder) / name)
            print(f"forming, round {number}: {name} {seconds:.2f} s", flush=True)
            if number > 0:
                taken[name].append(seconds)
    return _table(taken)


def _bare(etcd: Path, folder: Path) -> float:
    with bare.three(etcd, folder) as cluster:
        began = time.monotonic()
        for server in cluster.servers:
            server.start(cluster.servers)
        return bare.first_write([server.address for server in cluster.servers]) - began


def _in_a_lab(spec: LabSpec, folder: Path) -> float:
    lab = Lab.start(spec, folder, lifeline=True)
    try:
        lab.wait_agents(3)
        pids = [each.agent_pid for each in lab.instances() if each.agent_pid]
        assert len(pids) == 3
        return bare.first_write(list(lab.addresses())) - max(processes.began(pid) for pid in pids)
    finally:
        lab.down()


def _peer(peer: Path, folder: Path) -> float:
    folder.mkdir()
    began = time.monotonic()
    with subprocess.Popen([peer, folder], stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout is not None
            return bare.first_write(process.stdout.readline().split(), within_s=600) - began
        finally:
            process.terminate()
            process.wait(30)


def _table(taken: dict[str, list[float]]) -> Table:
    def row(name: str) -> tuple[str, ...]:
        ratios = (f"{middle(taken[name]) / middle(taken['bare']):.1f}" for middle in (median, mean))
        return (SIDES[name], spread(taken[name]), *ratios)

    return Table(
        title="Forming: empty disks to the first acknowledged write",
        how=f"{len(taken['bare'])} rounds.",
        columns=("what", "seconds", "ratio of medians", "ratio of means"),
        rows=tuple(map(row, taken)),
    )
