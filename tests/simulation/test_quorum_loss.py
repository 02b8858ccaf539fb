"""A quorum that may come back: no new generation starts, and no write is lost when it returns."""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.ids import InstanceId
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import AN_HOUR, RECOVERY, Begin, seeds, set_faults, untouched, whole
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)
LONG = 600

Harm = Callable[[Sim, list[InstanceId]], Callable[[], None]]
"""Applies a fault to two of three instances, and returns the function that ends it."""


def each(do: Callable[[InstanceId], None], names: list[InstanceId]) -> None:
    for name in names:
        do(name)


def stopped(sim: Sim, two: list[InstanceId]) -> Callable[[], None]:
    for name in two:
        sim.stop(name)
    return lambda: each(sim.reboot, two)


def isolated(sim: Sim, two: list[InstanceId]) -> Callable[[], None]:
    for name in two:
        sim.isolate(name)
    return lambda: each(sim.heal, two)


def agents_dead(sim: Sim, two: list[InstanceId]) -> Callable[[], None]:
    """Cut both off and stop their agents. The third agent must not decide for them."""
    for name in two:
        sim.kill_agent(name, after=10**6)
        sim.isolate(name)

    def undo() -> None:
        for name in two:
            sim.heal(name)
            sim.kill_agent(name)

    return undo


def agents_and_etcd_dead(sim: Sim, two: list[InstanceId]) -> Callable[[], None]:
    for name in two:
        sim.kill_agent(name, after=10**6)
        sim.kill_etcd(name)
    return lambda: each(sim.kill_agent, two)


def hidden(sim: Sim, two: list[InstanceId]) -> Callable[[], None]:
    """Stop one. Make the other unreachable and missing from every listing."""
    sim.stop(two[0])
    sim.hide(two[1])
    sim.kill_agent(two[1], after=10**6)
    for agent in sim.agents.values():
        agent.cloud.hidden.add(two[1])

    def undo() -> None:
        for agent in sim.agents.values():
            agent.cloud.hidden.clear()
        sim.heal(two[1])
        sim.kill_agent(two[1])
        sim.reboot(two[0])

    return undo


def both_hidden(sim: Sim, two: list[InstanceId]) -> Callable[[], None]:
    """Cut both off and hide them from EC2. Only the third member's list names them."""
    for name in two:
        sim.hide(name)
        sim.kill_agent(name, after=10**6)
    for agent in sim.agents.values():
        agent.cloud.hidden.update(two)

    def undo() -> None:
        for agent in sim.agents.values():
            agent.cloud.hidden.clear()
        for name in two:
            sim.heal(name)
            sim.kill_agent(name)

    return undo


def one_gone_one_stopped(sim: Sim, two: list[InstanceId]) -> Callable[[], None]:
    """Terminate one. The other's disk and the third are still a quorum."""
    sim.terminate(two[0])
    sim.stop(two[1])

    def undo() -> None:
        sim.reboot(two[1])
        sim.launch()

    return undo


def one_gone_one_shutting_down(sim: Sim, two: list[InstanceId]) -> Callable[[], None]:
    """`shutting-down` does not prove a loss: the instance may still serve."""
    sim.terminate(two[0])
    sim.shut_down(two[1])
    sim.isolate(two[1])
    sim.launch()
    return lambda: sim.heal(two[1])


HARMS = [stopped, isolated, agents_dead, agents_and_etcd_dead, hidden, both_hidden, one_gone_one_stopped]


