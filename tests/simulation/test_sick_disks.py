"""Disks that hang or are slow, under members that still answer. `working_quorum` judges every action."""

from datetime import timedelta

import pytest

from agent.decide.clients.readiness import why_not_ready
from agent.loop.planning import plan
from agent.model.aws.dns import DnsNames, RecordType
from agent.model.decision.actions import MoveLeader
from tests.simulation.scenes.scenarios import a_follower, decision_of, is_gone, the_leader, whole
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.promises.working_quorum import kept_by, working

BUSY_OR_IDLE = pytest.mark.parametrize("idle", [False, True], ids=["busy", "idle"])
HANGS = pytest.mark.parametrize("database", [False, True], ids=["it answers", "its status blocks"])


def at_rest(begin, instances=3, *, idle=False, **choices):
    sim = whole(begin, 0, instances, **choices)
    sim.run(30)
    sim.raft.idle = idle
    sim.run(30)
    return sim


def followers(sim):
    return [each for each in sim.voters() if each != the_leader(sim)]


def writes_go_on(sim):
    before, sim.raft.idle = sim.writes(), False
    sim.run(30)
    return sim.writes() > before


def transfers(sim):
    return [line for line in sim.story if "move-lead: MoveLeader" in line]


def test_the_simulation_notices_an_action_that_ends_the_quorum(begin):
    sim = at_rest(begin, idle=True)
    sick, healthy = followers(sim)
    sim.hang_disk(sick)
    sim.agents[healthy].working_at_start = working(sim)
    with pytest.raises(Broken, match="ends a working quorum"), kept_by(sim.agents[healthy]):
        sim.machines[healthy].end_etcd()


@BUSY_OR_IDLE
@pytest.mark.parametrize("kind", [None, KeptSim], ids=["it leaves", "it moves"])
@pytest.mark.parametrize("leads", [False, True], ids=["a follower", "the leader"])
def test_a_terminating_voter_stays_until_the_hung_one_works_again(begin, kind, idle, leads):
    sim = at_rest(kind or begin, idle=idle)
    sick, other = followers(sim)
    healthy = the_leader(sim) if leads else other
    sim.raft.append_alone(sim.machines[the_leader(sim)], 2000)  # so the hung voter keeps 90 % of the log: "in sync"
    sim.run(10)
    sim.hang_disk(sick)
    sim.stop_agent(sick)
    sim.terminate_with_hook(healthy)
    sim.run(120)
    assert sim.machines[healthy].running
    assert healthy in sim.voters()
    assert sim.probes <= 4 + 1, "a probe for each promotion, and none while the member is known to be behind"
    assert writes_go_on(sim)
    sim.mend_disk(sick)
    sim.run_until(lambda: is_gone(sim, healthy), within=60)


@BUSY_OR_IDLE
def test_no_root_volume_is_replaced_beside_a_hung_voter(begin, idle):
    sim = at_rest(begin, idle=idle)
    sick, healthy = followers(sim)
    sim.hang_disk(sick)
    sim.replace_root(healthy, lambda: "Terminated")
    sim.run(120)
    assert sim.machines[healthy].lifecycle == "ReplacingRootVolume:Wait"


def test_nothing_is_defragmented_beside_a_hung_voter(begin):
    sim = at_rest(begin, idle=True)
    sim.run(300)
    sim.hang_disk(a_follower(sim))
    sim.fragment(500_000_000)
    sim.run(120)
    assert all(each.unused_bytes for each in sim.machines.values())


def test_the_only_voter_does_not_promote_a_hung_standby_learner(begin):
    sim = whole(begin, 0, 2, desired=1)
    sim.run_until(lambda: len(sim.learners()) == 1 and sim.whole(), within=60)
    sim.run(300)  # in a long log, one entry less is within etcd's own measure of being in sync
    sim.raft.idle = True
    sim.run(30)
    (standby,), (voter,) = sim.learners(), sim.voters()
    sim.hang_disk(standby)
    sim.terminate_with_hook(voter)
    sim.run(60)
    assert sim.voters() == [voter]


@pytest.mark.tier("night")
def test_an_idle_cluster_is_not_probed(begin):
    sim = at_rest(begin, idle=True)
    last = sim.current().committed
    sim.run(3600)
    assert sim.current().committed is last


@HANGS
def test_clients_are_sent_away_from_a_hung_voter(begin, database):
    sim = at_rest(begin, names=DnsNames("etcd.example.", timedelta(seconds=10)))
    sick = sim.agents[a_follower(sim)]
    sim.hang_disk(sick.name, database=database)
    sim.run(60)
    assert why_not_ready(sick.last.observation, sick.memory, sick.policy) is not None
    assert sick.machine.ip not in sim.zone["etcd.example.", RecordType.A].values
    assert f"{sick.name} ({sick.machine.data.member}) is stalled" in decision_of(sim.leader_agent()).because


