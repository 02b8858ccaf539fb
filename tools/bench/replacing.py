"""The timeline of a replacement with default settings, beside the same work by hand on bare etcd.

A random member is terminated under write load. Its replacement launches once it is removed, because on AWS a boot
takes longer than that. By hand, with perfect knowledge and without a moment's thought: kill, remove, add a learner,
start it, and promote it once it serves. Both sides are watched from outside, in the same way.
"""

import random
import shutil
import tempfile
import time
from collections.abc import Callable, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass
from datetime import timedelta
from functools import partial
from pathlib import Path

from agent.etcd.client import EtcdClient
from agent.etcd.startup import read_startup
from agent.model.faults import CallError
from lab.client import Instance, Lab
from lab.etcd import members
from lab.etcd.ledger import Ledger
from lab.spec import LabSpec
from tests.kit.etcd.cluster import Cluster
from tests.kit.etcd.versions import EtcdVersion
from tests.kit.lab.kept_volumes import no_launches
from tests.kit.lab.recovery import acted
from tools.bench import bare, processes, sink
from tools.bench.report import Table, spread

PATIENCE_S = 120.0
STEADY_S = 6.0
"""etcd changes its members only after they have been connected for 5 s."""

PHASES = (
    ("terminated", "removed"),
    ("agent started", "learner added"),
    ("learner added", "etcd started"),
    ("etcd started", "data received"),
    ("data received", "serving"),
    ("serving", "promoted"),
)
TOTALS = (("agent started", "serving"), ("agent started", "promoted"))


@dataclass(frozen=True)
class Timeline:
    """One replacement."""

    at: Mapping[str, float]  # the moments that `PHASES` names, on the monotonic clock
    failed_writes: int
    restarts: int = 0  # of the new etcd
    agent_mb: float = 0.0  # the new agent's peak memory

    def seconds(self, phase: tuple[str, str]) -> float:
        return self.at[phase[1]] - self.at[phase[0]]

    def __str__(self) -> str:
        return ", ".join(f"{each[1]} +{self.seconds(each):.2f}" for each in PHASES) + f", {self.restarts} restarts"


def measure(etcd: EtcdVersion, rounds: int, sizes_mb: list[int]) -> Table:
    """For each size of database, rounds in turn; the first is dropped."""
    sizes = sorted(sizes_mb)
    taken = [side for size_mb in sizes for side in _measure(etcd, rounds, size_mb)]
    rows = [_row(" to ".join(each), taken, lambda it, each=each: it.seconds(each)) for each in PHASES]
    rows += [_row(f"**{' to '.join(each)}**", taken, lambda it, each=each: it.seconds(each)) for each in TOTALS]
    rows.append(_row("failed writes", taken, lambda it: it.failed_writes, "", 0))
    rows.append(("rounds with a restart of etcd", *(str(sum(each.restarts for each in side)) for side in taken)))
    rows.append(_row("peak memory of the new agent", taken, lambda it: it.agent_mb, "MB", 0))
    return Table(
        title="Replacing a terminated instance, under write load",
        how=f"{rounds} rounds. The boot between the removal and the agent's start is left out. By hand, the work"
        " begins where the agent starts. Failed writes are those of a client that writes every 10 ms through the two"
        " members that stay.",
        columns=("phase", *(f"{size} MB, {side}" for size in sizes for side in ("agents", "by hand"))),
        rows=tuple(rows),
    )


def _row(
    what: str, taken: list[list[Timeline]], value: Callable[[Timeline], float], unit: str = "s", digits: int = 2
) -> tuple[str, ...]:
    found = ([value(each) for each in side] for side in taken)
    return (what, *(spread(each, unit, digits).strip() if any(each) else "none" for each in found))


