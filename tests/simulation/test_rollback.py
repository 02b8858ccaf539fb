"""After a rollback of the disks, snapshots and recovery follow the current history."""

from datetime import timedelta

import pytest

from tests.simulation.scenes.scenarios import (
    Begin,
    backed_up,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    snapshots,
    source,
)
from tests.simulation.simulator import rollbacks
from tests.simulation.simulator.logs import acknowledged, history
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)


def put_back(begin: Begin, seed: int, instances: int = 3) -> Sim:
    """Roll back all disks. The undone history has a fresh snapshot with a higher revision, index and term."""
    sim = backed_up(begin, seed, instances)
    copy, before = sim.current().committed, len(snapshots(sim))
    for _ in range(3):
        sim.kill_etcd(sim.leader_agent().name)
        sim.run(40)
    sim.run_until(lambda: len(snapshots(sim)) > before, within=600)
    assert rollbacks.together(sim, sim.random, copy)
    return sim


def saved(sim: Sim, within: float = 45) -> None:
    sim.run_until(lambda: bool(sim.current().saved), within)


def loses_everything_and_keeps_the_living_history(sim: Sim) -> None:
    wanted = {write for each in sim.current().saved for write in acknowledged(each)}
    lose(sim, *sim.live())
    replace_the_lost(sim)
    recovers(sim)
    assert wanted <= sim.kept()
    assert not any(each.undone for each in history(sim.current().committed))


@pytest.mark.parametrize("instances", [1, 3])
@pytest.mark.parametrize("seed", SEEDS)
def test_one_snapshot_is_taken_at_once_and_a_disaster_restores_it(begin: Begin, seed: int, instances: int) -> None:
    sim = put_back(begin, seed, instances)
    saved(sim)
    sim.run(60)
    assert len(sim.current().saved) == 1
    loses_everything_and_keeps_the_living_history(sim)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_survivor_beats_the_longer_undone_snapshot(begin: Begin, seed: int) -> None:
    sim = put_back(begin, seed)
    saved(sim)
    sim.run(20)
    survivor, wanted = sim.leader_agent().name, sim.kept()
    lose(sim, *(each for each in sim.live() if each != survivor))
    replace_the_lost(sim)
    recovers(sim)
    assert source(sim) == f"survivor {survivor}"
    assert wanted <= sim.kept()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_bucket_that_is_copied_in_key_order_keeps_the_living_history(begin: Begin, seed: int) -> None:
    sim = put_back(begin, seed)
    saved(sim)
    for hours, key in enumerate(sorted((key for key in sim.objects if key.startswith("snapshots/")), reverse=True)):
        sim.objects[key] = (sim.objects[key][0], sim.now - timedelta(hours=hours))
    loses_everything_and_keeps_the_living_history(sim)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_follower_takes_the_snapshot_if_the_leaders_agent_cannot(begin: Begin, seed: int) -> None:
    sim = put_back(begin, seed)
    sim.raft.idle = True
    sim.run_until(lambda: sim.leader(sim.current()) is not None, within=60)
    sim.leader_agent().faults.tasks_fail = 1.0
    saved(sim)
    sim.raft.idle = False
    loses_everything_and_keeps_the_living_history(sim)


def test_the_promise_breaks_without_the_marks(begin: Begin) -> None:
    sim = put_back(begin, 0)
    saved(sim)
    for name in sim.snapshot_names():
        sim.objects.pop(name.bad_key, None)
    with pytest.raises(Broken, match="an undone state is restored"):
        loses_everything_and_keeps_the_living_history(sim)


@pytest.mark.parametrize("leads", [True, False])
@pytest.mark.parametrize("seed", SEEDS)
def test_one_disk_alone_undoes_nothing(begin: Begin, seed: int, leads: bool) -> None:
    sim = backed_up(begin, seed)
    sim.raft.idle = True
    sim.run(10)
    name = next(each for each in sim.live() if (each == sim.leader_agent().name) == leads)
    wanted = sim.kept()
    assert rollbacks.alone(sim, sim.random, sim.machines[name])
    sim.run_until(sim.whole, within=300)
    assert wanted <= sim.kept()
    assert len(sim.machines[name].quarantine) == (0 if leads else 1)
    assert snapshots(sim) == sim.snapshot_names()


def test_interrupted_marking_is_finished_while_nothing_is_written(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    copy, before = sim.current().committed, len(snapshots(sim))
    sim.run_until(lambda: len(snapshots(sim)) > before, within=600)
    sim.raft.idle = True
    assert rollbacks.together(sim, sim.random, copy)
    saved(sim)
    sim.run(20)
    marks = {key for key in sim.objects if key.endswith((".bad", ".undone"))}
    assert marks
    for key in marks:
        del sim.objects[key]
    for name in sim.live():
        sim.kill_agent(name)
    sim.run_until(lambda: marks <= sim.objects.keys(), within=45)
