"""Root volume replacement: a member stays, or leaves first if its data is on the root volume."""

from collections.abc import Callable

import pytest

from agent.model.faults import Unavailable
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import Begin, every_seed, fewest_voters, impair, members, seeds, whole
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(3)


def silent() -> str | None:
    raise Unavailable(UnknownReason.TIMEOUT, "IMDS does not answer")


ANSWERS: dict[str, Callable[[], str | None]] = {
    "terminated": lambda: "Terminated",
    "in-service": lambda: "InService",
    "a-new-word": lambda: "RootVolumeReplaced",
    "nothing": lambda: None,
    "silence": silent,
}
"""AWS does not document the target state in IMDS during a replacement."""

every_answer = pytest.mark.parametrize("answer", only(ANSWERS, "terminated", "silence"))


def is_back(sim: Sim, name: InstanceId) -> bool:
    return sim.machines[name].lifecycle == "InService" and sim.whole()


def leader_first(sim: Sim) -> list[InstanceId]:
    """Return the instances, the leader's first, which is the hardest order."""
    return sorted(sim.live(), key=lambda each: each != sim.leader_agent().name)


@every_answer
@pytest.mark.parametrize("seed", SEEDS)
def test_members_stay_while_one_root_volume_after_the_other_is_replaced(begin: Begin, seed: int, answer: str) -> None:
    sim = whole(begin, seed)
    before, written = members(sim), sim.acknowledged()
    for name in leader_first(sim):
        boots = sim.machines[name].boot
        sim.replace_root(name, ANSWERS[answer])
        sim.run_until(lambda: is_back(sim, name), within=480)  # noqa: B023 - used in this turn of the loop
        assert sim.machines[name].boot == boots + 1
        sim.run(30)  # IMDS keeps its answer
        sim.machines[name].target = None
    sim.run_until(sim.whole, within=60)
    assert members(sim) == before
    assert not any(machine.quarantine for machine in sim.machines.values())
    assert written <= sim.kept()


@pytest.mark.parametrize("seed", seeds(6))
def test_simultaneous_replacements_reboot_one_voter_at_a_time(begin: Begin, seed: int) -> None:
    """See `promises.at_replacing_the_root`."""
    sim = whole(begin, seed)
    before = members(sim)
    for name in sim.live():
        sim.replace_root(name, ANSWERS["terminated"])
        sim.run(sim.random.choice((0, 1, 5)))
    sim.run_until(lambda: all(is_back(sim, each) for each in sim.live()), within=900)
    assert members(sim) == before


@every_answer
def test_a_member_with_its_data_on_the_root_volume_leaves_and_rejoins(begin: Begin, answer: str) -> None:
    for seed in every_seed(2):
        sim = whole(begin, seed, on_root=True)
        before, written = members(sim), sim.acknowledged()
        for name in leader_first(sim):
            sim.replace_root(name, ANSWERS[answer])
            sim.run_until(lambda: is_back(sim, name), within=540)  # noqa: B023 - used in this turn of the loop
            sim.machines[name].target = None
        assert members(sim).keys() == before.keys()
        assert not {*members(sim).values()} & {*before.values()}
        assert len(sim.lineages) == 1
        assert written <= sim.kept()


@pytest.mark.parametrize("seed", seeds(4))
def test_members_with_their_data_on_the_root_volume_leave_one_at_a_time(begin: Begin, seed: int) -> None:
    """So every write is on two disks, and no agent waits for a timeout."""
    sim = whole(begin, seed, on_root=True)
    written = sim.acknowledged()
    for name in sim.live():
        sim.replace_root(name, ANSWERS["terminated"])
    fewest = fewest_voters(sim, lambda: all(is_back(sim, each) for each in sim.live()), within=600)
    assert fewest == 2
    assert written <= sim.kept()


@pytest.mark.parametrize("lacks", ["the instance", "the group"])
@pytest.mark.parametrize(("listed_before", "seconds"), [(False, 40), (True, 120)])
def test_an_incomplete_listing_confirms_no_end(begin: Begin, lacks: str, listed_before: bool, seconds: int) -> None:
    sim = whole(begin, 1)
    before, name = members(sim), leader_first(sim)[-1]
    agent = sim.agents[name]
    sim.replace_root(name, ANSWERS["terminated"])
    if listed_before:
        sim.run_until(lambda: agent.memory.lifecycle.group_terminates_since is not None, within=10)
    agent.cloud.groups_unseen = lacks == "the group"
    agent.cloud.denied = {name} if lacks == "the instance" else set()
    sim.run(seconds)
    agent.cloud.see_clearly()
    sim.run_until(lambda: is_back(sim, name), within=480)
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
def test_a_member_stays_while_its_agent_cannot_read_the_group(begin: Begin, seed: int) -> None:
    """IMDS says `Terminated`, and AWS does not answer for a while."""
    sim = whole(begin, seed)
    before, name = members(sim), leader_first(sim)[seed % 3]
    sim.agents[name].faults.down = {"ec2"}
    sim.replace_root(name, ANSWERS["terminated"])
    sim.run(40)
    assert members(sim) == before
    sim.agents[name].faults.down = set()
    sim.run_until(lambda: is_back(sim, name), within=480)
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("restarts", [True, False])
def test_a_member_in_an_impaired_zone_stays(begin: Begin, seed: int, restarts: bool) -> None:
    """EC2 does not describe its instance, but Auto Scaling still reports its state."""
    sim = whole(begin, seed)
    before, name = members(sim), leader_first(sim)[seed % 3]
    impair(sim, sim.machines[name].zone)
    if restarts:
        sim.kill_agent(name)
    sim.replace_root(name, ANSWERS["terminated"])
    sim.run(200)
    impair(sim)
    sim.run_until(lambda: is_back(sim, name), within=480)
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
def test_a_stale_imds_answer_and_failed_listings_remove_no_member(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    before, name = members(sim), leader_first(sim)[-1]
    sim.machines[name].target = ANSWERS["terminated"]
    for down in ({"ec2"}, set[str]()) * 5:
        sim.agents[name].faults.down = down
        sim.run(10)
    assert members(sim) == before
    assert sim.agents[name].memory.lifecycle.group_terminates_since is None


@pytest.mark.parametrize("seed", SEEDS)
def test_an_aws_outage_after_the_reboot_removes_no_member(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    before, name = members(sim), leader_first(sim)[0]
    sim.replace_root(name, ANSWERS["terminated"])
    sim.run_until(lambda: sim.machines[name].lifecycle == "RootVolumeReplaced", within=200)
    sim.run_until(lambda: sim.agents[name].memory.lifecycle.launching_since is not None, within=100)
    sim.agents[name].faults.down = {"ec2"}
    sim.run(120)
    assert members(sim) == before


@pytest.mark.parametrize("seed", SEEDS)
def test_an_instance_that_terminates_in_the_warm_pool_completes_its_hook(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    newcomer = sim.launch()
    machine = sim.machines[newcomer]
    machine.lifecycle, machine.target = "Warmed:Terminating:Wait", lambda: "Warmed:Terminated"
    sim.run_until(lambda: machine.lifecycle == "Warmed:Terminating:Proceed", within=30)
    assert newcomer not in sim.voters() + sim.learners()
