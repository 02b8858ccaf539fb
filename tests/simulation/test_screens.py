"""No screen shows a class name, a rule name or an enum's raw value, in any state of a simulated outage."""

import html
import re
from collections.abc import Callable, Iterator
from typing import get_args

import pytest

from agent.cli.plan import plan_lines
from agent.cli.status.screen import screen
from agent.model.decision import plain_names
from agent.model.decision.actions import Action
from agent.model.decision.names import external_name
from agent.model.decision.tasks import Task
from agent.model.observation import FACTS
from agent.telemetry import descriptions
from agent.telemetry.json_values import plain
from agent.telemetry.page import page
from tests.kit.internal_names import internals_in
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.sim import Sim


def screens_of(agent: Agent) -> Iterator[list[str]]:
    """Yield the lines of `status`, `plan`, the page, `history` and systemd's status."""
    summary = agent.summary()
    if summary is None or agent.last is None:
        return
    status = {"summary": plain(summary), **descriptions.round_status(agent.last, agent.status.proof)}
    yield [each.text for each in screen(status)]
    yield list(plan_lines(agent.last, agent.policy, verbose=False))
    shown = page((True, ""), (True, ""), status, paused=True).partition("<main>")[2].partition("<details>")[0]
    shown = re.sub(r'<a href="runbook#.*?</a>|<code>.*?</code>', "", shown)
    yield [html.unescape(re.sub(r"<[^>]+>", " ", shown))]
    yield [each.text for each in agent.status.summariser.history]
    yield [descriptions.status_line(agent.last)]


def two_stop(sim: Sim) -> None:
    for each in sim.live()[:2]:
        sim.stop(each)


def two_are_replaced(sim: Sim) -> None:
    for each in sim.live()[:2]:
        sim.terminate(each)
        sim.launch(after=10)


def aws_fails(sim: Sim) -> None:
    sim.kill_etcd(sim.live()[0])
    sim.isolate(sim.live()[0])
    for each in sim.agents.values():
        each.faults.down |= {"s3"}
        each.faults.refuse |= {"ec2"}


def a_disk_fails(sim: Sim) -> None:
    sim.fail_disk(sim.live()[0])


def lines_during(sim: Sim, fault: Callable[[Sim], None]) -> Iterator[list[str]]:
    sim.run_until(sim.whole, within=120)
    fault(sim)
    for seconds in (1, 2, 4, 8, 8, 8, 8, 30, 60):
        sim.run(seconds)
        for agent in list(sim.agents.values()):
            yield from screens_of(agent)


@pytest.mark.parametrize("kind", [Sim, pytest.param(KeptSim, marks=pytest.mark.tier("night"))])
@pytest.mark.parametrize("fault", [two_stop, two_are_replaced, aws_fails, a_disk_fails])
def test_no_screen_shows_internals(kind: type[Sim], fault: Callable[[Sim], None]) -> None:
    lines = {line for each in lines_during(kind(0, has_status=True), fault) for line in each}
    assert any("decision" in each for each in lines)
    assert {line: found for line in lines if (found := internals_in(line))} == {}


def test_a_stopped_instance_is_one_blocker() -> None:
    sim = Sim(0, has_status=True)
    status, *_ = list(lines_during(sim, two_stop))[-5:]
    stopped = [name for name, each in sim.machines.items() if not each.up]
    assert [sum(name in line and "EC2 says" in line for line in status) for name in stopped] == [1, 1]
    (agent,) = sim.agents.values()
    sim.run_until(lambda: "recovery waits for" in agent.last.decision.because, within=30)
    assert agent.last.decision.because.count("EC2 says") == 2


def test_a_fact_that_blocks_the_recovery_is_not_listed_again_as_unknown() -> None:
    sim = Sim(0, has_status=True)
    list(lines_during(sim, aws_fails))
    agent = sim.agents[sim.live()[0]]
    sim.run_until(lambda: "fleet" in agent.last.observation.failed_reads(), within=30)  # as the round of `plan` has
    status, plan, *_ = screens_of(agent)
    for fact in ("the newest generation:", "EC2's instance listing:", "the reports:", "exclusions:"):
        assert [sum(fact in line for line in each) for each in (status, plan)] == [1, 1], fact


@pytest.mark.parametrize("text", ["decision  Rest", "(rule rest)", "FileReport", "unknown (not-asked)", "file-report"])
def test_the_search_finds(text: str) -> None:
    assert internals_in(text)


def test_every_action_and_task_has_its_words() -> None:
    assert set(plain_names.ACTIVITIES) == {external_name(each) for each in (*get_args(Action), *get_args(Task))}
    assert set(plain_names.FACTS) <= set(FACTS)
    assert plain_names.activity("MendEverything") == "mend everything"