@pytest.mark.parametrize(
    "harm", only(HARMS, isolated, agents_and_etcd_dead, hidden, one_gone_one_stopped), ids=lambda harm: harm.__name__
)
@pytest.mark.parametrize("seed", SEEDS)
def test_a_quorum_that_may_come_back_is_waited_for(begin: Begin, seed: int, harm: Harm) -> None:
    sim = whole(begin, seed, interleave=0.1)
    _, *two = sim.random.sample(sim.live(), 3)
    before = sim.acknowledged()
    undo = harm(sim, two)
    quiet = untouched(sim)
    sim.run(LONG)
    assert max(sim.records) == 1, "no new generation"
    assert untouched(sim) == quiet
    undo()
    sim.run_until(sim.whole, within=200)
    assert sim.kept() >= before
    assert max(sim.records) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_what_an_instance_reported_before_it_had_data_says_nothing_of_the_data_that_it_has(
    begin: Begin, seed: int
) -> None:
    """It reported an empty disk while waiting to join. Later it votes, and is stopped as another loses its disk."""
    sim = whole(begin, seed)
    stays, wiped, replaced = sim.random.sample(sim.live(), 3)
    sim.stop(wiped)
    sim.terminate(replaced)
    newcomer = sim.launch()
    sim.run_until(lambda: f"assembly/000001/{newcomer}.json" in sim.objects, within=60)
    sim.run(30)
    sim.reboot(wiped)
    sim.run_until(sim.whole, within=120)
    assert newcomer in sim.voters()
    sim.reboot(wiped, wipe=True)
    sim.stop(newcomer)
    sim.run(LONG)
    assert max(sim.records) == 1, "no new generation"
    sim.reboot(newcomer)
    sim.run_until(sim.whole, within=200)
    assert {stays, newcomer} <= set(sim.voters())


