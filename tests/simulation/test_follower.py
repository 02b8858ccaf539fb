"""Outages that an operator ends by following `status`. The random walks meet these in any combination."""

from dataclasses import replace

import pytest

from agent.model.decision.advice import Do
from agent.model.decision.reasons import Reason
from agent.model.host.disk import Stage
from agent.model.units import all_of
from tests.kit.examples.advice import brief
from tests.simulation.scenes.scenarios import Begin, alert_of, backed_up, lose, replace_the_lost, seeds
from tests.simulation.simulator.kept import KeptSim, nothing_is_lost
from tests.simulation.simulator.machines import TlsSetting
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.walks.final_state import follows_status


def a_majority_is_stopped(sim: Sim) -> None:
    for each in sim.live()[:2]:
        sim.stop(each)


def a_voter_ends_on_hold(sim: Sim) -> None:
    sim.hold()
    lose(sim, sim.live()[0])
    replace_the_lost(sim)


def the_survivors_agent_is_stopped(sim: Sim) -> None:
    survivor, *others = sim.live()
    sim.stop_agent(survivor)
    lose(sim, *others)
    replace_the_lost(sim)


def a_replacement_is_cut_off(sim: Sim) -> None:
    lose(sim, sim.live()[0])
    sim.isolate(*replace_the_lost(sim))


def all_addresses_change(sim: Sim) -> None:
    for number, each in enumerate(sim.live()):
        sim.reboot(each, ip=f"10.9.0.{number + 1}")


def one_of_two_survivors_is_damaged(sim: Sim) -> None:
    damaged, lost, _ = sim.live()
    sim.damage(damaged)
    lose(sim, lost)
    replace_the_lost(sim)


def one_of_two_survivors_keeps_crashing(sim: Sim) -> None:
    crashes, lost, _ = sim.live()
    sim.damage(crashes, visibly=False)
    sim.machines[crashes].data.bad_page = False  # etcd then says that it has lost entries
    lose(sim, lost)
    replace_the_lost(sim)


def a_majority_ends(sim: Sim) -> None:
    lose(sim, *sim.live()[:2])
    replace_the_lost(sim, within=120)


OUTAGES = {
    a_majority_is_stopped: {"start"},
    a_voter_ends_on_hold: {"run"},
    the_survivors_agent_is_stopped: {"run"},
    a_replacement_is_cut_off: {"repair"},
    all_addresses_change: {"run"},
    one_of_two_survivors_is_damaged: {"run"},
    one_of_two_survivors_keeps_crashing: {"run"},
    a_majority_ends: set(),
}
"""Each with the kinds of step that end it."""


@pytest.mark.parametrize("seed", seeds(4))
@pytest.mark.parametrize("outage", OUTAGES, ids=lambda each: each.__name__)
def test_following_status_ends_the_outage(begin: Begin, outage, seed: int) -> None:
    sim = backed_up(begin, seed, has_status=True)
    outage(sim)
    sim.run(60)
    taken = {each.removeprefix("advice: ") for each in follows_status(sim) if each.startswith("advice: ")} - {"wait"}
    assert sim.whole()
    assert taken == OUTAGES[outage]


def test_data_that_was_damaged_before_its_member_id_was_known_is_given_up(begin: Begin) -> None:
    sim = backed_up(begin, 0, has_status=True)
    machine = sim.machines["i-0001"]
    machine.identity = replace(machine.identity, stage=Stage.STARTING, member_id=None, cluster_id=None)
    sim.damage(machine.id)
    sim.run(60)
    assert alert_of(sim.agents[machine.id]) is Reason.UNNAMED_DATA
    assert "advice: repair" in follows_status(sim)
    assert sim.whole()
    assert sim.acknowledged() <= sim.kept()


def test_a_step_that_loses_writes_says_so(begin: Begin) -> None:
    sim = backed_up(begin, 0, 1, has_status=True)
    sim.run(30)
    sim.stop(*sim.live())
    sim.launch()
    sim.run(60)
    assert "advice: terminate" in follows_status(sim, beyond_repair=1)
    assert sim.acknowledged() - sim.kept()


@pytest.mark.parametrize(("members", "torn"), [(3, 2), (3, 3), (1, 1), (5, 3)])
def test_torn_pages_on_a_majority_are_named_and_only_an_operator_recovers(
    begin: Begin, members: int, torn: int
) -> None:
    sim = backed_up(begin, 0, members, has_status=True)
    names = sim.live()[:torn]
    for each in names:
        sim.damage(each, visibly=False)
    sim.run(60)
    for _ in range(20):  # through several starts of etcd
        sim.run(7)
        summary = sim.agents[sim.live()[-1]].summary()
        assert f"damaged on {all_of(names)}" in summary.verdict
        assert summary.advice[-1].command[3::2] == tuple(names)
    assert len(sim.records) == 1
    follows_status(sim)
    assert sim.whole()


