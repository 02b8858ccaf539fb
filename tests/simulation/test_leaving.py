"""Who is told to go steps out in time, dies at any step of it, and takes nothing along that others need."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from agent.model.disk import StartFailure, StartFailureKind
from agent.model.faults import Refused
from agent.model.fleet import InstanceState, Transition
from agent.model.ids import InstanceId
from agent.model.spot import SpotAction, SpotNotice
from agent.model.work import TaskEnded
from tests.simulation.disasters import AN_HOUR, Begin, every_seed, lose, recovers, seeds, snapshots, whole
from tests.simulation.logs import acknowledged
from tests.simulation.sim import Sim
from tests.simulation.test_founding import the_agent_alone, will_die

SEEDS = seeds(4)
STEPS = range(3)
"""Hand over the lead, remove itself, complete the hook; a follower has one less."""


def is_gone(sim: Sim, name: InstanceId) -> bool:
    return sim.machines[name].state is InstanceState.TERMINATED


def the_leader(sim: Sim) -> InstanceId:
    return sim.leader_agent().name


def a_follower(sim: Sim) -> InstanceId:
    return next(each for each in sim.live() if each != the_leader(sim))


def steps_out(sim: Sim, name: InstanceId, within: float) -> None:
    """It is out of the list before its instance is gone."""
    sim.run_until(lambda: name not in sim.voters(), within)
    assert not is_gone(sim, name), "it was removed by others, as the dead are"


def fewest_voters(sim: Sim, until: Callable[[], bool], within: float) -> int:
    """At any moment before it holds."""
    seen = len(sim.voters())

    def look() -> bool:
        nonlocal seen
        seen = min(seen, len(sim.voters()))
        return until()

    sim.run_until(look, within)
    return seen


# ---- by its group's word --------------------------------------------------------------------------------------------


@pytest.mark.parametrize("leads", [True, False])
@pytest.mark.parametrize("moment", ["before", "after"])
@pytest.mark.parametrize("effect", STEPS)
def test_an_agent_that_dies_at_any_step_of_leaving_goes_on(begin: Begin, effect: int, moment: str, leads: bool) -> None:
    for seed in every_seed(2):
        sim = whole(begin, seed)
        name = the_leader(sim) if leads else a_follower(sim)
        will_die(sim.agents[name], moment, effect, the_agent_alone)
        sim.let_go(name)
        sim.run_until(lambda: is_gone(sim, name), within=60)  # noqa: B023 - used in this turn of the loop
        sim.launch()
        sim.run_until(sim.whole, within=60)
        assert len(sim.lineages) == 1


@pytest.mark.parametrize("effect", STEPS)
def test_an_agent_that_dies_for_good_leaves_a_member_that_serves_or_none(begin: Begin, effect: int) -> None:
    for seed in every_seed(2):
        sim = whole(begin, seed)
        name = the_leader(sim)
        will_die(sim.agents[name], "after", effect, lambda sim, name: sim.kill_agent(name, after=AN_HOUR))
        sim.let_go(name)
        sim.run(60)
        machine = sim.machines[name]
        assert machine.running is (name in sim.voters())
        assert len(sim.serving(sim.current())) == len(sim.voters())


@pytest.mark.parametrize("seed", SEEDS)
def test_a_hook_that_begins_to_wait_late_is_completed_all_the_same(begin: Begin, seed: int) -> None:
    """An empty instance has nothing to do before it says so: AWS may not be there yet."""
    sim = whole(begin, seed)
    newcomer = sim.launch()
    sim.let_go(newcomer, early=5)
    sim.run_until(lambda: is_gone(sim, newcomer), within=60)
    assert newcomer not in sim.voters()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_heartbeat_that_got_lost_is_sent_again(begin: Begin, seed: int) -> None:
    """Auto Scaling's shortest timeout is 30 s, and the others have no quorum without it."""
    sim = whole(begin, seed)
    name = a_follower(sim)
    sim.freeze_etcd(next(each for each in sim.live() if each not in (name, the_leader(sim))))
    sim.let_go(name)
    sim.time_out(name, 30)
    sim.run(12)
    sim.agents[name].faults.down = {"ec2"}
    sim.run(6)
    sim.agents[name].faults.down = set()
    sim.run(120)
    assert not is_gone(sim, name)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_entry_that_was_never_used_goes_with_its_instance(begin: Begin, seed: int) -> None:
    """While it stands nobody else can join."""
    sim = whole(begin, seed)
    sim.desired = 4
    newcomer = sim.launch()
    sim.run_until(lambda: any(not each.started for each in sim.current().members.values()), within=60)
    sim.let_go(newcomer)
    other = sim.launch()
    sim.run_until(lambda: other in sim.learners(), within=30)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_survivor_is_kept_until_what_it_holds_is_in_the_bucket(begin: Begin, seed: int) -> None:
    """What it wrote last is in no snapshot: see `promises.at_letting_go`."""
    sim = whole(begin, seed)
    survivor = sim.live()[seed % 3]
    lose(sim, *(each for each in sim.live() if each != survivor))
    data = sim.machines[survivor].data
    assert data is not None
    before = acknowledged(data.appended)
    sim.let_go(survivor)
    for _ in range(3):
        sim.launch()
    recovers(sim)
    sim.run_until(lambda: is_gone(sim, survivor), within=60)
    assert before <= sim.kept()


