"""A generation's first seconds: how soon its writes are in the bucket, and what happens if all disks go before."""

from __future__ import annotations

import pytest

from agent.model.decision.reasons import Reason
from tests.simulation.scenes.archive_scenarios import all_are_lost, archived, series_of
from tests.simulation.scenes.scenarios import Begin, alert_of, recovers, seeds, snapshots
from tests.simulation.simulator.sim import Sim


def is_protected_by_its_first_snapshot(sim: Sim, generation: int) -> None:
    """The snapshot begins within a few rounds, and the archive is up to date at the moment when it is stored."""
    sim.run_until(lambda: sim.formed(generation), within=300)
    sim.run_until(lambda: len(sim.archive.of(generation)) > 0, within=2)
    sim.run_until(lambda: bool(snapshots(sim, generation)), within=40)
    written = sim.kept()
    sim.run(2)
    all_are_lost(sim)
    recovers(sim, generation + 1)
    assert written <= sim.kept()


@pytest.mark.parametrize("seed", seeds(4))
@pytest.mark.parametrize("instances", [1, 3])
def test_the_first_generation(begin: Begin, seed: int, instances: int) -> None:
    sim = begin(seed, instances, archive_interval=1)
    sim.keep_busy()
    is_protected_by_its_first_snapshot(sim, 1)
    assert len([each for each in series_of(sim) if each.cluster_id == series_of(sim)[0].cluster_id]) == 1


@pytest.mark.parametrize("seed", seeds(4))
def test_a_recovered_generation(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed)
    all_are_lost(sim)
    is_protected_by_its_first_snapshot(sim, 2)


@pytest.mark.parametrize("seed", seeds(4))
def test_a_quorum_that_is_lost_before_formed_json_is_not_replaced_by_an_empty_cluster(begin: Begin, seed: int) -> None:
    sim: Sim = begin(seed, 3)
    for _ in range(2):  # each agent stops right after its etcd has started
        sim.run_until(lambda: any(sim.machines[each].data for each in sim.agents), within=60)
        sim.stop_agent(next(each for each in sim.agents if sim.machines[each].data))
    assert not sim.formed()
    new = all_are_lost(sim)
    sim.run_until(lambda: any(alert_of(sim.agents[each]) is Reason.NOTHING_TO_RESTORE for each in new), within=300)
    sim.run(120)
    assert list(sim.records) == [1]
