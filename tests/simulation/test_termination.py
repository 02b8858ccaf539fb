"""A terminating member leaves in time, survives a crash at any step, and takes no needed data with it."""

from functools import partial

import pytest

from agent.model.aws.fleet import Transition
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.decision.tasks import TaskEnded
from agent.model.faults import Refused
from agent.model.host.disk import StartFailure, StartFailureKind
from agent.model.ids import InstanceId
from tests.kit.selection import crash_points, crossed, only
from tests.simulation.scenes.scenarios import (
    AN_HOUR,
    RECOVERY,
    Begin,
    a_follower,
    every_seed,
    fewest_voters,
    is_gone,
    lose,
    recovers,
    seeds,
    set_faults,
    snapshots,
    the_agent_alone,
    the_leader,
    whole,
    will_die,
)
from tests.simulation.simulator.logs import acknowledged
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(4)
STEPS = range(3)
"""The effects of a termination: transfer leadership, remove the member, complete the hook. A follower has one less."""


def steps_out(sim: Sim, name: InstanceId, within: float) -> None:
    """Check that the member is removed before its instance is terminated."""
    sim.run_until(lambda: name not in sim.voters(), within)
    assert not is_gone(sim, name), "it was removed only after its termination"


# ---- termination by the group


@pytest.mark.parametrize("leads", only([True, False], True))
@pytest.mark.parametrize(("effect", "moment"), crash_points(STEPS))
def test_termination_survives_an_agent_crash_at_any_step(begin: Begin, effect: int, moment: str, leads: bool) -> None:
    for seed in every_seed(2):
        sim = whole(begin, seed)
        name = the_leader(sim) if leads else a_follower(sim)
        will_die(sim.agents[name], moment, effect, the_agent_alone)
        sim.terminate_with_hook(name)
        sim.run_until(lambda: is_gone(sim, name), within=60)  # noqa: B023 - used in this turn of the loop
        sim.launch()
        sim.run_until(sim.whole, within=60)
        assert len(sim.lineages) == 1


@pytest.mark.parametrize("effect", STEPS)
def test_an_agent_that_stays_down_leaves_a_serving_member_or_none(begin: Begin, effect: int) -> None:
    for seed in every_seed(2):
        sim = whole(begin, seed)
        name = the_leader(sim)
        will_die(sim.agents[name], "after", effect, lambda sim, name: sim.kill_agent(name, after=AN_HOUR))
        sim.terminate_with_hook(name)
        sim.run(60)
        machine = sim.machines[name]
        assert machine.running is (name in sim.voters())
        assert len(sim.serving(sim.current())) == len(sim.voters())


@pytest.mark.parametrize("seed", SEEDS)
def test_a_hook_that_begins_to_wait_late_is_completed_all_the_same(begin: Begin, seed: int) -> None:
    """An instance without data is ready at once, perhaps before the hook waits."""
    sim = whole(begin, seed)
    newcomer = sim.launch()
    sim.terminate_with_hook(newcomer, early=5)
    sim.run_until(lambda: is_gone(sim, newcomer), within=60)
    assert newcomer not in sim.voters()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_heartbeat_that_got_lost_is_sent_again(begin: Begin, seed: int) -> None:
    """Auto Scaling's shortest timeout is 30 s, and the others have no quorum without it."""
    sim = whole(begin, seed)
    name = a_follower(sim)
    sim.freeze_etcd(next(each for each in sim.live() if each not in (name, the_leader(sim))))
    sim.terminate_with_hook(name)
    sim.time_out(name, 30)
    sim.run(12)
    sim.agents[name].faults.down = {"ec2"}
    sim.run(6)
    sim.agents[name].faults.down = set()
    sim.run(120)
    assert not is_gone(sim, name)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_terminating_joiner_removes_its_unused_entry(begin: Begin, seed: int) -> None:
    """The entry would block every other join."""
    sim = whole(begin, seed)
    sim.desired = 4
    newcomer = sim.launch()
    sim.run_until(lambda: any(not each.started for each in sim.current().members.values()), within=60)
    sim.terminate_with_hook(newcomer)
    other = sim.launch()
    sim.run_until(lambda: other in sim.learners(), within=30)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_survivor_is_kept_until_what_it_holds_is_in_the_bucket(begin: Begin, seed: int) -> None:
    """Its last writes are in no snapshot: see `promises.at_completing_termination`."""
    sim = whole(begin, seed)
    survivor = sim.live()[seed % 3]
    lose(sim, *(each for each in sim.live() if each != survivor))
    data = sim.machines[survivor].data
    assert data is not None
    before = acknowledged(data.appended)
    sim.terminate_with_hook(survivor)
    for _ in range(3):
        sim.launch()
    recovers(sim)
    sim.run_until(lambda: is_gone(sim, survivor), within=60)
    assert before <= sim.kept()


