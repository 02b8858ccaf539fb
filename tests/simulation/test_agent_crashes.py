"""An agent may be killed at any moment: etcd keeps serving, and the next agent continues the work."""

import pytest

from tests.kit.selection import crash_points, only
from tests.simulation.scenes.scenarios import DEATHS, Begin, Death, seeds, the_agent_alone, will_die
from tests.simulation.simulator.sim import Sim

JOINING = range(8)
"""The effects of a join: identity, member entry, identity with its ID, start, member ID, promotion, and one more."""


def healthy(begin: Begin, seed: int, instances: int = 3) -> Sim:
    sim = begin(seed, instances)
    sim.run_until(sim.whole, within=60)
    sim.run(sim.random.uniform(6, 12))
    return sim


@pytest.mark.parametrize(("effect", "moment", "death"), crash_points(JOINING, DEATHS))
def test_a_joiner_that_dies_at_any_step_becomes_a_voter_all_the_same(
    begin: Begin, effect: int, moment: str, death: Death
) -> None:
    sim = healthy(begin, effect)
    sim.terminate(sim.live()[effect % 3])
    new = sim.launch()
    will_die(sim.agents[new], moment, effect, death)
    sim.run_until(sim.whole, within=240)
    assert new in sim.voters()
    assert not sim.learners()


@pytest.mark.parametrize("death", only(DEATHS[:2], DEATHS[1]))
@pytest.mark.parametrize("moment", only(["before", "after"], "after"))
def test_the_leaders_agent_may_die_during_a_removal(begin: Begin, moment: str, death: Death) -> None:
    for seed in range(10):
        sim = healthy(begin, seed)
        leader = sim.leader_agent()
        will_die(leader, moment, 0, death)
        sim.terminate(next(name for name in sim.live() if name != leader.name))
        sim.launch()
        sim.run_until(sim.whole, within=90)


@pytest.mark.parametrize(("effect", "moment"), crash_points(range(4)))
def test_a_moved_member_keeps_its_id_when_its_agent_dies(begin: Begin, effect: int, moment: str) -> None:
    for seed in range(5):
        sim = healthy(begin, seed)
        before = sorted(sim.current().members)
        moved = sim.live()[seed % 3]
        sim.reboot(moved, ip="10.0.7.7")
        will_die(sim.agents[moved], moment, effect, the_agent_alone)
        sim.run(2)
        sim.run_until(sim.whole, within=60)
        assert "http://10.0.7.7:2380" in str(sim.current().members)
        assert sorted(sim.current().members) == before


@pytest.mark.parametrize("seed", seeds(8))
def test_random_agent_kills_leave_a_healthy_cluster_alone(begin: Begin, seed: int) -> None:
    sim = healthy(begin, seed)
    members = sorted(sim.current().members.items())
    for _ in range(120):
        sim.run(sim.random.uniform(0, 10))
        sim.kill_agent(sim.random.choice(sim.live()), after=sim.random.uniform(0, 3))
    assert sorted(sim.current().members.items()) == members
    assert all((each.starts, each.stops, each.running) == (1, 0, True) for each in sim.machines.values())
