"""An instance is in the target groups while its member serves, and deregisters before the member leaves."""

import random

import pytest

from agent.model.ids import InstanceId
from tests.simulation.scenes import scenarios
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.walks.final_state import comes_to_an_end
from tests.simulation.simulator.walks.walk import Walk, draw

SEEDS = scenarios.seeds(2)
GROUPS = ("clients", "operators")


def registered(sim: Sim) -> set[InstanceId]:
    """Return the instances that are in both target groups."""
    return set.intersection(*sim.targets.values())


def all_voters_are_targets(sim: Sim) -> bool:
    return sim.whole() and registered(sim) == set(sim.voters())


def balanced(begin: scenarios.Begin, seed: int, instances: int = 3) -> Sim:
    sim = scenarios.whole(begin, seed, instances, target_groups=GROUPS)
    sim.run_until(lambda: all_voters_are_targets(sim), within=5)
    return sim


@pytest.mark.parametrize("seed", SEEDS)
def test_targets_follow_the_voters(begin: scenarios.Begin, seed: int) -> None:
    sim = balanced(begin, seed)
    for _ in range(3):
        sim.terminate(sim.random.choice(sim.live()))
        sim.launch(after=3)
        sim.run_until(lambda: all_voters_are_targets(sim), within=240)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_terminating_voter_deregisters_before_it_leaves(begin: scenarios.Begin, seed: int) -> None:
    sim = balanced(begin, seed)
    terminating = sim.random.choice(sim.live())
    sim.launch()
    sim.terminate_with_hook(terminating)
    sim.run_until(lambda: terminating not in registered(sim), within=60)
    assert terminating in sim.voters()
    sim.run_until(lambda: not sim.machines[terminating].exists and all_voters_are_targets(sim), within=240)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_standby_is_no_target_until_it_takes_a_vote(begin: scenarios.Begin, seed: int) -> None:
    sim = balanced(begin, seed, instances=4)
    (standby,) = sim.learners()
    for group in sim.targets.values():
        group.add(InstanceId(standby))  # an operator's mistake
    sim.run_until(lambda: standby not in registered(sim), within=90)
    sim.terminate(sim.random.choice([InstanceId(each) for each in sim.voters()]))
    sim.run_until(lambda: registered(sim) == set(sim.voters()) and standby in sim.voters(), within=240)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_lost_quorum_deregisters_no_target(begin: scenarios.Begin, seed: int) -> None:
    sim = balanced(begin, seed)
    left, *lost = sim.live()
    scenarios.lose(sim, *lost)
    sim.run(20)
    assert registered(sim) == {left}
    scenarios.replace_the_lost(sim)
    scenarios.recovers(sim)
    sim.run_until(lambda: all_voters_are_targets(sim), within=60)


@pytest.mark.parametrize("seed", SEEDS)
def test_all_that_leave_at_once_stay_targets_until_others_serve(begin: scenarios.Begin, seed: int) -> None:
    sim = balanced(begin, seed)
    before = sim.live()
    for each in before:
        sim.terminate_with_hook(each)
    sim.run(30)
    assert registered(sim) >= {each for each in before if each in sim.voters()}
    for _ in before:
        sim.launch(after=3)
    sim.run_until(lambda: all_voters_are_targets(sim) and not set(before) & registered(sim), within=600)


@pytest.mark.parametrize("seed", scenarios.seeds(8))
def test_all_that_leave_while_ec2_is_silent_stay_targets(begin: scenarios.Begin, seed: int) -> None:
    sim = balanced(begin, seed)
    scenarios.set_faults(sim, refuse={"ec2"})
    sim.run(60)  # what was last read is old by now
    for each in sim.live():
        sim.terminate_with_hook(each)
    sim.run(60)
    assert registered(sim) >= set(sim.voters())


@pytest.mark.parametrize("seed", scenarios.seeds(8))
def test_spot_notices_for_all_at_once_leave_a_target_that_serves(begin: scenarios.Begin, seed: int) -> None:
    """No other instance knows of a notice, and a load balancer needs time to see that a target is not ready."""
    sim = balanced(begin, seed)
    for each in sim.live():
        sim.interrupt(each, 120)
    for _ in range(60):
        sim.run(1)
        assert registered(sim) & set(sim.voters())


@pytest.mark.parametrize("seed", SEEDS)
def test_a_failing_load_balancer_api_blocks_nothing_and_is_called_rarely(begin: scenarios.Begin, seed: int) -> None:
    sim = balanced(begin, seed)
    scenarios.set_faults(sim, refuse={"elbv2"})
    assert sum(scenarios.calls_during(sim, 600, "elbv2")) <= 3 * (600 / 15 + 1)
    terminating = sim.random.choice(sim.live())
    sim.launch()
    sim.terminate_with_hook(terminating)
    sim.run_until(lambda: not sim.machines[terminating].exists and sim.whole(), within=240)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_target_that_an_operator_removed_registers_again(begin: scenarios.Begin, seed: int) -> None:
    sim = balanced(begin, seed)
    sim.targets[GROUPS[0]].clear()
    sim.run_until(lambda: all_voters_are_targets(sim), within=90)
    assert sum(scenarios.calls_during(sim, 600, "elbv2")) <= 3 * (600 / 30 + 1), "one look an interval"


@pytest.mark.tier("night")
@pytest.mark.parametrize("seed", scenarios.seeds(8))
def test_after_a_random_walk_all_voters_are_targets(begin: scenarios.Begin, seed: int) -> None:
    sim = begin(seed, (3, 1, 5, 2)[seed // 2 % 4], interleave=0.1, target_groups=GROUPS, has_status=True)
    walk = Walk(sim, draw(random.Random(seed), 20), 0.5 * (seed % 2))
    walk.play()
    comes_to_an_end(walk)
    sim.run_until(lambda: set(sim.voters()) <= registered(sim), within=90)
    sim.run_until(lambda: registered(sim) <= {*sim.voters(), *sim.learners(), *_terminating(sim)}, within=600)


def _terminating(sim: Sim) -> list[str]:
    return [name for name in sim.live() if sim.machines[name].terminating]
