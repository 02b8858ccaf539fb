"""Status names kills and elections that recur, and stays silent about planned work."""

from tests.simulation.scenes.scenarios import backed_up, the_leader
from tests.simulation.simulator.operators.commands import type_command
from tests.simulation.simulator.status import keep_refreshing


def watched(begin):
    sim = backed_up(begin, 0, has_status=True)
    for name in sim.live():
        sim.set_clock(name, 0)
    sim.good_clocks = True
    keep_refreshing(sim)
    return sim


def problems(sim):
    sim.run(65)
    return {tuple(each.entry for each in sim.agents[name].summary().problems) for name in sim.live()}


def test_every_agent_names_an_etcd_that_keeps_being_killed(begin):
    sim = watched(begin)
    for _ in range(3):
        for name in sim.live():
            sim.kill_etcd(name)
        sim.run(40)
    assert problems(sim) == {("etcd-exits",)}
    assert any("etcd was killed by signal 9" in line for line in sim.story)


def test_every_agent_names_a_leader_that_keeps_pausing(begin):
    sim = watched(begin)
    for _ in range(3):
        sim.freeze_etcd(leader := the_leader(sim))
        sim.run(8)
        sim.thaw_etcd(leader)
        sim.run(20)
    assert problems(sim) == {("leader-unstable",)}


def test_planned_work_counts_for_nothing(begin):
    sim = watched(begin)
    for command in ("restart --yes", "switchover"):
        assert type_command(sim, ("etcd-asg-agent", *command.split())) == 0
        sim.run(30)
    sim.terminate_with_hook(the_leader(sim))
    sim.launch()
    sim.run(60)
    assert problems(sim) == {()}
    assert not [each for agent in sim.agents.values() for each in agent.status.summariser.history if each.setback]