@pytest.mark.tier("night")
@pytest.mark.parametrize("seed", SEEDS)
def test_a_long_patient_interval_does_not_delay_a_recovery(begin: Begin, seed: int) -> None:
    """With a minute between rounds, no two reports would be fresh at once."""
    sim = whole(begin, seed, 5)
    for agent in sim.agents.values():
        agent.policy = replace(agent.policy, patient_interval=timedelta(minutes=1))
    three = sim.random.sample(sim.live(), 3)
    each(sim.stop, three)
    sim.run(AN_HOUR)
    each(sim.terminate, three)
    sim.run_until(lambda: sim.formed(2), within=RECOVERY)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_shutting_down_instance_delays_a_recovery(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    _, *two = sim.random.sample(sim.live(), 3)
    one_gone_one_shutting_down(sim, two)
    sim.run(LONG)
    assert max(sim.records) == 1
    sim.terminate(two[1])
    sim.launch()
    sim.run_until(lambda: sim.formed(2) and sim.whole(), within=240)


@pytest.mark.parametrize("service", only(["s3", "ec2"], "ec2"))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_recovery_waits_while_s3_or_ec2_is_down(begin: Begin, seed: int, service: str) -> None:
    sim = whole(begin, seed)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    for name in lost:
        sim.terminate(name)
        sim.launch()
    set_faults(sim, down={service})
    sim.run(LONG)
    assert max(sim.records) == 1
    assert sim.machines[survivor].running
    assert sim.machines[survivor].stops == 0
    set_faults(sim, down=set())
    sim.run_until(lambda: sim.formed(2) and sim.whole(), within=240)


@pytest.mark.parametrize("service", ["s3", "ec2"])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_partition_while_s3_or_ec2_is_down_restarts_no_etcd(begin: Begin, seed: int, service: str) -> None:
    sim = whole(begin, seed)
    before = sim.acknowledged()
    set_faults(sim, down={service})
    two = sim.random.sample(sim.live(), 2)
    for name in two:
        sim.isolate(name)
    sim.run(300)
    for name in two:
        sim.heal(name)
    sim.run(30)
    assert all((each.starts, each.stops) == (1, 0) for each in sim.machines.values())
    set_faults(sim, down=set())
    sim.run_until(sim.whole, within=60)
    assert sim.kept() >= before


@pytest.mark.parametrize("seed", SEEDS)
def test_short_gaps_in_ec2s_answers_prove_no_loss_after_hours_without_a_quorum(begin: Begin, seed: int) -> None:
    """All instances are old by then. EC2 denies the stopped ones for a minute at a time."""
    sim = whole(begin, seed)
    before = sim.acknowledged()
    _, *two = sim.random.sample(sim.live(), 3)
    each(sim.stop, two)
    sim.run(60)
    sim.skip(2 * AN_HOUR)
    for _ in range(3):
        sim.run(60)
        sim.forgotten.update(two)
        sim.run(60)
        sim.forgotten.clear()
    assert max(sim.records) == 1, "no new generation"
    each(sim.reboot, two)
    sim.run_until(sim.whole, within=200)
    assert sim.kept() >= before


@pytest.mark.parametrize("seed", SEEDS)
def test_an_excluded_member_that_returns_counts_again(begin: Begin, seed: int) -> None:
    """The agents still wait for a second member, and both return. Later that second one is terminated."""
    sim = whole(begin, seed)
    _, given_up, another = sim.random.sample(sim.live(), 3)
    sim.stop(given_up)
    sim.stop(another)
    sim.run(60)
    sim.exclude(given_up)
    sim.run(60)
    sim.reboot(given_up)
    sim.reboot(another)
    sim.run_until(sim.whole, within=200)
    before = sim.acknowledged()
    sim.isolate(given_up)
    sim.terminate(another)
    sim.run(LONG)
    assert max(sim.records) == 1, "no new generation"
    sim.heal(given_up)
    sim.launch()
    sim.run_until(sim.whole, within=200)
    assert sim.kept() >= before
    assert max(sim.records) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_an_excluded_member_that_returns_after_the_recovery_is_fenced(begin: Begin, seed: int) -> None:
    """With an odd seed it cannot reach the bucket at first."""
    sim = whole(begin, seed)
    survivor, gone, asleep = sim.random.sample(sim.live(), 3)
    sim.terminate(gone)
    sim.stop(asleep)
    sim.launch()
    sim.run(60)
    assert max(sim.records) == 1
    sim.exclude(asleep)
    sim.run_until(lambda: sim.formed(2), within=240)
    sim.reboot(asleep)
    sim.agents[asleep].faults.down = {"s3"} if seed % 2 else set()
    sim.run(60)
    sim.agents[asleep].faults.down = set()
    sim.run_until(sim.whole, within=120)
    assert len(sim.machines[asleep].quarantine) == 1
    assert asleep in sim.voters()
    assert survivor in sim.voters()


def followers_and_leader(sim: Sim) -> tuple[InstanceId, InstanceId, InstanceId]:
    leader = sim.leader_agent().name
    one, other = sorted(each for each in sim.live() if each != leader)
    return one, other, leader


def serves_on_and_is_cut_off_again(sim: Sim, name: InstanceId) -> None:
    sim.heal(name)
    sim.run_until(sim.whole, within=200)
    sim.run(600)
    assert max(sim.records) == 1
    sim.isolate(name)


@pytest.mark.parametrize("seed", SEEDS)
def test_old_exclusions_of_serving_members_do_not_start_a_second_cluster(begin: Begin, seed: int) -> None:
    """The partition ends before the grace has passed. Much later it recurs, without new exclusions."""
    sim = whole(begin, seed)
    cut_off, other, leader = followers_and_leader(sim)
    sim.isolate(cut_off)
    sim.run(20)
    sim.exclude(other)
    sim.exclude(leader)
    serves_on_and_is_cut_off_again(sim, cut_off)
    sim.run(120)
    assert max(sim.records) == 1, "a second cluster beside the first"


@pytest.mark.parametrize("seed", SEEDS)
def test_an_excluded_member_that_kept_serving_counts_in_the_next_loss(begin: Begin, seed: int) -> None:
    """One of two is excluded, and the agents wait for the other. Much later that one is terminated."""
    sim = whole(begin, seed)
    cut_off, other, leader = followers_and_leader(sim)
    sim.isolate(cut_off)
    sim.run(60)
    sim.exclude(leader)
    sim.run(60)
    serves_on_and_is_cut_off_again(sim, cut_off)
    sim.run(20)
    before = sim.acknowledged()
    sim.terminate(other)
    sim.run(300)
    sim.heal(cut_off)
    sim.launch()
    sim.run_until(sim.whole, within=300)
    assert sim.kept() >= before
    assert max(sim.records) == 1
