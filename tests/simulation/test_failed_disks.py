"""Disks that refuse writes: no instance retries in silence, and a failed kept volume ends up retired."""

import pytest

from agent.model.decision.reasons import Reason
from agent.model.ids import InstanceId
from tests.kit.selection import only
from tests.simulation.scenes import scenarios
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.sim import Sim


def keeps_alerting(sim: Sim, name: InstanceId) -> None:
    """The alert must outlast the minute for which the shipped Prometheus rule waits."""
    sim.run_until(lambda: scenarios.alert_of(sim.agents[name]) is Reason.DISK_FAILS, 120)
    seen = []
    for _ in range(60):
        sim.run(5)
        seen.append(scenarios.alert_of(sim.agents[name]) is Reason.DISK_FAILS)
    assert sum(seen) >= 55


def has_healed(sim: Sim) -> bool:
    return sim.whole() and not any(sim.machines[each].disk_fails for each in sim.live())


@pytest.mark.parametrize("seed", scenarios.seeds(5))
def test_a_failed_volume_is_retired_before_the_replacement_can_take_it(seed: int) -> None:
    sim = scenarios.whole(KeptSim, seed, replace_unhealthy=True)
    sick = scenarios.a_follower(sim)
    volume, written = sim.volume_of(sick), sim.acknowledged()
    sim.fail_disk(sick)
    sim.run_until(lambda: sim.machines[sick].may_go, 60)
    assert sim.is_retired(volume)
    sim.run_until(lambda: has_healed(sim), 120)
    assert len(sim.machines) == 4
    assert sim.kept() >= written


@pytest.mark.parametrize("certified", only([False, True], False))
@pytest.mark.parametrize("seed", scenarios.seeds(3))
def test_a_failed_volume_that_has_moved_is_retired_by_its_next_instance(seed: int, certified: bool) -> None:
    sim = scenarios.whole(KeptSim, seed, replace_unhealthy=True, certified=certified)
    sick = scenarios.a_follower(sim)
    volume = sim.volume_of(sick)
    sim.fail_disk(sick)
    scenarios.lose(sim, sick)
    scenarios.replace_the_lost(sim)
    sim.run_until(lambda: has_healed(sim), 300)
    assert sim.is_retired(volume)


def test_a_launching_instance_with_a_failed_volume_abandons_its_launch() -> None:
    sim = scenarios.whole(KeptSim, 0, replace_unhealthy=True)
    sick = scenarios.a_follower(sim)
    volume = sim.volume_of(sick)
    sim.fail_disk(sick)
    scenarios.lose(sim, sick)
    new = sim.launch()
    sim.machines[new].lifecycle = "Pending:Wait"
    sim.run_until(lambda: not sim.machines[new].exists, 120)
    assert sim.is_retired(volume)


def test_a_failed_volume_that_has_moved_alerts_until_the_operator_terminates_its_instance() -> None:
    sim = scenarios.whole(KeptSim, 0)
    sick = scenarios.a_follower(sim)
    sim.fail_disk(sick)
    scenarios.lose(sim, sick)
    (new,) = scenarios.replace_the_lost(sim, within=0)
    sim.run(10)
    keeps_alerting(sim, new)
    sim.terminate_with_hook(new)
    sim.launch()
    sim.run_until(lambda: has_healed(sim), 120)


def test_a_failed_volume_that_the_quorum_needs_is_not_retired() -> None:
    sim = scenarios.whole(KeptSim, 0, replace_unhealthy=True)
    sick, away, _ = sim.live()
    volume, member = sim.volume_of(sick), scenarios.members(sim)[sick]
    sim.stop(away)
    sim.fail_disk(sick)
    sim.terminate_with_hook(sick)
    sim.launch()
    sim.run(300)
    assert not sim.is_retired(volume)
    assert member in scenarios.members(sim).values()


@pytest.mark.parametrize("replaces", [False, True])
def test_a_new_instance_with_a_failed_disk_alerts_or_is_replaced(begin: scenarios.Begin, replaces: bool) -> None:
    sim = scenarios.whole(begin, 0, replace_unhealthy=replaces)
    scenarios.lose(sim, scenarios.a_follower(sim))
    new = sim.launch()
    sim.fail_disk(new)
    if not replaces:
        keeps_alerting(sim, new)
        sim.repair_disks()
    sim.run_until(lambda: has_healed(sim), 120)
    assert (new in sim.live()) is not replaces


def test_a_failed_disk_of_an_older_generation_is_replaced_without_a_fence(begin: scenarios.Begin) -> None:
    sim = scenarios.backed_up(begin, 0, replace_unhealthy=True)
    old, *others = sim.live()
    sim.stop(old)
    scenarios.lose(sim, *others)
    scenarios.replace_the_lost(sim)
    sim.run(120)
    sim.exclude(old)
    scenarios.recovers(sim)
    sim.fail_disk(old)
    sim.reboot(old)
    sim.run_until(lambda: not sim.machines[old].exists and has_healed(sim), 300)