def _measure(etcd: EtcdVersion, rounds: int, size_mb: int) -> tuple[list[Timeline], list[Timeline]]:
    agents, by_hand = [], []
    with tempfile.TemporaryDirectory(prefix="bench-") as name, sink.running() as (url, _):
        folder = Path(name)
        lab = Lab.start(
            LabSpec(etcd=str(etcd.etcd), environment={"AWS_ENDPOINT_URL_S3": url}), folder / "lab", lifeline=True
        )
        try:
            with bare.three(etcd.etcd, folder / "bare") as cluster:
                cluster.start()
                lab.wait_for("three voters", lambda lab: len(_voters(list(lab.addresses()))) == 3, PATIENCE_S)
                for address in (cluster.servers[0].address, lab.addresses()[0]):
                    bare.fill(address, size_mb)
                for number in range(rounds + 1):
                    time.sleep(STEADY_S / 2)
                    agents.append(_by_agents(lab))
                    time.sleep(STEADY_S / 2)  # each cluster also rests while the other is measured
                    by_hand.append(_by_hand(cluster))
                    print(f"replacing, {size_mb} MB, round {number}", flush=True)
                    print(f"  agents: {agents[-1]}\n  by hand: {by_hand[-1]}", flush=True)
        finally:
            lab.down()
    return agents[1:], by_hand[1:]


def _by_agents(lab: Lab) -> Timeline:
    before = lab.instances()
    dead = random.choice(before)
    staying = [each.address for each in before if each.id != dead.id]
    with Ledger(lambda: staying) as ledger:
        with no_launches(lab):
            at = {"terminated": time.monotonic()}
            lab.terminate(dead.id)
            _when(lambda: len(_voters(staying)) == 2)
            at["removed"] = time.monotonic()
        new = _when(lambda: _newcomer(lab, before))
        assert new.agent_pid is not None
        at["agent started"] = processes.began(new.agent_pid)
        _when(lambda: len(_list(staying)) == 3)
        at["learner added"] = time.monotonic()
        at |= _watch_start(new.address)
        _when(lambda: len(_voters(staying)) == 3)
        at["promoted"] = time.monotonic()
    return Timeline(at, len(ledger.failed), len(acted(new, "StopEtcd")), processes.peak_mb(new.agent_pid))


def _by_hand(cluster: Cluster) -> Timeline:
    dead = random.choice(cluster.servers)
    cluster.servers.remove(dead)
    staying, via = [each.address for each in cluster.servers], cluster.servers[0].client_url
    with Ledger(lambda: staying) as ledger, closing(EtcdClient()) as client:
        (old,) = client.membership(via).named(dead.name)
        at = {"terminated": time.monotonic()}
        dead.kill()
        _when(lambda: client.membership(via).find(old.id) is None or client.remove(via, old.id))
        at["removed"] = at["agent started"] = time.monotonic()
        new = cluster.new_server()
        member = _when(lambda: client.add_learner(via, new.peer_url))
        at["learner added"] = time.monotonic()
        cluster.join(new)
        at |= _watch_start(new.address)
        _when(lambda: client.promote(via, member) is None)
        at["promoted"] = time.monotonic()
    cluster.servers.append(new)
    shutil.rmtree(dead.data)
    return Timeline(at, len(ledger.failed))


def _watch_start(address: str) -> dict[str, float]:
    """Return when a new etcd opens its metrics port, has installed a snapshot or applied an entry, and answers."""
    startup = partial(read_startup, f"http://{address}:{members.METRICS_PORT}", timedelta(seconds=1))
    steps = {
        "etcd started": startup,
        "data received": lambda: startup().applied_index,
        "serving": lambda: members.status(address),
    }
    at = {}
    for name, step in steps.items():
        _when(step, every_s=0.05)
        at[name] = time.monotonic()
    return at


def _when[T](ask: Callable[[], T | None], every_s: float = 0.02) -> T:
    """Return the first answer that is true. A call that etcd refuses or misses is repeated."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        with suppress(CallError):
            if found := ask():
                return found
        assert time.monotonic() < deadline, "it did not come about"
        time.sleep(every_s)


def _list(addresses: list[str]) -> tuple[members.Member, ...]:
    return next(filter(None, (members.member_list(each, 1.0) for each in addresses)), ())


def _voters(addresses: list[str]) -> list[members.Member]:
    return [each for each in _list(addresses) if each.started and not each.is_learner]


def _newcomer(lab: Lab, before: tuple[Instance, ...]) -> Instance | None:
    known = {each.id for each in before}
    return next((each for each in lab.instances() if each.id not in known and each.agent_pid), None)