@pytest.mark.parametrize("seed", SEEDS)
def test_the_lead_is_not_handed_to_one_that_leaves(begin: Begin, seed: int) -> None:
    """IMDS tells the leader of its own termination. Only EC2 knows of the follower's, and is down for a moment."""
    sim = whole(begin, seed)
    leader = the_leader(sim)
    others = sorted((each for each in sim.current().voters if each.name != leader), key=lambda each: each.id)
    follower = InstanceId(others[0].name)
    sim.agents[follower].wakes_at = sim.agents[leader].wakes_at = sim.now
    sim.begin_to_terminate(follower)
    sim.kill_agent(follower, after=AN_HOUR)
    sim.agents[leader].faults.down = {"ec2"}
    sim.terminate_with_hook(leader)
    sim.run(2)
    sim.agents[leader].faults.down = set()
    sim.run_until(lambda: the_leader(sim) != leader, within=30)
    assert the_leader(sim) != follower


@pytest.mark.parametrize("seed", SEEDS)
def test_a_refresh_that_launches_first_keeps_three_voters(begin: Begin, seed: int) -> None:
    """The new instance is a standby learner that reads the fleet only once a minute."""
    sim = whole(begin, seed)
    for name in sim.live():
        newcomer = sim.launch()
        sim.run_until(lambda: newcomer in sim.learners(), within=60)  # noqa: B023 - used in this turn of the loop
        sim.run(sim.random.uniform(5, 30))
        sim.terminate_with_hook(name)
        assert fewest_voters(sim, lambda: is_gone(sim, name), within=60) == 3  # noqa: B023
        sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_refresh_that_launches_first_gets_past_a_standby(begin: Begin, seed: int) -> None:
    """The standby learner has etcd's only learner slot, so a fifth instance cannot join until a member leaves."""
    sim = whole(begin, seed, 4)
    for name in sim.live():
        newcomer = sim.machines[sim.launch()]
        newcomer.lifecycle = "Pending:Wait"
        sim.run_until(lambda: newcomer.lifecycle == "InService", within=120)  # noqa: B023 - used in this turn
        sim.terminate_with_hook(name)
        assert fewest_voters(sim, lambda: is_gone(sim, name), within=120) == 3  # noqa: B023
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("notice", [None, 120, 30, 5])
@pytest.mark.parametrize("seed", SEEDS)
def test_the_only_voter_gives_its_vote_to_a_standby(begin: Begin, seed: int, notice: float | None) -> None:
    """Only the voter's own agent may know of the termination, so it has to promote the standby learner."""
    sim = whole(begin, seed, 1)
    name, newcomer = sim.live()[0], sim.launch()
    sim.run_until(lambda: newcomer in sim.learners(), within=60)
    sim.run(10)
    sim.terminate_with_hook(name) if notice is None else sim.interrupt(name, notice)
    sim.run_until(lambda: sim.voters() == [newcomer], within=notice or 20)
    assert len(sim.records) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_a_terminating_single_voter_keeps_taking_snapshots(begin: Begin, seed: int) -> None:
    """AWS ends the hook after two days, and terminates the instance with its disk."""
    sim = whole(begin, seed, 1)
    name = sim.live()[0]
    sim.terminate_with_hook(name)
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
    """Otherwise the writes during the replacements' boot would be on one disk only."""
    sim = whole(begin, seed, interleave=0.3)
    names = sim.live()[:count]
    for name in names:
        sim.terminate_with_hook(name)
        sim.launch(after=90)
    assert fewest_voters(sim, lambda: all(is_gone(sim, name) for name in names), within=300) == 2
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("seed", seeds(2))
def test_a_shutting_down_voter_stays_while_the_quorum_needs_it(begin: Begin, seed: int) -> None:
    """It still serves, and the leader would be alone without it while the third member is stopped."""
    sim = whole(begin, seed)
    leader = sim.leader_agent().name
    away, dying = sim.random.sample([name for name in sim.live() if name != leader], 2)
    sim.stop(away)
    sim.shut_down(dying)
    sim.run(60)
    written = sim.writes()
    sim.run(20)
    assert dying in sim.voters()
    assert sim.writes() > written
    sim.reboot(away)
    sim.run_until(lambda: dying not in sim.voters(), within=30)
    sim.terminate(dying)
    sim.launch()
    sim.run_until(sim.whole, within=60)


@pytest.mark.parametrize("seed", seeds(2))
def test_the_only_voter_serves_until_there_is_another(begin: Begin, seed: int) -> None:
    """It is terminating, and its replacement takes a minute to boot."""
    sim = whole(begin, seed, 1)
    (name,) = sim.live()
    sim.terminate_with_hook(name)
    newcomer = sim.launch(after=60)
    sim.run(55)
    assert sim.machines[name].running
    sim.run_until(lambda: sim.voters() == [newcomer] and sim.whole(), within=120)
    assert max(sim.records) == 1


# ---- spot notices


@pytest.mark.parametrize(("seconds", "leads"), crossed([120, 5], [True, False]))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_reclaimed_member_leaves_in_time(begin: Begin, seed: int, seconds: float, leads: bool) -> None:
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
def test_a_standby_gets_the_vote_of_one_that_only_ec2_takes(begin: Begin, seed: int) -> None:
    """Only its own agent knows of the notice. There are never fewer than three voters."""
    sim = whole(begin, seed, 4)
    sim.run_until(lambda: bool(sim.learners()), within=60)
    sim.run(60)
    name = InstanceId(sim.voters()[0])
    sim.interrupt(name, 120)
    assert fewest_voters(sim, lambda: name not in sim.voters(), within=60) == 3