def test_torn_pages_on_kept_volumes_with_tls_and_a_password_lose_nothing() -> None:
    sim = backed_up(KeptSim, 0, has_status=True, tls=TlsSetting("ca"), by_password=True, archive_interval=1)
    sim.auth.is_on = sim.raft.idle = True
    sim.run(10)
    *torn, sound = sim.live()
    for each in torn:
        sim.damage(each, visibly=False)
    sim.run(90)
    assert [each.may_lose_writes for each in sim.agents[sound].summary().advice] == [False]
    sim.raft.idle = False
    follows_status(sim)
    assert sim.acknowledged() <= sim.kept()


def a_volume_hangs_through_a_recovery() -> tuple[KeptSim, str]:
    """End all instances. One volume hangs from then on, which nothing shows until an etcd has to write to it."""
    sim = backed_up(KeptSim, 0, has_status=True)
    sick, *others = sim.live()
    volume = sim.volume_of(sick)
    lose(sim, sick, *others)
    sim.hang_disk(sick)
    sim.ties = [sim.machines[each].zone for each in others]
    sim.launch()
    sim.launch()
    return sim, volume


def test_a_wait_gives_way_to_the_repair_of_a_volume_that_hung_while_no_instance_had_it() -> None:
    sim, volume = a_volume_hangs_through_a_recovery()
    sim.launch(after=90)
    sim.run(20)
    assert {"a wait meets a fault that no read has shown", "advice: repair"} <= follows_status(sim)
    assert sim.machine_of[volume].id in sim.voters()
    assert nothing_is_lost(sim)


@pytest.mark.parametrize("by_group", [False, True], ids=["in EC2", "through its group"])
def test_terminating_the_silent_instance_of_a_hung_volume_helps(by_group: bool) -> None:
    sim, volume = a_volume_hangs_through_a_recovery()
    silent = sim.launch()
    sim.run_until(lambda: sim.formed(2), within=200)
    sim.run(40)
    advice = sim.leader_agent().summary().advice[-1]
    assert (advice.do, advice.instances) == (Do.TERMINATE, (silent,))
    (sim.terminate_with_hook if by_group else sim.terminate)(silent)
    sim.launch(after=20)
    sim.run_until(lambda: not sim.machines[silent].exists and sim.whole(), within=200)
    assert sim.is_retired(volume)
    assert nothing_is_lost(sim)


def test_a_stopped_agent_is_started_although_status_cannot_reach_its_instance(begin: Begin) -> None:
    """Its port neither answers nor refuses, so `status` does not know that the agent is stopped."""
    sim = backed_up(begin, 0, has_status=True)
    survivor, *others = sim.live()
    sim.stop_agent(survivor)
    lose(sim, *others)
    sim.isolate(*replace_the_lost(sim))
    sim.run(60)
    follows_status(sim)
    assert sim.whole()
    assert sim.acknowledged() <= sim.kept()


def the_only_volume_arrives_beside_an_empty_instance() -> tuple[KeptSim, str, str]:
    """Replace the only voter twice in its zone. Return the instance that takes its volume, and the other one."""
    sim = backed_up(KeptSim, 0, 1, has_status=True)
    sim.has_handover_unit = False  # the volume then stays for a minute after its agent has asked for the handover
    first = sim.live()[0]
    sim.zones = [sim.machines[first].zone]
    lose(sim, first)
    holder = sim.launch()
    sim.run_until(lambda: holder in sim.agents, within=5)
    return sim, holder, sim.launch()


def test_status_does_not_say_to_wait_for_a_late_volume_that_no_instance_will_take() -> None:
    sim, holder, empty = the_only_volume_arrives_beside_an_empty_instance()
    faults = sim.agents[holder].faults
    faults.pause_after, faults.pause = 0, 240
    sim.after(20, lambda: sim.terminate_with_hook(holder))
    sim.after(60, lambda: sim.kill_agent(empty))  # it has not seen the termination begin
    sim.run(250)
    assert brief(sim.agents[empty].summary().advice) == [f"terminate {empty}"]
    follows_status(sim)
    assert sim.whole()
    assert nothing_is_lost(sim)


def test_a_volume_that_an_alert_has_kept_on_its_terminating_instance_gets_an_instance_after_the_repair() -> None:
    sim, holder, empty = the_only_volume_arrives_beside_an_empty_instance()
    sim.machines[holder].lose_agents_files()
    sim.run(20)
    sim.terminate_with_hook(holder)
    sim.run(200)
    assert brief(sim.agents[empty].summary().advice) == [f"repair {holder}"]
    follows_status(sim)
    assert sim.whole()
    assert nothing_is_lost(sim)
