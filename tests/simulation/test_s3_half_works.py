"""S3 answers half of all requests with 503: a first cluster forms within 30 s, and a recovery within a minute."""

import pytest

from tests.kit.selection import only
from tests.simulation.scenes.scenarios import Begin, backed_up, lose, recovers, replace_the_lost, set_faults, source
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.sim import Sim

SEEDS = [0, *(pytest.param(each, marks=pytest.mark.tier("night")) for each in range(1, 25))]


def fail_half(sim: Sim) -> None:
    sim.weather = lambda: Faults(s3_fails=0.5)
    set_faults(sim, s3_fails=0.5)


def each_agent_met_it(sim: Sim) -> bool:
    return all(each.calls["s3-503"] for each in sim.agents.values())


@pytest.mark.parametrize("instances", [3, 7])
@pytest.mark.parametrize("seed", SEEDS)
def test_the_first_cluster_forms_within_30_seconds(begin: Begin, seed: int, instances: int) -> None:
    sim = begin(seed, instances)
    fail_half(sim)
    sim.run_until(lambda: sim.formed() and sim.whole(), within=30)
    assert each_agent_met_it(sim)


@pytest.mark.parametrize(("instances", "left"), only([(3, 0), (3, 1), (5, 2)], (3, 1)))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_lost_cluster_recovers_within_a_minute(begin: Begin, seed: int, instances: int, left: int) -> None:
    """From the loss on: up to 5 s to boot, 30 s of grace at worst, and 16 s to copy and restore the data."""
    sim = backed_up(begin, seed, instances)
    sim.longest_step = 1.5
    fail_half(sim)
    lose(sim, *sim.live()[left:])
    replace_the_lost(sim, within=5)
    sim.run_until(lambda: sim.formed(2), within=60)
    recovers(sim, within=30)
    assert left or source(sim) == "snapshot"
    assert each_agent_met_it(sim)
