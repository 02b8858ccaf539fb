"""What three agents cost while nothing happens: processor, memory and calls to AWS."""

import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.etcd.cluster import wait_until
from tests.kit.etcd.versions import EtcdVersion
from tools.bench import bare, hurried_agent, processes
from tools.bench.report import Table, spread

ROUNDS = 5

SETTLING_S = 70.0
"""After forming, the first snapshot and the first look for hazards are over by then."""

HOUR_BEGINS_S = 12 * 60
"""After the agents' start. The hour then has each hourly call once, although their intervals have jitter."""


@dataclass(frozen=True)
class Used:
    """Shares of one core in one round, in per cent."""

    agent: float
    etcd: float


def measure(etcd: EtcdVersion, seconds: float) -> Table:
    """Measure the processor for so many seconds in all, and then count the calls of one hour."""
    with tempfile.TemporaryDirectory(prefix="bench-") as name:
        mark = Path(name) / "hurry"
        command = (sys.executable, hurried_agent.__file__, str(mark), "run", "--config", "{config}")
        spec = LabSpec(instances=3, etcd=str(etcd.etcd), agent_command=command)
        lab = Lab.start(spec, Path(name) / "lab", lifeline=True)
        try:
            lab.wait_agents(3)
            bare.first_write(list(lab.addresses()))
            time.sleep(SETTLING_S)
            rows = (*_processes(lab, seconds), *_calls_of_an_hour(lab, mark))
        finally:
            lab.down()
    how = (
        f"{ROUNDS} rounds of {seconds / ROUNDS:.0f} s without a client, after {SETTLING_S:.0f} s to settle; the three "
        f"agents side by side. Then the calls of one hour, with the agents' clocks {hurried_agent.SPEED} times as fast."
    )
    return Table("Idle: a healthy three-member cluster", how, ("what", "measured"), rows)


def _processes(lab: Lab, seconds: float) -> list[tuple[str, str]]:
    pairs = [(each.agent_pid, each.etcd_pids[0]) for each in lab.instances() if each.agent_pid and each.etcd_pids]
    assert len(pairs) == 3
    members = list(zip(*(_round(pairs, seconds / ROUNDS) for _ in range(ROUNDS)), strict=True))
    return [
        ("agent, share of one core", ", ".join(spread([each.agent for each in used], "%") for used in members)),
        ("the etcd beside it", ", ".join(spread([each.etcd for each in used], "%") for used in members)),
        ("ratio", ", ".join(spread([each.agent / each.etcd for each in used], "×") for used in members)),
        ("agent, resident memory", ", ".join(f"{processes.rss_mb(pid):.0f} MB" for pid, _ in pairs)),
        ("… of it not mapped from files", ", ".join(f"{_anonymous_mb(pid):.0f} MB" for pid, _ in pairs)),
    ]


def _round(pairs: list[tuple[int, int]], seconds: float) -> list[Used]:
    before = {pid: processes.cpu_seconds(pid) for pair in pairs for pid in pair}
    time.sleep(seconds)
    return [Used(*(100 * (processes.cpu_seconds(pid) - before[pid]) / seconds for pid in pair)) for pair in pairs]


def _anonymous_mb(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().partition("RssAnon:")[2].split()[0]) * 1024 / 1e6


def _calls_of_an_hour(lab: Lab, mark: Path) -> list[tuple[str, str]]:
    """Restart the agents on a fast clock. etcd goes on, so the cluster stays healthy and idle."""
    agents = {each.id for each in lab.instances()}
    before = lab.last_call()
    mark.touch()
    for each in agents:
        lab.kill_agent(each)
    wait_until(lambda: agents <= {call["caller"] for call in lab.calls(before)}, "the agents did not start again")
    time.sleep(HOUR_BEGINS_S / hurried_agent.SPEED)
    since = lab.last_call()
    time.sleep(3600 / hurried_agent.SPEED)
    calls = Counter(f"{call['service']} {call['operation']}" for call in lab.calls(since) if call["caller"] in agents)
    parts = [(f"… of these {name}", str(count)) for name, count in sorted(calls.items())]
    return [("AWS calls an hour, whole cluster", str(calls.total())), *parts]