@pytest.mark.parametrize("seed", SEEDS)
def test_the_lead_is_not_handed_to_one_that_leaves(begin: Begin, seed: int) -> None:
    """The leader hears of itself by IMDS, and of the other by EC2, which does not answer for a moment."""
    sim = whole(begin, seed)
    leader = the_leader(sim)
    others = sorted((each for each in sim.current().voters if each.name != leader), key=lambda each: each.id)
    follower = InstanceId(others[0].name)
    sim.agents[follower].wakes_at = sim.agents[leader].wakes_at = sim.now
    sim.begin_to_terminate(follower)
    sim.kill_agent(follower, after=AN_HOUR)
    sim.agents[leader].faults.down = {"ec2"}
    sim.let_go(leader)
    sim.run(2)
    sim.agents[leader].faults.down = set()
    sim.run_until(lambda: the_leader(sim) != leader, within=30)
    assert the_leader(sim) != follower


@pytest.mark.parametrize("seed", SEEDS)
def test_a_refresh_that_launches_first_keeps_three_voters(begin: Begin, seed: int) -> None:
    """The newcomer is a spare that has just looked at the fleet, and will not for a minute."""
    sim = whole(begin, seed)
    for name in sim.live():
        newcomer = sim.launch()
        sim.run_until(lambda: newcomer in sim.learners(), within=60)  # noqa: B023 - used in this turn of the loop
        sim.run(sim.random.uniform(5, 30))
        sim.let_go(name)
        assert fewest_voters(sim, lambda: is_gone(sim, name), within=60) == 3  # noqa: B023
        sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_refresh_that_launches_first_gets_past_a_spare(begin: Begin, seed: int) -> None:
    """One of four has no vote, and keeps etcd's only place for a learner: a fifth cannot join before somebody goes."""
    sim = whole(begin, seed, 4)
    for name in sim.live():
        newcomer = sim.machines[sim.launch()]
        newcomer.lifecycle = "Pending:Wait"
        sim.run_until(lambda: newcomer.lifecycle == "InService", within=120)  # noqa: B023 - used in this turn
        sim.let_go(name)
        assert fewest_voters(sim, lambda: is_gone(sim, name), within=120) == 3  # noqa: B023
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("notice", [None, 120, 30, 5])
@pytest.mark.parametrize("seed", SEEDS)
def test_the_only_voter_gives_its_vote_to_a_spare(begin: Begin, seed: int, notice: float | None) -> None:
    """Nobody but its own agent may know that it goes, and then the spare would be one for ever."""
    sim = whole(begin, seed, 1)
    name, newcomer = sim.live()[0], sim.launch()
    sim.run_until(lambda: newcomer in sim.learners(), within=60)
    sim.run(10)
    sim.let_go(name) if notice is None else sim.interrupt(name, notice)
    sim.run_until(lambda: sim.voters() == [newcomer], within=notice or 20)
    assert len(sim.records) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_the_only_voter_is_backed_up_while_no_other_comes(begin: Begin, seed: int) -> None:
    """AWS gives up its hook after two days, and ends the instance with its disk."""
    sim = whole(begin, seed, 1)
    name = sim.live()[0]
    sim.let_go(name)
    sim.run(AN_HOUR)
    written = sim.acknowledged()
    sim.run(600)
    sim.terminate(name)
    sim.launch()
    recovers(sim)
    assert written <= sim.kept()


@pytest.mark.parametrize("count", [2, 3])
@pytest.mark.parametrize("seed", SEEDS)
def test_of_several_told_at_once_the_next_waits_for_another_voter(begin: Begin, seed: int, count: int) -> None:
    """Or what is acknowledged while the others boot would be on one disk alone."""
    sim = whole(begin, seed, interleave=0.3)
    names = sim.live()[:count]
    for name in names:
        sim.let_go(name)
        sim.launch(after=90)
    assert fewest_voters(sim, lambda: all(is_gone(sim, name) for name in names), within=300) == 2
    sim.run_until(sim.whole, within=60)