@pytest.mark.parametrize(("size", "hung"), [(1, 1), (3, 2)])
def test_a_leader_that_only_hung_voters_name_counts_as_none(begin, size, hung):
    sim = at_rest(begin, size)
    for each in sim.live()[:hung]:
        sim.hang_disk(each)
    sim.run(60)
    assert all(each.memory.cluster.reads_keep_failing(each.last.observation) for each in sim.agents.values())


# ---- the leader's disk


def test_the_lead_leaves_a_slow_disk_for_a_fast_one(begin):
    sim = at_rest(begin, 5)
    slow = [the_leader(sim), *followers(sim)[:2]]
    for each in slow:
        sim.slow_disk(each)
    sim.run_until(lambda: the_leader(sim) not in slow, within=90)
    sim.run(900)
    assert len(transfers(sim)) == 1


@pytest.mark.parametrize("case", ["all are slow", "on hold", "one slow moment"])
def test_the_lead_stays(begin, case):
    sim = at_rest(begin)
    leader = the_leader(sim)
    for each in sim.live() if case == "all are slow" else [leader]:
        sim.slow_disk(each)
    if case == "on hold":
        sim.hold()
    if case == "one slow moment":
        sim.after(10, lambda: sim.mend_disk(leader))
    sim.run(600)
    assert the_leader(sim) == leader


def test_a_disk_that_is_slow_whenever_it_leads_bounds_the_transfers(begin):
    sim = at_rest(begin)

    def slow_the_leader(_rule):
        for each in sim.machines.values():
            each.sync_seconds = 0.3 if each.data.leads else 0.002

    sim.after_round = slow_the_leader
    sim.run(900)
    assert 3 <= len(transfers(sim)) <= 3 * 900 // 300


def test_followers_take_the_lead_from_a_member_whose_database_hangs(begin):
    sim = at_rest(begin)
    sick = the_leader(sim)
    sim.hang_disk(sick, raft_log=False, database=True)
    sim.stop_agent(sick)
    sim.run_until(lambda: not sim.machines[sick].data.leads, within=90)
    assert any(each.memory.attempts.last(MoveLeader) for each in sim.agents.values())


def test_a_leader_that_defragments_keeps_the_lead(begin):
    sim = at_rest(begin, replace_unhealthy=True)
    leader = the_leader(sim)
    sim.machines[leader].blocked, sim.machines[leader].blocked_at = True, sim.current().committed.index
    sim.run(600)
    assert the_leader(sim) == leader
    assert len(sim.machines) == 3


# ---- a voter that stays stalled


@HANGS
@pytest.mark.parametrize("agent_hangs", [False, True], ids=["its agent runs", "its agent hangs"])
@pytest.mark.parametrize("leads", [False, True], ids=["a follower", "the leader"])
def test_a_stalled_voter_is_replaced(begin, database, agent_hangs, leads):
    sim = at_rest(begin, replace_unhealthy=True)
    sick = the_leader(sim) if leads else a_follower(sim)
    sim.hang_disk(sick, database=database)
    if agent_hangs:
        sim.stop_agent(sick)
    sim.run(110)
    assert not sim.machines[sick].terminating
    sim.run_until(lambda: sim.machines[sick].terminating, within=120)
    sim.time_out(sick, 600)
    sim.run_until(lambda: is_gone(sim, sick), within=610 if agent_hangs else 90)
    sim.run_until(sim.whole, within=120)
    assert sim.kept() == sim.acknowledged()


def test_a_hung_volume_does_not_go_to_the_instance_that_replaces_its_own(begin):
    sim = at_rest(KeptSim)
    sick = a_follower(sim)
    volume = sim.volume_of(sick)
    sim.hang_disk(sick)
    sim.run(60)
    sim.terminate_with_hook(sick)
    sim.run_until(lambda: not sim.machines[sick].exists, within=200)
    assert sim.is_retired(volume)
    sim.launch()
    sim.run_until(sim.whole, within=200)


def test_a_hung_follower_does_not_keep_the_fleet_from_scaling_to_zero(begin):
    sim = at_rest(begin)
    sim.hang_disk(a_follower(sim))
    sim.run(3)
    sim.desired = 0
    for name in sim.live():
        sim.terminate_with_hook(name)
    sim.run_until(lambda: not any(each.exists for each in sim.machines.values()), within=400)


@pytest.mark.parametrize("agent_hangs", [False, True], ids=["its agent runs", "its agent hangs"])
def test_the_kept_volume_of_a_stalled_voter_is_retired(begin, agent_hangs):
    sim = at_rest(KeptSim, replace_unhealthy=True, launches_first=True)
    sick = a_follower(sim)
    volume = sim.volume_of(sick)
    sim.hang_disk(sick)
    if agent_hangs:
        sim.stop_agent(sick)
    sim.run_until(lambda: sim.is_retired(volume) and sim.whole(), within=1200)
    assert not any(sim.machines[each].hangs for each in sim.voters())


