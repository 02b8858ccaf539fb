"""Recovery with unusual surviving members: damaged data, empty logs, outdated member lists, a hanging etcd."""

import pytest

from agent.model.ids import InstanceId
from tests.simulation.scenes.scenarios import (
    Begin,
    backed_up,
    decision_of,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    source,
    whole,
    will_die,
    writes_on,
)
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)


def damage(sim: Sim, name: InstanceId) -> None:
    """Corrupt the log, so that etcd no longer starts on it."""
    data = sim.machines[name].data
    assert data is not None
    data.damaged = "the write-ahead log's checksum differs"
    sim.kill_etcd(name)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_snapshot_is_restored_if_the_only_survivor_is_damaged(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    damage(sim, survivor)
    lose(sim, *lost)
    replace_the_lost(sim)
    recovers(sim)
    assert source(sim) == "snapshot"
    (kept,) = sim.machines[survivor].quarantine
    assert kept is not None, "quarantined, not deleted"


@pytest.mark.parametrize("seed", SEEDS)
def test_the_sound_one_of_two_survivors_is_the_source(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed, 5)
    bad, good, *lost = sim.random.sample(sim.live(), 5)
    lose(sim, *lost)
    damage(sim, bad)
    held = writes_on(sim, good)
    replace_the_lost(sim)
    recovers(sim)
    assert held <= sim.kept()


@pytest.mark.parametrize("seed", seeds(1))
def test_damaged_data_of_a_quorum_may_be_repaired_and_is_waited_for(begin: Begin, seed: int) -> None:
    """The wait ends when an operator excludes the damaged member."""
    sim = backed_up(begin, seed)
    good, bad, gone = sim.random.sample(sim.live(), 3)
    lose(sim, gone)
    damage(sim, bad)
    held = writes_on(sim, good)
    replace_the_lost(sim)
    sim.run(600)
    assert max(sim.records) == 1
    sim.exclude(bad)
    recovers(sim)
    assert held <= sim.kept()
    assert len(sim.voters()) == 3


@pytest.mark.parametrize("seed", SEEDS)
def test_a_joiner_with_an_empty_log_does_not_block_a_recovery(begin: Begin, seed: int) -> None:
    """Without a member list it cannot campaign."""
    sim = whole(begin, seed)
    sim.desired = 5
    joiner = sim.launch()
    will_die(sim.agents[joiner], "after", 3, lambda sim, name: sim.isolate(name))
    sim.run_until(lambda: sim.machines[joiner].running, within=60)
    data = sim.machines[joiner].data
    assert data is not None
    assert data.appended is None
    survivor, *lost = sim.random.sample([name for name in sim.live() if name != joiner], 3)
    lose(sim, *lost)
    held = writes_on(sim, survivor)
    sim.heal(joiner)
    replace_the_lost(sim)
    recovers(sim)
    assert held <= sim.kept()


@pytest.mark.parametrize("seed", seeds(1))
def test_a_list_that_is_long_out_of_date_is_waited_for_until_an_operator_speaks(begin: Begin, seed: int) -> None:
    """Five grow to seven while one is cut off. It and two others are a quorum by its list, but not by theirs."""
    sim = whole(begin, seed, 5)
    behind, *others = sorted(sim.live(), key=lambda name: name == sim.leader_agent().name)
    sim.isolate(behind)
    sim.desired = 7
    grown = [sim.launch(), sim.launch()]
    sim.run_until(lambda: len(sim.current().voters) == 7, within=120)
    sim.run(60)
    lose(sim, *others[2:], *grown)
    held = writes_on(sim, others[0])
    sim.heal(behind)
    replace_the_lost(sim)
    sim.run(600)
    assert max(sim.records) == 1
    assert not sim.promises.could_elect(sim.newest()), "it is lost, but no agent can prove it"
    assert f"{behind}: may still be elected" in decision_of(sim.agents[others[0]]).because
    sim.exclude(behind)
    recovers(sim)
    assert held <= sim.kept()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_local_etcd_that_does_not_answer_proves_no_loss(begin: Begin, seed: int) -> None:
    """An expired client certificate or a hanging etcd is not a lost quorum."""
    sim = whole(begin, seed)
    name = sim.random.choice(sim.live())
    for each in sim.live():
        if each != name:
            sim.stop(each)
    sim.agents[name].faults.down = {"etcd"}
    sim.run(300)
    sim.agents[name].faults.down = set()
    assert max(sim.records) == 1
    for each in list(sim.machines):
        if not sim.machines[each].up:
            sim.reboot(each)
    sim.run_until(sim.whole, within=120)


@pytest.mark.parametrize("seed", SEEDS)
def test_two_of_five_disks_that_return_after_a_power_failure_keep_their_writes(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, 5, interleave=0.2)
    survivors = sim.random.sample(sim.live(), 2)
    held = set()
    for name in survivors:
        held |= writes_on(sim, name)
    for name in sim.live():
        (sim.stop if name in survivors else sim.terminate)(name)
    for _ in range(3):
        sim.launch(after=sim.random.uniform(0, 60))
    sim.run(120)
    for name in survivors:
        sim.reboot(name, after=sim.random.uniform(0, 120))
    recovers(sim, within=500)
    assert held <= sim.kept()


@pytest.mark.parametrize("seed", range(8))
def test_a_volume_may_move_while_its_members_removal_is_in_flight(begin: Begin, seed: int) -> None:
    """The leader's agent finds the member silent, and then waits for EC2, which rightly reports it as terminated."""
    sim = whole(begin, seed)
    leader = sim.leader_agent()
    moved = next(name for name in sim.live() if name != leader.name)
    leader.faults.slow = 40
    sim.move_volume(moved, sim.launch(after=4))
    sim.run(60)
    leader.faults.slow = 0
    sim.run_until(sim.whole, within=240)


def survivors_that_differ_in_their_tail(sim: Sim) -> tuple[InstanceId, InstanceId] | None:
    """Return two followers with the same commit index: one with one more acknowledged write, one with a later name."""
    last = sim.current().last_acknowledged
    held = [(name, sim.machines[name].data) for name in sim.live() if name != sim.leader_agent().name]
    logs = [(name, data.appended, data.committed) for name, data in held if data is not None]
    longer = [(name, known) for name, log, known in logs if log is last and known is not last]
    shorter = [(name, known) for name, log, known in logs if log is not last]
    return next(((one, other) for one, c in longer for other, known in shorter if known is c and other > one), None)


@pytest.mark.parametrize("seed", SEEDS)
def test_of_two_that_know_the_same_commits_the_longer_log_is_the_source(begin: Begin, seed: int) -> None:
    """Three of five are lost. No survivor knows that the last write was acknowledged, and only one has it."""
    sim = whole(begin, seed, 5)
    sim.run_until(lambda: survivors_that_differ_in_their_tail(sim) is not None, within=1200)
    found = survivors_that_differ_in_their_tail(sim)
    assert found is not None
    lose(sim, *(name for name in sim.live() if name not in found))
    before = sim.acknowledged()
    replace_the_lost(sim)
    recovers(sim)
    assert source(sim) == f"survivor {found[0]}"
    assert sim.kept() >= before
