"""An agent dies between any two steps of shipping, taking over, expiring and replaying.

Each test tries one moment after the other, until the activity ends before the agent dies. So no step is left out.
"""

from collections.abc import Callable, Iterator
from itertools import count

import pytest

from tests.simulation.scenes import scenarios
from tests.simulation.scenes.archive_scenarios import (
    all_are_lost,
    archived,
    series_of,
    the_shipper,
    writes_in_the_archive,
)
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.logs import acknowledged
from tests.simulation.simulator.sim import Sim

WITH_ITS_DISK = [scenarios.the_agent_alone, pytest.param(scenarios.the_instance, marks=pytest.mark.tier("night"))]
AND_WITHOUT = [*WITH_ITS_DISK, pytest.param(scenarios.the_instance_is_terminated, marks=pytest.mark.tier("night"))]

Activity = tuple[Sim, Agent, Callable[[], bool]]
"""A fleet, the agent that is about to do something, and whether that is done."""


def deaths_in(
    activity: Callable[[], Activity], death: scenarios.Death, at_least: int, moment: str = "archive"
) -> Iterator[Sim]:
    """Yield the fleet right after the agent's death, for each moment of the activity."""
    for nth in count():
        sim, agent, is_done = activity()
        scenarios.will_die(agent, moment, nth, death)
        if not _dies_first(agent, is_done):
            assert nth >= at_least, "the activity has fewer steps than it should"
            return
        yield sim


def _dies_first(agent: Agent, is_done: Callable[[], bool]) -> bool:
    process = agent.clients
    agent.sim.run_until(lambda: agent.clients is not process or is_done(), within=120)
    return agent.clients is not process


def ships(sim: Sim, agent: Agent) -> Callable[[], bool]:
    """Return the condition that the agent has written one more chunk."""
    last = max(sim.archive.of(1), default=0)
    return lambda: any(n > last and each.chunk.header.instance == agent.name for n, each in sim.archive.of(1).items())


@pytest.mark.parametrize("death", WITH_ITS_DISK)
def test_an_agent_dies_at_any_step_of_the_first_chunk(begin: scenarios.Begin, death: scenarios.Death) -> None:
    def activity() -> Activity:
        sim = begin(0, 1, archive_interval=1)
        sim.run_until(sim.formed, within=120)
        (agent,) = sim.agents.values()
        return sim, agent, ships(sim, agent)

    for sim in deaths_in(activity, death, at_least=6):
        sim.run(30)
        sim.archive_promises.catches_up(within=40)


@pytest.mark.parametrize("death", AND_WITHOUT)
def test_the_shipper_dies_at_any_step_of_a_chunk(begin: scenarios.Begin, death: scenarios.Death) -> None:
    def activity() -> Activity:
        sim = archived(begin, 0, interleave=0.2)
        agent = sim.agents[the_shipper(sim)]
        return sim, agent, ships(sim, agent)

    for sim in deaths_in(activity, death, at_least=4):
        sim.run(2)
        sim.archive_promises.catches_up(within=10)
        assert len(series_of(sim)) == 1


@pytest.mark.parametrize("death", AND_WITHOUT)
def test_a_standby_dies_at_any_step_of_taking_over(begin: scenarios.Begin, death: scenarios.Death) -> None:
    def activity() -> Activity:
        sim = archived(begin, 0)
        standby = next(each for each in sim.agents.values() if each.name != the_shipper(sim))
        for name in sorted(set(sim.live()) - {standby.name}):
            sim.stop_agent(name)
        return sim, standby, ships(sim, standby)

    for sim in deaths_in(activity, death, at_least=10):
        sim.kill_agent(next(each for each in sim.live() if each not in sim.agents))
        sim.archive_promises.catches_up(within=15)
        assert len(series_of(sim)) == 1


@pytest.mark.parametrize("death", WITH_ITS_DISK)
def test_an_agent_dies_at_any_step_of_beginning_a_new_series(begin: scenarios.Begin, death: scenarios.Death) -> None:
    def activity() -> Activity:
        sim = archived(begin, 0, 1)
        (agent,) = sim.agents.values()
        agent.faults.down.add("s3")
        sim.run(15)
        sim.purge_log(agent.name)
        agent.faults.down.clear()
        return sim, agent, ships(sim, agent)

    for sim in deaths_in(activity, death, at_least=8):
        sim.archive_promises.catches_up(within=70)
        assert len(series_of(sim)) == 2


OF_THE_FIRST = 5
"""A chunk that only the first snapshot needs."""


@pytest.mark.parametrize("then", ["goes on", pytest.param("is lost", marks=pytest.mark.tier("night"))])
def test_an_agent_dies_at_any_step_of_an_expiry(begin: scenarios.Begin, then: str) -> None:
    def activity() -> Activity:
        sim = archived(begin, 0, 1, tune=scenarios.keep_little)
        sim.skip(60)
        sim.run_until(lambda: len(scenarios.snapshots(sim)) == 2, within=60)
        sim.run(5)
        sim.skip(60)
        sim.run_until(lambda: len(scenarios.snapshots(sim)) == 3, within=60)
        assert OF_THE_FIRST in sim.archive.of(1)
        (agent,) = sim.agents.values()
        agent.ships_at = agent.task_runner.due + agent.policy.snapshot_interval  # so that only the expiry makes calls
        return sim, agent, lambda: OF_THE_FIRST not in sim.archive.of(1)

    def check(sim: Sim) -> None:
        shipped = writes_in_the_archive(sim)
        if then == "is lost":
            all_are_lost(sim)
            sim.run_until(lambda: sim.formed(2) and sim.whole(), within=240)
            assert shipped <= sim.kept()
        else:
            sim.skip(60)
            sim.run_until(lambda: OF_THE_FIRST not in sim.archive.of(1), within=60)

    for sim in deaths_in(activity, scenarios.the_agent_alone, at_least=8):
        check(sim)


@pytest.mark.parametrize(
    ("moment", "steps"), [("archive", 12), pytest.param("task", 5, marks=pytest.mark.tier("night"))]
)
@pytest.mark.parametrize("death", AND_WITHOUT)
def test_an_agent_dies_at_any_step_of_a_replay(
    begin: scenarios.Begin, death: scenarios.Death, moment: str, steps: int
) -> None:
    def activity() -> Activity:
        sim = archived(begin, 0, 1)
        sim.archive.stage_bytes = 1000
        (new,) = all_are_lost(sim)
        return sim, sim.agents[new], lambda: len(scenarios.snapshots(sim)) == 2

    def check(sim: Sim) -> None:
        sim.run_until(lambda: 2 in sim.records, within=240)
        seed = sim.newest().seed
        assert seed is not None
        assert writes_in_the_archive(sim) == acknowledged(sim.contents[seed.sha256])

    for sim in deaths_in(activity, death, steps, moment):
        check(sim)
