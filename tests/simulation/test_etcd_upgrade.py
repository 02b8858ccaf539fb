"""Upgrades and downgrades of etcd's minor version, by new instances and in place."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.decision.actions import Wait
from agent.model.decision.reasons import Blocker
from agent.model.ids import InstanceId
from tests.simulation.scenes.scenarios import (
    Begin,
    alert_of,
    backed_up,
    decision_of,
    lose,
    recovers,
    seeds,
    set_faults,
    snapshots,
    whole,
)
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)
OLD, NEW = "3.5.37", "3.6.18"


def rolled_out(begin: Begin, seed: int, version: str, instances: int = 3) -> Sim:
    """Return a cluster of this version that has a snapshot."""
    sim: Sim = begin(seed, instances, image=version)
    sim.run_until(sim.whole, within=120)
    sim.run_until(lambda: bool(snapshots(sim)), within=60)
    return sim


def replace_one(sim: Sim, name: InstanceId) -> InstanceId:
    sim.terminate(name)
    return sim.launch()


def runs(sim: Sim) -> set[str]:
    return {sim.machines[name].runs for name in sim.live()}


def too_old(sim: Sim) -> list[str]:
    return [line for line in sim.story if "too old" in line]


@pytest.mark.parametrize("seed", SEEDS)
def test_an_instance_refresh_is_a_rolling_upgrade(begin: Begin, seed: int) -> None:
    sim = rolled_out(begin, seed, OLD)
    sim.image = NEW
    for name in sim.live():
        replace_one(sim, name)
        sim.run_until(sim.whole, within=600)
    assert runs(sim) == {NEW}
    sim.run(10)
    assert sim.current().version == (3, 6)
    assert sim.newest().generation == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_the_first_of_the_newer_waits_for_a_fresh_snapshot(begin: Begin, seed: int) -> None:
    """The newest snapshot, which a downgrade would need, is 15 minutes old and lacks the last changes."""
    sim = rolled_out(begin, seed, OLD)
    sim.image = NEW
    set_faults(sim, tasks_fail=1.0)
    sim.terminate(sim.live()[0])
    sim.run(900)
    name = sim.launch()
    sim.run(60)
    assert decision_of(sim.agents[name]).action == Wait(Blocker.UPGRADE)
    assert len(sim.current().members) == 2
    set_faults(sim, tasks_fail=0.0)
    sim.run_until(sim.whole, within=600)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_older_image_joins_nothing_and_leaves_no_entry(begin: Begin, seed: int) -> None:
    sim = rolled_out(begin, seed, NEW)
    sim.image = OLD
    name = replace_one(sim, sim.live()[0])
    sim.run(180)
    assert alert_of(sim.agents[name])
    assert "cannot be downgraded" in decision_of(sim.agents[name]).because
    assert len(sim.current().members) == 2
    assert not too_old(sim)
    sim.image = NEW
    replace_one(sim, name)
    sim.run_until(sim.whole, within=300)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_older_binary_is_not_started_on_newer_data(begin: Begin, seed: int) -> None:
    sim = rolled_out(begin, seed, NEW)
    name = sim.live()[-1]
    machine = sim.machines[name]
    machine.etcd = OLD
    sim.kill_etcd(name)
    starts, data = machine.starts, machine.data
    sim.run(120)
    assert (machine.starts, machine.data, len(machine.quarantine)) == (starts, data, 0)
    assert not too_old(sim)
    machine.etcd = NEW
    sim.run_until(sim.whole, within=120)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_member_is_upgraded_in_place_and_one_that_skips_a_version_is_not_started(begin: Begin, seed: int) -> None:
    sim = rolled_out(begin, seed, OLD)
    for name in sim.live():
        sim.machines[name].etcd = "3.7.5"
        sim.kill_etcd(name)
        sim.run(30)
        assert not sim.machines[name].running
        sim.machines[name].etcd = NEW
        sim.run_until(lambda name=name: sim.machines[name].running and sim.whole(), within=600)  # type: ignore[misc]
    assert runs(sim) == {NEW}


@pytest.mark.parametrize("seed", SEEDS)
def test_two_of_five_that_are_upgraded_together_do_not_wait_for_each_other(begin: Begin, seed: int) -> None:
    sim = rolled_out(begin, seed, OLD, 5)
    both = sim.random.sample(sim.live(), 2)
    for name in both:
        sim.machines[name].etcd = NEW
        sim.reboot(name)
    sim.run_until(lambda: all(sim.machines[name].running for name in both) and sim.whole(), within=600)
    assert runs(sim) == {OLD, NEW}


@pytest.mark.parametrize("taken_by", [OLD, NEW])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_half_upgraded_fleet_recovers_with_every_instance(begin: Begin, seed: int, taken_by: str) -> None:
    """Every disk is lost. The snapshot has the cluster's version, whichever member took it."""
    sim = rolled_out(begin, seed, OLD)
    sim.image = NEW
    leaves, *stay = sim.live()
    newcomer = replace_one(sim, leaves)
    sim.run_until(sim.whole, within=600)
    for name in [newcomer] if taken_by == OLD else stay:
        sim.agents[name].faults.tasks_fail = 1.0
    sim.run_until(lambda: (sim.newest_manifest().instance == newcomer) == (taken_by == NEW), within=1200)
    lose(sim, *sim.live())
    old, *new = (sim.launch() for _ in range(3))
    sim.machines[old].etcd = OLD
    sim.run_until(lambda: sim.formed(2), within=400)
    assert set(sim.newest().founders) == {old, *new}
    replace_one(sim, old)
    recovers(sim, 2, within=600)