def test_the_kept_volume_of_a_stalled_voter_is_retired_also_if_a_peer_completes_its_hook():
    sim = at_rest(KeptSim, replace_unhealthy=True)
    sick = a_follower(sim)
    volume = sim.volume_of(sick)
    sim.hang_disk(sick)
    sim.run(40)
    sim.stop(sick)
    sim.health.replace_now(sim.machines[sick])
    sim.run_until(lambda: is_gone(sim, sick) and sim.whole(), within=120)
    assert sim.is_retired(volume)
    assert volume not in map(sim.volume_of, sim.live())


def test_every_agent_forgets_a_stall_that_has_passed():
    sim = at_rest(KeptSim)
    sick = a_follower(sim)
    sim.hang_disk(sick)
    sim.run(40)
    assert all(agent.memory.health.unrecovered for name, agent in sim.agents.items() if name != sick)
    sim.mend_disk(sick)
    sim.run_until(lambda: not any(each.memory.health.unrecovered for each in sim.agents.values()), within=60)


def test_a_hung_kept_volume_is_retired_although_no_running_agent_ended_its_instance():
    sim = at_rest(KeptSim, replace_unhealthy=False, launches_first=False)
    sick = a_follower(sim)
    volume = sim.volume_of(sick)
    sim.hang_disk(sick)
    sim.stop_agent(sick)
    sim.run(200)
    sim.terminate_with_hook(sick)
    sim.kill_agent(the_leader(sim))
    sim.launch(after=345)
    sim.time_out(sick, 300)
    sim.run_until(lambda: sim.is_retired(volume) and sim.whole(), within=900)
    assert not any(sim.machines[each].hangs for each in sim.voters())


def test_followers_have_it_replaced_if_the_leaders_agent_is_down(begin):
    sim = at_rest(begin, replace_unhealthy=True)
    sick = a_follower(sim)
    sim.stop_agent(the_leader(sim))
    sim.hang_disk(sick)
    sim.run_until(lambda: sim.machines[sick].terminating, within=240)


@pytest.mark.parametrize("kept", [False, True], ids=["a root volume is replaced", "a kept volume moves"])
def test_a_voter_that_waits_for_the_stalled_one_does_not_keep_it_from_being_replaced(begin, kept):
    sim = at_rest(KeptSim if kept else begin, replace_unhealthy=True)
    sick, healthy = followers(sim)
    sim.hang_disk(sick)
    if kept:
        sim.terminate_with_hook(healthy)
    else:
        sim.replace_root(healthy, lambda: "Terminated")
    sim.run_until(lambda: is_gone(sim, sick), within=1500)


def test_a_probe_that_fails_is_named_and_nothing_changes(begin):
    sim = at_rest(begin, idle=True)
    leader = sim.leader_agent()
    for each in followers(sim):
        sim.hang_disk(each)
    sim.terminate_with_hook(leader.name)
    sim.run_until(lambda: "but which members work is unknown (timed out" in decision_of(leader).because, within=30)
    assert leader.name in sim.voters()


def test_a_forecast_commits_no_probe(begin):
    sim = at_rest(begin, idle=True)
    leader = sim.leader_agent()
    for each in followers(sim):
        sim.hang_disk(each)
    sim.terminate_with_hook(leader.name)
    sim.run_until(lambda: leader.rule == "drain", within=30)
    leader.wakes_at += timedelta(seconds=5)  # the agent's own round would probe first
    sim.run(0.5)  # the drain is over, and no heartbeat is due yet

    forecast = plan(leader.clients, leader.last.observation.me, leader.memory, leader.policy)
    assert forecast.decided.action.relies_on_voters()  # a probe would have failed, and made this a wait


def test_two_stalled_voters_of_five_are_replaced_one_after_the_other(begin):
    sim = at_rest(begin, 5, replace_unhealthy=True)
    sick = followers(sim)[:2]
    for each in sick:
        sim.hang_disk(each)
    most = []
    sim.after_round = lambda _: most.append(sum(each.terminating and each.exists for each in sim.machines.values()))
    sim.run_until(lambda: all(is_gone(sim, each) for each in sick) and sim.whole(), within=1800)
    assert max(most) == 1


@pytest.mark.parametrize("case", ["not allowed", "on hold", "it recovers", "it is cut off"])
def test_the_instance_stays(begin, case):
    sim = at_rest(begin, replace_unhealthy=case != "not allowed")
    sick = a_follower(sim)
    sim.isolate(sick) if case == "it is cut off" else sim.hang_disk(sick)
    if case == "on hold":
        sim.hold()
    if case == "it recovers":
        sim.after(90, lambda: sim.mend_disk(sick))
    sim.run(900)
    assert not sim.machines[sick].terminating
