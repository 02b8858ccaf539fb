"""Gaps in EC2's answers, clock steps and copies must not make a member or a cluster look dead."""

from copy import copy

import pytest

from agent.model.decision.reasons import Reason
from agent.model.ids import InstanceId
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import (
    AN_HOUR,
    Begin,
    a_follower,
    alert_of,
    backed_up,
    lose,
    recovers,
    replace_the_lost,
    set_faults,
    source,
    whole,
)
from tests.simulation.simulator.second_fleet import SecondFleet
from tests.simulation.simulator.sim import Sim

LOCATION = "generations/000001/location.json"


def with_an_old_member_that_ec2_misses(begin: Begin) -> Sim:
    sim = whole(begin, 1)
    sim.skip(2 * AN_HOUR)
    sim.run(30)
    stopped = a_follower(sim)
    sim.stop(stopped)
    sim.forgotten.add(stopped)
    sim.run(45)
    return sim


def test_time_without_an_answer_from_ec2_does_not_count(begin: Begin) -> None:
    sim = with_an_old_member_that_ec2_misses(begin)
    set_faults(sim, down={"ec2"})
    sim.run(360)
    set_faults(sim, down=set())
    sim.run(240)
    assert len(sim.voters()) == 3


def test_a_step_of_the_clock_does_not_count(begin: Begin) -> None:
    """Steps of 50 s are too small to look like a gap in EC2's answers."""
    sim = with_an_old_member_that_ec2_misses(begin)
    for step in range(1, 10):
        sim.set_clock(sim.leader_agent().name, 50 * step)
        sim.run(8)
    assert len(sim.voters()) == 3


@pytest.mark.parametrize("seconds", [-AN_HOUR, AN_HOUR])
def test_timers_survive_a_step_of_the_clock(begin: Begin, seconds: int) -> None:
    sim = with_an_old_member_that_ec2_misses(begin)
    (gone,) = sim.forgotten
    sim.terminate(gone)
    sim.run(120)
    for name in sim.live():
        sim.set_clock(name, seconds)
    assert sim.run_until(lambda: gone not in sim.voters(), within=180) > 120


# ---- a member that only EC2 knows


def with_an_unnamed_survivor(begin: Begin) -> tuple[Sim, InstanceId]:
    """Stop a member that joined after the last snapshot, and replace the others. The new agents list the fleet."""
    sim = backed_up(begin, 1)
    lose(sim, a_follower(sim))
    (survivor,) = replace_the_lost(sim, within=1)
    sim.run_until(lambda: survivor in sim.voters(), within=60)
    sim.run(10)
    assert survivor not in {each.name for each in sim.newest_manifest().members}
    sim.stop(survivor)
    lose(sim, *(each for each in sim.live() if each != survivor))
    replace_the_lost(sim, within=1)
    sim.run(10)
    return sim, survivor


@pytest.mark.parametrize("how", only(["unlisted", "hidden", "denied"], "denied"))
def test_a_recovery_waits_for_an_instance_that_drops_out_of_the_listing(begin: Begin, how: str) -> None:
    sim, survivor = with_an_unnamed_survivor(begin)
    for agent in sim.agents.values():
        getattr(agent.cloud, how).add(survivor)
    sim.run(400)
    assert list(sim.records) == [1]
    sim.reboot(survivor)
    for agent in sim.agents.values():
        agent.cloud.see_clearly()
    recovers(sim)
    assert source(sim) == f"survivor {survivor}"


def test_an_agent_that_never_saw_that_instance_learns_of_it_from_reports(begin: Begin) -> None:
    sim, survivor = with_an_unnamed_survivor(begin)
    sim.agents[sim.launch()].cloud.denied.add(survivor)
    sim.run(120)
    assert list(sim.records) == [1]


def test_a_missing_instance_is_still_awaited_after_all_agents_are_replaced(begin: Begin) -> None:
    sim, survivor = with_an_unnamed_survivor(begin)
    sim.forgotten.add(survivor)
    lose(sim, *sim.live())
    sim.run(60)
    replace_the_lost(sim, within=1)
    sim.run(120)
    assert list(sim.records) == [1]
    sim.exclude(survivor)
    sim.run_until(lambda: sim.formed(2), within=60)