@pytest.mark.parametrize("in_place", [False, True])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_downgrade_ends_with_a_snapshot_by_the_older_version(begin: Begin, seed: int, in_place: bool) -> None:
    sim = rolled_out(begin, seed, NEW)
    sim.current().downgrade_to, sim.image = (3, 5), OLD
    sim.run(5)
    for name in sim.live():
        if in_place:
            sim.machines[name].etcd = OLD
            sim.kill_etcd(name)
        else:
            replace_one(sim, name)
        sim.run_until(sim.whole, within=120)
    sim.run_until(lambda: sim.newest_manifest().etcd_version.startswith("3.5."), within=30)
    assert runs(sim) == {OLD}
    assert not too_old(sim)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_lost_member_is_replaced_during_a_downgrade(begin: Begin, seed: int) -> None:
    """The group still launches the newer image: the repair comes first, and the downgrade ends."""
    sim = rolled_out(begin, seed, NEW)
    sim.current().downgrade_to = (3, 5)
    sim.run(5)
    replace_one(sim, sim.live()[0])
    sim.run_until(sim.whole, within=120)
    assert sim.current().version == (3, 6)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_reboot_into_a_bad_version_is_checked_where_no_initial_member_is_left(begin: Begin, seed: int) -> None:
    """No address in the record answers then, so only EC2 shows where the quorum is."""
    sim = rolled_out(begin, seed, NEW)
    for name in sim.live():
        replace_one(sim, name)
        sim.run_until(sim.whole, within=600)
    machine = sim.machines[sim.live()[0]]
    machine.etcd = "3.6.2"
    sim.reboot(machine.id)
    sim.run(120)
    assert machine.runs == NEW
    machine.etcd = NEW
    sim.run_until(sim.whole, within=120)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_etcd_that_is_known_to_lose_writes_is_not_started(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    (name,) = sim.random.sample(sim.live(), 1)
    machine = sim.machines[name]
    sim.reboot(name)
    machine.etcd = "3.5.2"
    sim.run(60)
    assert not machine.running
    machine.etcd = sim.image
    sim.run_until(sim.whole, within=60)


def test_two_members_that_lost_their_data_do_not_wait_for_each_other_to_upgrade(begin: Begin) -> None:
    sim = backed_up(begin, 0, 5, image="3.5.37")
    for name in sim.live()[:2]:
        sim.machines[name].etcd = "3.6.18"
        sim.reboot(name, wipe=True)
    sim.run_until(sim.whole, within=400)


def test_an_interval_of_30_minutes_delays_no_upgrade_or_recovery_and_is_no_problem(begin: Begin) -> None:
    interval = timedelta(minutes=30)
    sim = backed_up(begin, 0, image=OLD, has_status=True, tune=lambda each: replace(each, snapshot_interval=interval))
    sim.run(20 * 60)
    assert not sim.leader_agent().summary().problems
    sim.image = NEW
    for name in sim.live():
        replace_one(sim, name)
        sim.run_until(sim.whole, within=150)
    assert (runs(sim), len(snapshots(sim))) == ({NEW}, 1)
    sim.run(30)
    for name in sim.live():
        replace_one(sim, name)
    recovers(sim)
