"""Kept volumes over time: moves, total losses, zones, copies, refreshes, and deaths between any two steps."""

import pytest

from agent.model.decision.reasons import Reason
from agent.model.ids import InstanceId
from tests.kit.selection import only
from tests.simulation.scenes.fixtures import LAST_LINES, Kept
from tests.simulation.scenes.scenarios import alert_of, lose, recovers, replace_the_lost, seeds
from tests.simulation.simulator.kept import VOLUME_WAIT, KeptSim, nothing_is_lost
from tests.simulation.simulator.walks.features import Feature
from tests.simulation.simulator.walks.seeds import play, trial_of


def alerts_on_missing_volume(sim) -> bool:
    return Reason.VOLUME_MISSING in map(alert_of, sim.agents.values())


def comes_to_rest(sim: KeptSim, *gone: InstanceId, within: float = 400) -> None:
    sim.run_until(lambda: not any(sim.machines[each].exists for each in gone) and sim.whole(), within)


def never_loses_the_quorum(sim: KeptSim) -> None:
    def check(_rule: str) -> None:
        assert sim.leader(sim.current()) is not None

    sim.after_round = check


def in_use(sim: KeptSim) -> set[str]:
    return {each for each in sim.machine_of if sim.entry(each) is not None and not sim.is_retired(each)}


@pytest.mark.parametrize("instances", only([1, 2, 3, 5], 1, 3))
def test_a_terminated_member_returns_with_its_volume(kept: Kept, instances: int) -> None:
    sim = kept(0, instances)
    members, gone = set(sim.current().members), sim.live()[0]
    sim.terminate(gone)
    sim.launch(after=60)
    comes_to_rest(sim, gone)
    assert nothing_is_lost(sim)
    assert (set(sim.current().members) == members) is (instances != 2), "only one of two voters is no quorum"


@pytest.mark.parametrize("seed", seeds(4))
def test_all_instances_end_at_once(kept: Kept, seed: int) -> None:
    sim = kept(seed, (3, 5)[seed % 2])
    lose(sim, *sim.live())
    replace_the_lost(sim, within=120)
    recovers(sim, within=300)
    assert nothing_is_lost(sim)


def test_a_lost_quorum_waits_for_the_volume_with_the_longest_log(kept: Kept) -> None:
    sim = kept(0)
    behind, *ahead = sim.live()
    sim.isolate(behind)
    sim.run(30)
    lose(sim, *ahead)
    sim.heal(behind)
    sim.run(300)
    assert max(sim.records) == 1
    replace_the_lost(sim)
    recovers(sim)
    assert nothing_is_lost(sim)


def test_a_zone_that_is_lost_for_good_costs_one_member(kept: Kept) -> None:
    sim = kept(0)
    gone, volume = sim.live()[0], sim.volume_of(sim.live()[0])
    sim.zones.remove(sim.machines[gone].zone)
    never_loses_the_quorum(sim)
    sim.terminate(gone)
    sim.launch(after=30)
    comes_to_rest(sim, gone, within=120)
    assert sim.is_retired(volume)
    assert sim.machine_of[volume].data is not None


def test_without_a_quorum_a_lost_zone_needs_an_exclusion(kept: Kept) -> None:
    sim = kept(0)
    volume = sim.volume_of(sim.live()[0])
    sim.zones.remove(sim.machine_of[volume].zone)
    lose(sim, *sim.live())
    replace_the_lost(sim)
    assert sim.run_until(lambda: alerts_on_missing_volume(sim), within=VOLUME_WAIT + 90) >= VOLUME_WAIT
    sim.run(120)
    assert max(sim.records) == 1
    sim.exclude(InstanceId(volume))
    recovers(sim)
    assert nothing_is_lost(sim), "a majority of the disks survived"
    sim.run_until(lambda: sim.is_retired(volume), within=120)


def test_a_zone_that_returns_after_an_hour_finds_its_volume_retired(kept: Kept) -> None:
    sim = kept(0)
    gone, volume = sim.live()[0], sim.volume_of(sim.live()[0])
    sim.terminate(gone)
    assert sim.run_until(lambda: gone not in sim.voters(), within=VOLUME_WAIT + 60) >= VOLUME_WAIT
    sim.run(3000)
    new = sim.launch(after=30)
    sim.attaching.remove(new)  # an operator attaches the retired volume
    sim.machines[new].take_disk_of(sim.machines[gone])
    sim.machines[new].volume, sim.machine_of[volume] = volume, sim.machines[new]
    sim.kill_agent(new)
    comes_to_rest(sim)
    assert len(sim.machines[new].quarantine) == 1
    assert volume in in_use(sim)
    assert nothing_is_lost(sim)


@pytest.mark.parametrize("others_end", [False, pytest.param(True, marks=pytest.mark.tier("night"))])
def test_a_volume_from_an_older_ebs_snapshot_never_starts(kept: Kept, others_end: bool) -> None:
    sim = kept(0)
    first = sim.live()[0]
    original, snapshot = sim.volume_of(first), sim.ebs_snapshot(first)
    sim.run(60)
    sim.destroy(original)
    copy = sim.restore(snapshot)
    if others_end:
        lose(sim, *sim.live())
    replace_the_lost(sim)
    if others_end:
        sim.run_until(lambda: alerts_on_missing_volume(sim), within=VOLUME_WAIT + 90)
        sim.exclude(InstanceId(original))
    comes_to_rest(sim, first)
    assert len(sim.machine_of[copy].quarantine) == 1
    assert nothing_is_lost(sim)