def test_an_instance_that_only_its_group_lists_delays_a_recovery_by_five_minutes(begin: Begin) -> None:
    """Auto Scaling may list an instance that EC2 has terminated and forgotten."""
    sim = backed_up(begin, 1)
    lose(sim, *sim.live())
    replace_the_lost(sim, within=1)
    leftover = sim.launch()
    sim.stop(leftover)
    for agent in sim.agents.values():
        agent.cloud.hidden.add(leftover)
    assert sim.run_until(lambda: 2 in sim.records, within=360) > 300


# ---- copied settings


def without_a_location(begin: Begin) -> Sim:
    """Return a cluster whose agents record no account and region."""
    sim = begin(1)
    sim.location = None
    sim.run(90)
    return sim


def test_a_copy_in_another_region_leaves_an_idle_cluster_alone_and_both_alert(begin: Begin) -> None:
    sim = backed_up(begin, 1)
    sim.raft.idle = True
    sim.run(400)
    sim.skip(2 * AN_HOUR)
    sim.run(5)  # the leader's hourly read comes before the copy's first report
    second = SecondFleet(sim, AN_HOUR + 600)
    sim.run(400)
    sim.skip(AN_HOUR - 420)
    sim.run(60)
    sim.run_until(lambda: alert_of(second.agent) is Reason.FOREIGN_BUCKET, within=10)
    assert alert_of(sim.leader_agent()) is Reason.SHARED_BUCKET
    lose(sim, a_follower(sim))
    replace_the_lost(sim, within=5)
    sim.run_until(sim.whole, within=60)
    sim.run_until(lambda: sim.leader_agent().rule == "rest", within=1300)


def test_upgraded_agents_add_the_location_to_a_record_without_one(begin: Begin) -> None:
    sim = without_a_location(begin)
    assert (sim.newest().location, LOCATION in sim.objects) == (None, False)
    sim.location = Sim.location
    sim.kill_agent(a_follower(sim))
    sim.run_until(lambda: LOCATION in sim.objects, within=30)
    second = SecondFleet(sim, 30)
    sim.run_until(lambda: alert_of(second.agent) is Reason.FOREIGN_BUCKET, within=30)


def test_without_a_location_new_snapshots_show_that_the_cluster_lives(begin: Begin) -> None:
    sim = without_a_location(begin)
    SecondFleet(sim, 600)
    sim.run(600)
    assert any("may run in another account or region" in line for line in sim.story[-50:])


def test_without_a_location_a_group_that_was_at_zero_comes_back(begin: Begin) -> None:
    sim = without_a_location(begin)
    sim.forgotten.update(sim.live())
    lose(sim, *sim.live())
    sim.skip(3 * AN_HOUR)
    sim.location = Sim.location
    replace_the_lost(sim, within=5)
    recovers(sim, within=420)
    assert sim.newest().location == Sim.location


# ---- a copied disk


def launch_a_clone(sim: Sim, of: InstanceId) -> InstanceId:
    sim.desired += 1
    clone, original = sim.machines[sim.launch()], sim.machines[of]
    clone.identity, clone.data, clone.prepared = original.identity, copy(original.data), True
    return clone.id


@pytest.mark.parametrize("original_is", ["serving", "stopped", "isolated"])
def test_a_clone_joins_as_a_new_member_and_the_original_stays(begin: Begin, original_is: str) -> None:
    sim = whole(begin, 1)
    original, voters = a_follower(sim), sim.current().voters
    clone = launch_a_clone(sim, original)
    if original_is != "serving":
        sim.stop(original) if original_is == "stopped" else sim.isolate(original)
        sim.run(120)
        assert (alert_of(sim.agents[clone]), sim.machines[clone].starts) == (Reason.COPIED_DISK, 0)
        sim.reboot(original) if original_is == "stopped" else sim.heal(original)
    sim.run_until(sim.whole, within=90)
    assert (sim.current().voters, sim.learners()) == (voters, [clone])
    assert len(sim.machines[clone].quarantine) == 1
