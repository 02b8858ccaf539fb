"""A zone is impaired: EC2 lists no instances, and describes by ID those of the other zones.

Dead members elsewhere are replaced meanwhile. A first generation, and the proof that one is lost, wait for a whole
listing.
"""

import pytest

from agent.model.ids import InstanceId
from tests.simulation.scenes.scenarios import Begin, backed_up, impair, lose, recovers, replace_the_lost, seeds, whole
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(3)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize(("leads", "restarts"), [(True, False), (False, False), (False, True)])
def test_a_dead_member_is_replaced_while_another_zone_is_impaired(
    begin: Begin, seed: int, leads: bool, restarts: bool
) -> None:
    """The leader, whose agent removes the member, may be in the impaired zone or in another."""
    sim = whole(begin, seed)
    leader = sim.leader_agent().name
    cut_off = leader if leads else sim.random.choice([each for each in sim.live() if each != leader])
    dead = sim.random.choice([each for each in sim.live() if each not in (leader, cut_off)])
    impair(sim, sim.machines[cut_off].zone)
    if restarts:
        sim.kill_agent(leader)
    sim.terminate(dead)
    new = _launched_outside(sim, sim.machines[cut_off].zone)
    sim.run_until(lambda: sim.voters() == sim.live(), within=120)
    assert new in sim.voters()
    assert cut_off in sim.voters()


@pytest.mark.parametrize("seed", SEEDS)
def test_an_agent_that_starts_in_the_impaired_zone_waits_as_if_held(begin: Begin, seed: int) -> None:
    """It cannot read its instance's tags, and one of them may be a hold. An agent in another zone stands in."""
    sim = whole(begin, seed)
    leader = sim.leader_agent().name
    dead = next(each for each in sim.live() if each != leader)
    impair(sim, sim.machines[leader].zone)
    sim.kill_agent(leader)
    sim.terminate(dead)
    sim.run_until(lambda: sim.agents[leader].rule == "hold", within=20)
    sim.run_until(lambda: dead not in sim.voters(), within=120)
    assert not any(f"{leader} remove-departed" in line for line in sim.story)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_launching_hook_in_the_impaired_zone_does_not_time_out(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    new = sim.machines[sim.launch()]
    new.lifecycle = "Pending:Wait"
    impair(sim, new.zone)
    sim.run(120)
    beaten_at = new.beaten_at
    sim.run(60)
    assert new.beaten_at != beaten_at


def _launched_outside(sim: Sim, zone: str) -> InstanceId:
    """Launch an instance in another zone, as Auto Scaling does when it knows of the impairment."""
    new = sim.launch()
    if sim.machines[new].zone == zone:
        sim.machines[new].zone = f"{zone}-next"
    return new


@pytest.mark.parametrize("seed", SEEDS)
def test_no_first_generation_before_ec2_lists_the_fleet(begin: Begin, seed: int) -> None:
    sim = begin(seed)
    impair(sim, f"z{seed % 3}")
    sim.run(600)
    assert not sim.records
    impair(sim)
    sim.run_until(sim.whole, within=120)


@pytest.mark.parametrize("seed", SEEDS)
def test_no_loss_is_proven_before_ec2_lists_the_fleet(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    survivor, *others = sim.live()
    impair(sim, sim.machines[survivor if seed % 2 else others[0]].zone)
    lose(sim, *others)
    replace_the_lost(sim)
    sim.run(900)
    assert max(sim.records) == 1
    impair(sim)
    recovers(sim)