# ---- by EC2's notice ------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("leads", [True, False])
@pytest.mark.parametrize("seconds", [120, 5])
@pytest.mark.parametrize("seed", SEEDS)
def test_whoever_ec2_takes_is_out_in_time(begin: Begin, seed: int, seconds: float, leads: bool) -> None:
    sim = whole(begin, seed)
    name = the_leader(sim) if leads else a_follower(sim)
    sim.interrupt(name, seconds)
    steps_out(sim, name, seconds)
    if leads:
        assert any("MoveLeader" in line for line in sim.story)
    sim.run_until(lambda: is_gone(sim, name), seconds + 1)
    sim.launch()
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_spare_gets_the_vote_of_one_that_only_ec2_takes(begin: Begin, seed: int) -> None:
    """Nobody but its own agent knows; the voters are never fewer than three."""
    sim = whole(begin, seed, 4)
    sim.run_until(lambda: bool(sim.learners()), within=60)
    sim.run(60)
    name = InstanceId(sim.voters()[0])
    sim.interrupt(name, 120)
    assert fewest_voters(sim, lambda: name not in sim.voters(), within=60) == 3


@pytest.mark.parametrize("seconds", [120, 40])
@pytest.mark.parametrize("seed", SEEDS)
def test_of_a_fleet_that_is_taken_at_once_nothing_is_lost(begin: Begin, seed: int, seconds: float) -> None:
    sim = whole(begin, seed)
    names = sim.live()
    for name in names:
        sim.interrupt(name, seconds)
    sim.run(seconds + 1)
    assert all(is_gone(sim, name) for name in names)
    before = sim.acknowledged()
    assert snapshots(sim)
    for _ in range(3):
        sim.launch()
    recovers(sim)
    assert before <= sim.kept()


@pytest.mark.parametrize("seed", SEEDS)
def test_the_last_save_is_tried_again_while_there_is_time(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, 1)
    name = sim.live()[0]
    agent = sim.agents[name]
    sim.interrupt(name, 120)
    agent.faults.tasks_fail = 1.0
    sim.run_until(
        lambda: isinstance(agent.task_runner.work, TaskEnded) and agent.task_runner.work.trouble is not None, 90
    )
    agent.faults.tasks_fail = 0.0
    sim.run_until(lambda: is_gone(sim, name), within=60)
    before = sim.acknowledged()
    sim.launch()
    recovers(sim)
    assert before <= sim.kept()


