"""Voters are protected from scale-in only while the quorum needs each of them."""

import pytest

from tests.simulation.scenes.scenarios import Begin, seeds, whole
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)


def protected(sim: Sim) -> list[str]:
    return [name for name in sim.live() if sim.machines[name].protected]


@pytest.mark.parametrize("seed", SEEDS)
def test_the_two_that_are_left_are_protected_until_the_third_is_back(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, protect_voters=True)
    assert protected(sim) == []
    (lost,) = sim.random.sample(sim.live(), 1)
    sim.terminate(lost)
    left = sim.live()
    sim.run_until(lambda: protected(sim) == left, within=90)
    sim.launch(after=5)
    sim.run_until(lambda: sim.whole() and protected(sim) == [], within=240)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_scale_in_ends_the_protection(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, protect_voters=True)
    (away,) = sim.random.sample(sim.live(), 1)
    sim.stop(away)
    sim.run_until(lambda: len(protected(sim)) == 2, within=90)
    sim.desired = 1
    sim.run_until(lambda: protected(sim) == [], within=200)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_protection_whose_answer_was_lost_is_released(begin: Begin, seed: int) -> None:
    """The silent member returns before the agent's next round."""
    sim = whole(begin, seed, protect_voters=True)
    leading = sim.leader_agent().name
    minding, silent = sim.random.sample([each for each in sim.live() if each != leading], 2)
    sim.freeze_etcd(silent)
    sim.agents[minding].faults.lost_replies = 1.0
    sim.run_until(lambda: minding in protected(sim), within=120)
    sim.thaw_etcd(silent)
    sim.agents[minding].faults.lost_replies = 0.0
    sim.run_until(lambda: sim.whole() and protected(sim) == [], within=300)


@pytest.mark.parametrize("seed", SEEDS)
def test_protection_is_written_only_when_it_changes(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, protect_voters=True)
    sim.terminate(sim.random.choice(sim.live()))
    sim.run(600)
    told = [line for line in sim.story if "protected" in line and "->" not in line]
    assert len(told) == 2, told
