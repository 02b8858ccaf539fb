"""A trouble that lasts costs each agent at most ten log lines. `make bad-day` checks short ones in the lab."""

import logging
from collections import defaultdict
from collections.abc import Callable

import pytest

from agent.model.host.disk import StartFailure, StartFailureKind
from agent.model.round import Round
from agent.telemetry.log import JsonLines
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from tests.simulation.scenes.scenarios import Begin, backed_up
from tests.simulation.simulator.sim import Sim
from tools.chaos.bad_day.judge import MOST_LINES, counted

Trouble = Callable[[Sim], Callable[[], object]]
"""Begins the trouble, and returns what ends it."""


def weather(**faults: object) -> Trouble:
    def begin(sim: Sim) -> Callable[[], object]:
        for agent in sim.agents.values():
            vars(agent.faults).update(faults)
        return lambda: [vars(agent.faults).update(vars(sim.weather())) for agent in sim.agents.values()]

    return begin


def isolated(sim: Sim) -> Callable[[], object]:
    name = sim.leader_agent().name
    sim.isolate(name)
    return lambda: sim.heal(name)


def no_quorum(sim: Sim) -> Callable[[], object]:
    frozen = sim.live()[:2]
    for name in frozen:
        sim.freeze_etcd(name)
    return lambda: list(map(sim.thaw_etcd, frozen))


def port_taken(sim: Sim) -> Callable[[], object]:
    machine = sim.leader_agent().machine
    machine.start_failure = StartFailure(StartFailureKind.PORT, "2380")
    sim.kill_etcd(machine.id)
    return lambda: setattr(machine, "start_failure", None)


TROUBLES: dict[str, Trouble] = {
    "aws-down": weather(down={"s3", "ec2", "imds"}),
    "s3-throttled": weather(throttled={"s3"}),
    "s3-denies": weather(refuse={"s3"}),
    "s3-garbled": weather(garbled={"s3"}),
    "ec2-throttled": weather(throttled={"ec2"}),
    "imds-throttled": weather(throttled={"imds"}),
    "etcd-throttled": weather(throttled={"etcd"}),
    "tasks-fail": weather(tasks_fail=1.0),
    "isolated": isolated,
    "no-quorum": no_quorum,
    "port-taken": port_taken,
}


@pytest.mark.parametrize(
    ("trouble", "minutes"),
    [
        ("imds-throttled", 3),
        ("port-taken", 5),
        *(pytest.param(each, 30, marks=pytest.mark.tier("night")) for each in TROUBLES),
    ],
)
def test_a_lasting_trouble(begin: Begin, caplog: pytest.LogCaptureFixture, trouble: str, minutes: int) -> None:
    sim = backed_up(begin, 0)
    reporters = {
        name: Reporter(a.policy, Metrics(version="0", rules=[], blockers=[])) for name, a in sim.agents.items()
    }
    told: dict[str, Round] = {}
    lines: dict[str, list[str]] = defaultdict(list)

    def tell() -> bool:
        for name, agent in sim.agents.items():
            if agent.last is not None and agent.last is not told.get(name):
                told[name] = agent.last
                caplog.clear()
                reporters[name].report_round(agent.last)
                lines[name] += counted(map(JsonLines(journal=False).format, caplog.records))
        return False

    caplog.set_level(logging.INFO, "agent")
    sim.run(10, tell)
    lines.clear()
    end = TROUBLES[trouble](sim)
    sim.run(60 * minutes, tell)
    assert any(lines.values()), "the trouble was not logged"
    end()
    sim.run(20 * minutes, tell)
    most = max(lines.values(), key=len)
    assert len(most) <= MOST_LINES, "\n".join([f"{len(most)} lines", *most[:25]])
