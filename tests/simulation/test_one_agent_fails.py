"""Repairs do not depend on any single agent."""

from collections.abc import Callable

import pytest

from agent.model.host.disk import StartFailure, StartFailureKind
from agent.model.ids import InstanceId
from tests.kit.selection import crossed, only
from tests.simulation.scenes.scenarios import Begin, backed_up, lose, recovers, replace_the_lost, seeds, whole
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.walks.walk import SERVICES


def takes_writes_in_the_second(sim: Sim) -> bool:
    return sim.formed(2) and any(each.writes and each.superseded_at is None for each in sim.lineages.values())


def trouble(sim: Sim, name: InstanceId, without: str) -> None:
    """Stop the agent, or restart it without one service, so that it has no earlier answer to use."""
    if without == "agent":
        sim.stop_agent(name)
    else:
        sim.kill_agent(name)
        sim.agents[name].faults.down.add(without)


@pytest.mark.parametrize("without", ["agent", *SERVICES])
@pytest.mark.parametrize(
    ("instances", "troubled", "dead"),
    only(
        [(3, "leader", "follower"), (3, "follower", "leader"), (4, "leader", "follower"), (4, "standby", "follower")],
        (3, "leader", "follower"),
    ),
)
@pytest.mark.parametrize("seed", seeds(2))
def test_a_terminated_voter_is_replaced_within_two_minutes(
    begin: Begin, seed: int, instances: int, troubled: str, dead: str, without: str
) -> None:
    sim = whole(begin, seed, instances)
    leader = sim.leader_agent().name
    roles = {"leader": leader, "follower": max({*sim.voters()} - {leader}), "standby": "".join(sim.learners())}
    trouble(sim, InstanceId(roles[troubled]), without)
    lose(sim, InstanceId(roles[dead]))
    replace_the_lost(sim, within=5)
    sim.run_until(lambda: len(sim.voters()) == 3 and sorted(sim.voters() + sim.learners()) == sim.live(), within=120)


def test_a_follower_removes_a_dead_member_where_no_instance_replaces_it(begin: Begin) -> None:
    sim = whole(begin, 1)
    leader = sim.leader_agent().name
    sim.stop_agent(leader)
    lose(sim, max({*sim.live()} - {leader}))
    sim.run_until(lambda: sim.voters() == sim.live(), within=60)


def test_a_follower_removes_a_learner_whose_instance_is_stopped(begin: Begin) -> None:
    sim = whole(begin, 1, 4)
    sim.stop_agent(sim.leader_agent().name)
    sim.stop(InstanceId(sim.learners()[0]))
    sim.run_until(lambda: not sim.learners(), within=200)


def about_to_restore(begin: Begin, seed: int) -> Sim:
    sim = backed_up(begin, seed)
    lose(sim, *sim.live())
    replace_the_lost(sim, within=5)
    sim.run_until(lambda: 2 in sim.records, within=240)
    return sim


PROGRESS: dict[str, Callable[[Machine], bool]] = {
    "chosen": lambda _: True,
    "prepared": lambda initial_member: initial_member.prepared,
    "restored": lambda initial_member: initial_member.data is not None,
}


@pytest.mark.parametrize(("change", "progress"), crossed(["address", "address and disk", "disk", "instance"], PROGRESS))
@pytest.mark.parametrize("seed", seeds(1))
def test_an_initial_member_that_changes_before_its_first_start_gets_a_member(
    begin: Begin, seed: int, change: str, progress: str
) -> None:
    sim = about_to_restore(begin, seed)
    initial_member = sim.machines[min(sim.newest().founders)]
    sim.run_until(lambda: PROGRESS[progress](initial_member), within=60)
    sim.stop(initial_member.id)
    sim.run_until(lambda: takes_writes_in_the_second(sim), within=120)
    assert "" in sim.voters()
    if change == "instance":
        sim.move_volume(initial_member.id, sim.launch())
    else:
        sim.reboot(initial_member.id, ip="10.0.9.9" if "address" in change else None, wipe="disk" in change)
    recovers(sim, within=120)


@pytest.mark.parametrize("seed", seeds(2))
def test_initial_members_whose_flags_are_refused_too_late_make_way_for_the_other(begin: Begin, seed: int) -> None:
    sim = about_to_restore(begin, seed)
    fit, *unfit = sorted(sim.newest().founders)
    for name in unfit:
        sim.machines[name].start_failure = StartFailure(StartFailureKind.FLAGS, "the settings do not fit")
    sim.run_until(lambda: sim.formed(3), within=120)
    sim.run(5)  # until a client has written
    assert sim.voters() == [fit]
    for name in unfit:
        sim.machines[name].start_failure = None
    recovers(sim, 3)


def without_one_initial_member(begin: Begin, seed: int) -> Sim:
    """Return a restored cluster with an initial member that was terminated before its first start."""
    sim = about_to_restore(begin, seed)
    sim.terminate(min(sim.newest().founders))
    sim.run_until(lambda: takes_writes_in_the_second(sim), within=120)
    return sim


@pytest.mark.parametrize("seed", seeds(2))
def test_an_initial_member_that_ends_before_its_first_start_is_replaced(begin: Begin, seed: int) -> None:
    sim = without_one_initial_member(begin, seed)
    replace_the_lost(sim, within=5)
    recovers(sim, within=60)


@pytest.mark.parametrize("survivors", only([0, 1], 1))
@pytest.mark.parametrize("seed", seeds(2))
def test_an_unnamed_initial_member_does_not_block_the_next_recovery(begin: Begin, seed: int, survivors: int) -> None:
    sim = without_one_initial_member(begin, seed)
    sim.hold()
    sim.run(30)
    assert "" in sim.voters()
    lose(sim, *sim.live()[survivors:])
    sim.release()
    replace_the_lost(sim, within=5)
    recovers(sim, 3)


def test_an_unreadable_report_is_replaced_by_its_owner(begin: Begin) -> None:
    sim = begin(1)
    sim.objects["assembly/000001/i-0001.json"] = ("{", sim.now)
    sim.run_until(sim.whole, within=60)


def test_etcd_is_restarted_while_no_report_can_be_written(begin: Begin) -> None:
    sim = whole(begin, 1)
    for name in sim.live():
        sim.isolate(name)
        sim.agents[name].faults.storms = 1.0
    sim.run(30)
    for name in sim.live():
        sim.kill_etcd(name)
    sim.run_until(lambda: all(each.running for each in sim.machines.values()), within=30)