@pytest.mark.parametrize("has_handover_unit", [True, False])
def test_instances_that_terminate_together_move_one_at_a_time(kept: Kept, has_handover_unit: bool) -> None:
    sim = kept(1)
    members, old, sim.has_handover_unit = set(sim.current().members), sim.live(), has_handover_unit
    never_loses_the_quorum(sim)
    for each in old:
        sim.terminate_with_hook(each)
    for _ in old:
        sim.launch(after=40)
    comes_to_rest(sim, *old)
    assert set(sim.current().members) == members
    assert sim.created == 3


def test_scaling_to_zero_fences_nothing(kept: Kept) -> None:
    sim = kept(0)
    old, sim.desired = sim.live(), 0
    for each in old:
        sim.terminate_with_hook(each)
    sim.run_until(lambda: not sim.live(), within=60)
    assert all(sim.machines[each].data is not None and not sim.machines[each].quarantine for each in old)
    sim.desired = 3
    replace_the_lost(sim)
    recovers(sim)
    assert nothing_is_lost(sim)


@pytest.mark.parametrize("seed", seeds(4))
def test_a_mixed_cluster_scales_to_zero_and_back(kept: Kept, seed: int) -> None:
    sim = kept(seed)
    first, sim.keeps = sim.live()[0], False
    sim.terminate_with_hook(first)
    sim.launch(after=10)
    comes_to_rest(sim, first)
    sim.desired = 0
    for each in sim.live():
        sim.terminate_with_hook(each)
    sim.run_until(lambda: not sim.live(), within=180)
    sim.desired, sim.keeps = 3, True
    replace_the_lost(sim)
    comes_to_rest(sim)  # in the same generation if the last voter had a kept volume
    assert nothing_is_lost(sim)


def test_scaling_in_retires_the_surplus_volumes(kept: Kept) -> None:
    sim = kept(0, 5)
    surplus, sim.desired = sim.live()[3:], 3
    for each in surplus:
        sim.terminate_with_hook(each)
    comes_to_rest(sim, *surplus)
    assert in_use(sim) == {sim.volume_of(InstanceId(each)) for each in sim.voters()}


@pytest.mark.parametrize("launches_first", only([True, False], True))
def test_a_refresh_goes_from_one_way_to_the_other_and_back(kept: Kept, launches_first: bool) -> None:
    sim = kept(0, keeps=False)
    never_loses_the_quorum(sim)
    for keeps in (True, True, False):
        sim.keeps = keeps
        for old in sim.live():
            if launches_first:
                sim.launch()
                sim.run(60)
            sim.terminate_with_hook(old)
            if not launches_first:
                sim.launch(after=30)
            comes_to_rest(sim, old)
        sim.run(120)
        assert in_use(sim) == {sim.machines[each].volume for each in sim.live()} - {None}
        assert len(in_use(sim)) == 3 * keeps
    assert nothing_is_lost(sim)


def test_a_newcomer_that_keeps_no_volume_does_not_wait_for_one(kept: Kept) -> None:
    sim = kept(0)
    gone, sim.keeps = sim.live()[0], False
    sim.terminate(gone)
    sim.launch(after=10)
    comes_to_rest(sim, gone, within=90)


def test_an_instance_with_an_empty_volume_makes_way(kept: Kept) -> None:
    sim = kept(0)
    first, second, _ = sim.live()
    sim.stop(first)
    sim.stop(second)
    sim.launch()  # a group that launches first
    sim.run(30)
    lose(sim, first, second)
    sim.zones = ["z1"]
    sim.launch()
    sim.zones = ["z0"]
    recovers(sim)
    assert nothing_is_lost(sim)


EFFECTS = {"leaves": 3, "arrives": 4, "retires": 2}
"""Heartbeat, stop, handover; entry, peer URL, identity file, start; retirement, removal."""


@pytest.mark.parametrize("moment", [pytest.param("crash_before", marks=pytest.mark.tier("night")), "crash_after"])
@pytest.mark.parametrize(("who", "effect"), [(who, each) for who, count in EFFECTS.items() for each in range(count)])
def test_an_instance_ends_between_any_two_steps_of_a_move(kept: Kept, who: str, effect: int, moment: str) -> None:
    sim = kept(effect)
    leader = sim.leader_agent().name
    old = next(each for each in sim.live() if each != leader)
    if who == "retires":
        sim.zones.remove(sim.machines[old].zone)
    sim.terminate_with_hook(old)
    new = sim.launch(after=15)
    victim = {"leaves": old, "arrives": new, "retires": leader}[who]
    sim.run_until(lambda: victim in sim.agents, within=120)

    def end() -> None:
        sim.terminate(victim)
        if victim != old:
            sim.zones = [sim.machines[victim].zone]
            sim.launch(after=15)

    setattr(sim.agents[victim].faults, moment, effect)
    sim.agents[victim].at_crash = end
    sim.run_until(lambda: not sim.machines[victim].exists, within=120)
    if who == "retires" and not sim.is_retired(sim.volume_of(old)):  # the quorum is lost, and the zone is closed
        sim.run(60)
        sim.exclude(InstanceId(sim.volume_of(old)))
    comes_to_rest(sim, old)
    assert nothing_is_lost(sim)


@pytest.mark.parametrize("seed", seeds(8))
def test_no_random_walk_loses_a_write(seed: int) -> None:
    ended = play(trial_of(2 * seed, 8, {Feature.KEPT}))
    assert ended.broke is None, "\n".join((ended.broke, *ended.story[-LAST_LINES:]))
