"""A cluster shares its account: EC2's quota with every other caller, and sometimes its tag with other servers."""

import pytest

from agent.model.aws.fleet import Group
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED
from tests.kit.selection import only
from tests.simulation.scenes import scenarios
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.sim import Sim


class BesideWebServers(Sim):
    """14 of them, in a group of their own."""

    def __init__(self, seed: int, instances: int) -> None:
        super().__init__(seed, instances)
        self.web = [InstanceId(f"i-{0xA000 + n:x}") for n in range(14)]
        for n, name in enumerate(self.web):
            self.machines[name] = Machine(name, f"10.1.0.{n}", "z0", "web", self.now)

    def groups(self) -> tuple[Group, ...]:
        return (*super().groups(), Group("web", 14))


@pytest.mark.parametrize("seed", scenarios.seeds(2))
def test_web_servers_change_neither_the_number_of_voters_nor_the_way_to_zero(seed: int) -> None:
    sim = BesideWebServers(seed, 4)
    sim.run_until(sim.whole, within=270)
    sim.run(70)
    assert (len(sim.voters()), len(sim.learners())) == (3, 1)
    sim.desired = 0
    for name in list(sim.agents):
        sim.terminate_with_hook(name)
    sim.run_until(lambda: not sim.agents, within=180)


def test_a_recovery_waits_until_the_web_servers_have_lost_the_tag() -> None:
    sim = BesideWebServers(0, 3)
    sim.run_until(lambda: bool(scenarios.snapshots(sim)), within=360)
    scenarios.lose(sim, *sim.agents)
    for _ in range(3):
        sim.launch()
    sim.run(120)
    assert max(sim.records) == 1
    sim.untagged.update(sim.web)
    sim.run_until(lambda: sim.formed(2), within=90)


@pytest.mark.parametrize("seed", scenarios.seeds(2))
def test_groups_that_were_only_late_get_their_voters(begin: scenarios.Begin, seed: int) -> None:
    sim = begin(seed, 2, desired=5, groups=5)
    for _ in range(3):
        sim.launch(after=320)
    sim.run_until(sim.formed, within=270)
    sim.run_until(sim.whole, within=240)
    assert len(sim.voters()) == 5


@pytest.mark.parametrize("seed", scenarios.seeds(2))
def test_a_member_is_replaced_soon_after_a_throttle_ends(begin: scenarios.Begin, seed: int) -> None:
    sim = scenarios.whole(begin, seed)
    scenarios.lose(sim, sim.live()[0])
    scenarios.replace_the_lost(sim, within=5)
    scenarios.set_faults(sim, throttled={"ec2"})
    sim.run(60)
    scenarios.set_faults(sim, throttled=set())
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize(("forgotten", "minutes"), only([(False, 3), (True, 10)], (False, 3)))
@pytest.mark.parametrize("seed", scenarios.seeds(1))
def test_a_group_comes_back_while_four_calls_in_five_are_throttled(
    begin: scenarios.Begin, seed: int, forgotten: bool, minutes: int
) -> None:
    sim = scenarios.backed_up(begin, seed)
    sim.forgotten.update(sim.live() if forgotten else ())
    scenarios.lose(sim, *sim.live())
    sim.skip(3 * scenarios.AN_HOUR)
    sim.weather = lambda: Faults(throttled={"ec2"})
    scenarios.replace_the_lost(sim, within=5)
    took = sim.run_until(lambda: sim.formed(2), within=60 * minutes)
    assert all(each.calls["ec2"] < took / 2 for each in sim.agents.values())


def test_an_old_listing_does_not_prove_that_no_etcd_runs(begin: scenarios.Begin) -> None:
    sim = begin(0, 1, desired=3)
    sim.run(5)
    (agent,) = sim.agents.values()
    sim.launch()
    sim.skip(300)
    seen = []
    for _ in range(2):
        agent.turn()
        assert agent.last is not None
        seen.append(agent.last.observation.listening)
    assert seen == [NOT_ASKED, frozenset()]


def reads_a_second(sim: Sim, seconds: float) -> float:
    """Return the fleet reads per second of all agents. Each is one DescribeInstances and up to two other calls."""
    before = sum(each.calls["ec2"] for each in sim.agents.values())
    sim.run(seconds)
    return (sum(each.calls["ec2"] for each in sim.agents.values()) - before) / seconds


@pytest.mark.tier("night")
@pytest.mark.timeout(900)
def test_300_instances_form_repair_and_recover_on_half_of_the_quota(begin: scenarios.Begin) -> None:
    """EC2 refills 20 calls a second. Each agent's first read is not counted: it tells how large the fleet is."""
    sim = begin(0, 300)
    sim.longest_turn_ms = 2
    sim.run_until(lambda: all(each.last for each in sim.agents.values()), within=10)
    rates = {"forming": reads_a_second(sim, 60)}
    assert (len(sim.voters()), len(sim.learners())) == (7, 1)
    silent = InstanceId(sim.voters()[0])
    sim.stop(silent)
    rates["a voter is silent"] = reads_a_second(sim, 60)
    sim.terminate(silent)
    sim.run_until(lambda: silent not in sim.voters() and len(sim.voters()) == 7, within=60)
    scenarios.lose(sim, *map(InstanceId, sim.voters()[:4]))
    rates["recovering"] = reads_a_second(sim, 100)
    assert sim.formed(2)
    print(rates)  # noqa: T201 - tests/methods.md says that this prints them
    assert max(rates.values()) < 10