@pytest.mark.parametrize("seconds", only([120, 40], 40))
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
    sim.run_until(sim.whole, RECOVERY)  # an agent may have begun a generation in its last seconds, which never formed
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
def test_a_reclaimed_fleet_hands_over_to_replacements_that_come_in_time(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    for name in sim.live():
        sim.interrupt(name, 120)
    for _ in range(3):
        sim.launch(after=5)
    sim.run(121)
    sim.run_until(sim.whole, within=60)
    assert len(sim.records) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_a_reclaimed_member_serves_to_the_end_if_the_quorum_needs_it(begin: Begin, seed: int) -> None:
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
def test_a_spot_stop_transfers_leadership_and_keeps_the_member(begin: Begin, seed: int, action: SpotAction) -> None:
    sim = whole(begin, seed)
    name = the_leader(sim)
    before = sim.voters()
    sim.machines[name].notice = SpotNotice(action, sim.now)
    sim.run_until(lambda: sim.leader_agent().name != name, within=10)
    sim.run(60)
    assert sim.voters() == before
    assert sim.leader_agent().name != name


# ---- warm pools


@pytest.mark.parametrize("seed", SEEDS)
def test_what_waits_in_a_warm_pool_is_no_member_until_it_is_wanted(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    in_warm_pool = sim.launch()
    sim.machines[in_warm_pool].lifecycle = "Warmed:Pending:Wait"
    sim.run_until(lambda: sim.machines[in_warm_pool].lifecycle == "Warmed:Running", within=60)
    sim.run(300)
    assert sim.machines[in_warm_pool].starts == 0
    assert sim.whole()
    lose(sim, a_follower(sim))
    sim.machines[in_warm_pool].lifecycle = "InService"
    sim.run_until(sim.whole, within=120)
    assert in_warm_pool in sim.voters()


@pytest.mark.parametrize("seed", SEEDS)
def test_an_instance_in_the_warm_pool_is_no_initial_member(begin: Begin, seed: int) -> None:
    sim = begin(seed, 4, desired=3)
    in_warm_pool = sim.live()[seed % 4]
    sim.machines[in_warm_pool].lifecycle = "Warmed:Running"
    sim.run_until(lambda: bool(sim.writes()) and sim.formed(), within=240)
    assert in_warm_pool not in sim.records[min(sim.records)].founders
    assert len(sim.voters()) == 3


def pool(sim: Sim, names: list[InstanceId]) -> None:
    """Scale these instances in to the warm pool: their hooks wait, and then they are stopped."""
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
    """Stopped as voters, they would take the quorum with them."""
    sim = whole(begin, seed)
    in_warm_pool, sim.desired = sim.random.sample(sim.live(), 2), 1
    pool(sim, in_warm_pool)
    assert sim.voters() == sim.live()
    before = sim.writes()
    sim.run(60)
    assert sim.writes() > before
    sim.desired = 3
    take_out_of_the_pool(sim, in_warm_pool)
    sim.run_until(lambda: len(sim.voters()) == 3 and sim.whole(), within=300)
    assert len(sim.records) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_a_failed_disk_does_not_block_the_way_into_the_warm_pool(begin: Begin, seed: int) -> None:
    """Its member is removed, but the fence cannot be written."""
    sim = whole(begin, seed)
    (name,) = sim.random.sample(sim.live(), 1)
    sim.machines[name].start_failure = StartFailure(StartFailureKind.DISK, "the filesystem is read-only")
    sim.kill_etcd(name)
    sim.run(20)
    sim.desired = 2
    pool(sim, [name])


@pytest.mark.parametrize("lost_replies", only([0.0, 0.4], 0.4))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_fleet_returns_from_the_warm_pool_with_all_its_data(begin: Begin, seed: int, lost_replies: float) -> None:
    sim = whole(begin, seed)
    set_faults(sim, lost_replies=lost_replies)
    fleet, sim.desired = sim.live(), 0
    pool(sim, fleet)
    written = sim.acknowledged()
    sim.desired = 3
    take_out_of_the_pool(sim, fleet)
    recovers(sim)
    sim.run_until(lambda: len(sim.voters()) == 3, within=300)
    assert written <= sim.kept()


@pytest.mark.parametrize("hook", ["none", "third-party"])
@pytest.mark.parametrize("seed", SEEDS)
def test_two_of_three_that_nothing_keeps_leave_a_quorum(begin: Begin, seed: int, hook: str) -> None:
    """The second must not stay a voter until it is terminated: the third would then be one of two."""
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
def test_the_only_voter_is_saved_where_no_standby_takes_its_vote(begin: Begin, seed: int) -> None:
    """etcd keeps refusing the promotion, and EC2 does not wait."""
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
