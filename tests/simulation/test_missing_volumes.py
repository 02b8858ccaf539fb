"""A recovery waits for a kept volume. An operator takes the steps that `status` gives, and the cluster returns."""

import pytest

from agent.model.decision.advice import Do, Step
from agent.model.decision.reasons import Reason
from agent.model.ids import InstanceId
from tests.kit.examples.advice import brief
from tests.simulation.scenes.scenarios import alert_of
from tests.simulation.simulator.kept import VOLUME_WAIT, KeptSim
from tests.simulation.simulator.walks.boot_faults import heals_without
from tests.simulation.simulator.walks.walk import Walk

EARLY, LATE = 150, VOLUME_WAIT + 90
before_and_after_the_alert = pytest.mark.parametrize(
    "waited", [EARLY, pytest.param(LATE, marks=pytest.mark.tier("night"))]
)


def a_cluster() -> KeptSim:
    sim = KeptSim(0, has_status=True)
    sim.run_until(sim.whole, within=120)
    sim.run(60)
    return sim


def advice_on(sim: KeptSim, name: InstanceId, waited: float) -> tuple[Step, ...]:
    sim.run(waited)
    sim.run_until(lambda: waited < VOLUME_WAIT or alert_of(sim.agents[name]) is Reason.VOLUME_MISSING, within=30)
    summary = sim.agents[name].summary()
    assert sum("vol-" in each.what for each in summary.problems) == 1, summary.problems
    return summary.advice


def follow(sim: KeptSim, advice: tuple[Step, ...]) -> None:
    """The group replaces a terminated instance in its emptiest zone."""
    for step in (each for each in advice if not each.only_if):
        for name in step.instances if step.do is Do.START else ():
            sim.reboot(name)
        for name in step.instances if step.do is Do.TERMINATE else ():
            sim.terminate(name)
            sim.launch(after=30)
        if step.do is Do.LAUNCH:
            sim.desired, sim.zones = sim.desired + 1, [step.zone]
            sim.launch(after=30)
        for volume in step.command[3::2]:
            sim.exclude(volume)


def serves_again(sim: KeptSim) -> None:
    sim.run_until(lambda: (lineage := sim.lineage_of(sim.newest())) is not None and sim.leader(lineage), within=600)
    sim.run(60)
    assert sim.acknowledged() <= sim.kept()


def test_a_stopped_instance_is_named_and_started() -> None:
    sim = a_cluster()
    stopped, replaced, stays = sim.live()
    sim.stop(stopped)
    sim.terminate(replaced)
    sim.launch(after=30)
    advice = advice_on(sim, stays, LATE)
    assert brief(advice) == [f"start {stopped}"]
    follow(sim, advice)
    serves_again(sim)
    assert max(sim.records) == 1


@before_and_after_the_alert
def test_a_full_group_needs_a_launch_in_the_zone_of_the_volume(waited: float) -> None:
    sim = a_cluster()
    away, replaced, stays = sim.live()
    volume, zone = sim.volume_of(away), sim.machines[away].zone
    sim.zones.remove(zone)
    for each in (away, replaced):
        sim.terminate(each)
    sim.run(30)
    for _ in range(2):
        sim.launch(after=30)
    advice = advice_on(sim, stays, waited)
    assert brief(advice) == [f"launch {zone}", f"or run recover --exclude {volume}, with loss"]
    follow(sim, advice)
    sim.run(20)
    assert [each.do for each in sim.agents[stays].summary().advice if not each.only_if] != [Do.LAUNCH]
    serves_again(sim)


@pytest.mark.parametrize("instances", [1, 2])
def test_a_walks_second_fault_ends_with_a_launch_if_the_group_has_chosen_another_zone(instances: int) -> None:
    sim = KeptSim(0, instances, has_status=True)
    sim.run_until(sim.whole, within=120)
    sim.run(60)
    walk = Walk(sim, ())
    victims = walk.counted()
    for each in victims:
        sim.terminate(each.id)
    sim.ties = ["z2"]  # it has no volume
    walk.fill()

    heals_without(walk, victims)

    assert "advice: launch" in walk.met
    assert sim.acknowledged() <= sim.kept()


@pytest.mark.tier("night")
def test_an_empty_instance_in_the_way_is_terminated() -> None:
    sim = a_cluster()
    away, replaced, stays = sim.live()
    volume = sim.volume_of(away)
    sim.stuck.add(volume)
    for each in (away, replaced):
        sim.terminate(each)
    sim.run(30)
    newcomers = [sim.launch(), sim.launch()]
    in_the_way = next(each for each in newcomers if sim.machines[each].zone == sim.machines[away].zone)
    sim.run(VOLUME_WAIT + 120)  # it gives up, and creates a volume
    stuck = advice_on(sim, stays, LATE)
    assert (brief(stuck), stuck[0].what.split(",")[0]) == (["repair"], f"detach {volume} from {away}")
    sim.stuck.clear()
    advice = advice_on(sim, stays, EARLY)
    assert brief(advice)[0] == f"terminate {in_the_way}"
    follow(sim, advice)
    serves_again(sim)


@before_and_after_the_alert
def test_deleted_volumes_are_excluded_and_no_instance_is_terminated(waited: float) -> None:
    sim = a_cluster()
    *deleted, stays = sim.live()
    volumes = sorted(map(sim.volume_of, deleted))
    for each in volumes:
        sim.destroy(each)
    sim.run(30)
    for _ in volumes:
        sim.launch(after=30)
    advice = advice_on(sim, stays, waited)
    assert brief(advice) == [f"run recover --exclude {volumes[0]} --exclude {volumes[1]}, with loss", "or repair"]
    follow(sim, advice)
    sim.run_until(lambda: max(sim.records) == 2 and sim.whole(), within=600)