@pytest.mark.parametrize("seed", SEEDS)
def test_of_a_fleet_that_is_taken_at_once_whoever_comes_in_time_goes_on(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    for name in sim.live():
        sim.interrupt(name, 120)
    for _ in range(3):
        sim.launch(after=5)
    sim.run(121)
    sim.run_until(sim.whole, within=60)
    assert len(sim.records) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_without_a_quorum_of_the_others_it_serves_to_the_end(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    name, away = a_follower(sim), the_leader(sim)
    sim.stop(away)
    sim.run(5)
    sim.interrupt(name, 60)
    sim.run(59)
    assert name in sim.voters()
    assert sim.machines[name].running


@pytest.mark.parametrize("action", [SpotAction.STOP, SpotAction.HIBERNATE])
@pytest.mark.parametrize("seed", SEEDS)
def test_whoever_ec2_stops_hands_over_the_lead_and_stays_a_member(begin: Begin, seed: int, action: SpotAction) -> None:
    sim = whole(begin, seed)
    name = the_leader(sim)
    before = sim.voters()
    sim.machines[name].notice = SpotNotice(action, sim.now)
    sim.run_until(lambda: sim.leader_agent().name != name, within=10)
    sim.run(60)
    assert sim.voters() == before
    assert sim.leader_agent().name != name


# ---- warm pools -----------------------------------------------------------------------------------------------------


@pytest.mark.parametrize("seed", SEEDS)
def test_what_waits_in_a_warm_pool_is_no_member_until_it_is_wanted(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    pooled = sim.launch()
    sim.machines[pooled].lifecycle = "Warmed:Pending:Wait"
    sim.run_until(lambda: sim.machines[pooled].lifecycle == "Warmed:Running", within=60)
    sim.run(300)
    assert sim.machines[pooled].starts == 0
    assert sim.whole()
    lose(sim, a_follower(sim))
    sim.machines[pooled].lifecycle = "InService"
    sim.run_until(sim.whole, within=120)
    assert pooled in sim.voters()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_warm_pool_founds_nothing(begin: Begin, seed: int) -> None:
    sim = begin(seed, 4, desired=3)
    pooled = sim.live()[seed % 4]
    sim.machines[pooled].lifecycle = "Warmed:Running"
    sim.run_until(lambda: bool(sim.writes()) and sim.formed(), within=240)
    assert pooled not in sim.records[min(sim.records)].founders
    assert len(sim.voters()) == 3


def pool(sim: Sim, names: list[InstanceId]) -> None:
    """The group wants fewer, and its warm pool takes these back: their hooks wait, and then they are stopped."""
    for name in names:
        sim.machines[name].lifecycle, sim.machines[name].hook = "Warmed:Pending:Wait", Transition.TERMINATING
    sim.run_until(lambda: all(sim.machines[name].lifecycle == "Warmed:Running" for name in names), within=300)
    for name in names:
        sim.machines[name].lifecycle = "Warmed:Stopped"
        sim.stop(name)


def take_out_of_the_pool(sim: Sim, names: list[InstanceId]) -> None:
    for name in names:
        sim.machines[name].lifecycle = "InService"
        sim.reboot(name, after=sim.random.uniform(0, 20))


@pytest.mark.parametrize("seed", SEEDS)
def test_members_that_a_warm_pool_takes_back_leave_their_cluster_first(begin: Begin, seed: int) -> None:
    """Stopped as voters they would take the quorum with them."""
    sim = whole(begin, seed)
    pooled, sim.desired = sim.random.sample(sim.live(), 2), 1
    pool(sim, pooled)
    assert sim.voters() == sim.live()
    before = sim.writes()
    sim.run(60)
    assert sim.writes() > before
    sim.desired = 3
    take_out_of_the_pool(sim, pooled)
    sim.run_until(lambda: len(sim.voters()) == 3 and sim.whole(), within=300)
    assert len(sim.records) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_a_disk_that_fails_keeps_nobody_out_of_a_warm_pool(begin: Begin, seed: int) -> None:
    """Its member was removed, and the disk takes no fence."""
    sim = whole(begin, seed)
    (name,) = sim.random.sample(sim.live(), 1)
    sim.machines[name].obstacle = StartFailure(StartFailureKind.DISK, "the filesystem is read-only")
    sim.kill_etcd(name)
    sim.run(20)
    sim.desired = 2
    pool(sim, [name])


@pytest.mark.parametrize("lost_replies", [0.0, 0.4])
@pytest.mark.parametrize("seed", SEEDS)
def test_a_fleet_that_goes_into_a_warm_pool_comes_out_with_all_of_its_data(
    begin: Begin, seed: int, lost_replies: float
) -> None:
    sim = whole(begin, seed)
    for agent in sim.agents.values():
        agent.faults.lost_replies = lost_replies
    everybody, sim.desired = sim.live(), 0
    pool(sim, everybody)
    written = sim.acknowledged()
    sim.desired = 3
    take_out_of_the_pool(sim, everybody)
    recovers(sim)
    sim.run_until(lambda: len(sim.voters()) == 3, within=300)
    assert written <= sim.kept()


@pytest.mark.parametrize("hook", ["none", "somebody else's"])
@pytest.mark.parametrize("seed", SEEDS)
def test_two_of_three_that_nothing_keeps_leave_a_quorum(begin: Begin, seed: int, hook: str) -> None:
    """The second must not wait as a voter until its instance ends: the third would be one of two."""
    sim = whole(begin, seed)

    def refuse(_: object) -> None:
        raise Refused("not authorized to perform: autoscaling:RecordLifecycleActionHeartbeat")

    for name in sim.live()[:2]:
        sim.begin_to_terminate(name)
        if hook == "none":
            sim.machines[name].lifecycle = "Terminating"
        sim.agents[name].cloud.heartbeat_hook = refuse  # type: ignore[assignment]
        sim.after(30, partial(sim.terminate, name))
    sim.run(41)
    assert sim.leader(sim.current()) is not None, "the third serves"


@pytest.mark.parametrize("seed", SEEDS)
def test_the_only_voter_is_saved_where_no_spare_takes_its_vote(begin: Begin, seed: int) -> None:
    """etcd refuses the promotion again and again; EC2 does not wait."""
    sim = whole(begin, seed, 1)
    name, newcomer = sim.live()[0], sim.launch()
    sim.run_until(lambda: newcomer in sim.learners(), within=60)
    sim.run(10)

    def refuse(*_: object) -> None:
        raise Refused("etcdserver: can only promote a learner member which is in sync with leader")

    for each in (name, newcomer):
        sim.agents[each].clients.etcd.promote = refuse  # type: ignore[assignment]
    sim.interrupt(name, 120)
    sim.run(121)
    assert any('"rescued": {' in text for key, (text, _) in sim.objects.items() if key.startswith("snapshots/"))
