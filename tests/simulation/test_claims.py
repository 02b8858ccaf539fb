"""What status says of clients and of a loss of all disks is true, and the checks in `claims` notice if it is not."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.bucket.log_archive import ShippingState
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.summary.values import Health
from agent.summary.wording import impact
from tests.simulation.scenes.archive_scenarios import the_shipper
from tests.simulation.scenes.scenarios import a_follower, backed_up, recovers, replace_the_lost, the_leader
from tests.simulation.simulator import rollbacks
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.operators.commands import type_command
from tests.simulation.simulator.promises import unseen
from tests.simulation.simulator.promises.claims import Claims


@pytest.fixture
def watched(begin):
    def new(instances=3, **choices):
        sim = backed_up(begin, 0, instances, has_status=True, **choices)
        return sim, Claims(sim, set())

    return new


def allowed(claims):
    return {each.removeprefix("allowed: ") for each in claims.met if each.startswith("allowed: ")}


def with_figure(summary, seconds):
    return replace(summary, backups=replace(summary.backups, unsaved_seconds=seconds))


# ---- clients are served


def test_as_many_voters_may_fail_as_status_says(watched):
    sim, claims = watched(5)
    here, *others = sim.live()
    for may_fail, name in zip((2, 1, 0), others, strict=False):
        summary = claims.look(here)
        assert summary.voters.may_fail == may_fail
        with pytest.raises(Broken, match="no new client can write without i-"):
            claims.judge(replace(summary, voters=replace(summary.voters, may_fail=may_fail + 1)))
        sim.stop(name)
        sim.run(5)
    assert not allowed(claims)


@pytest.mark.parametrize("fault", ["alarm", "certificates"])
def test_healthy_is_false_if_a_new_client_cannot_write(watched, fault):
    sim, claims = watched(operators_files=True)
    healthy = claims.look(the_leader(sim))
    if fault == "alarm":
        sim.raise_alarm(Alarm(sim.current().voters[0].id, AlarmKind.NOSPACE))
    else:
        sim.tls.expire()
        claims.judge(healthy)
        assert allowed(claims) == {"no round has met an expired certificate"}
    sim.run(unseen.A_ROUND + 1)
    assert claims.look(healthy.instance).health is Health.DEGRADED
    with pytest.raises(Broken, match="no new client can write"):
        claims.judge(healthy)


@pytest.mark.parametrize("leaders_agent", ["runs", "is stopped", "is older"])
def test_a_hung_disk_is_excused_only_until_its_member_counts_as_stalled(watched, leaders_agent):
    sim, claims = watched()
    hung, here = (each for each in sim.live() if each != the_leader(sim))
    if leaders_agent == "is stopped":
        sim.stop_agent(the_leader(sim))
    if leaders_agent == "is older":
        sim.leader_agent().status = None
    sim.hang_disk(hung)
    sim.run_until(
        lambda: sim.machines[hung].stuck and sim.machines[hung].data.applied is not sim.current().committed, 9
    )
    assert claims.look(here).voters.may_fail == 1
    assert allowed(claims) == {"a member has only just stalled"}
    sim.run(unseen.A_STALL + 1)
    assert claims.look(here).voters.may_fail == 0


def test_status_counts_the_voters_of_this_moment(watched):
    sim, claims = watched(5)
    here = the_leader(sim)
    sim.raft.remove_by_hand(sim.current(), sim.machines[a_follower(sim)].data.member)
    assert claims.look(here).verdict.startswith("Degraded: the cluster has 4 of 5 wanted voters")


def test_a_replaced_cluster_is_not_healthy_and_its_agents_learn_of_it_at_once(watched):
    sim, claims = watched(archive_interval=1)
    without_a_stop = ["--from", "latest", "--set", "snapshots.archive_interval=0s"]
    assert type_command(sim, ["etcd-asg-agent", "recover", *without_a_stop, "--replace-living-cluster"]) == 0
    for name in sim.live():
        summary = claims.look(name)
        assert summary.verdict == "Degraded: generation 2 has replaced generation 1, whose members still serve."
        assert (summary.backups.unsaved_seconds, summary.backups.protected) == (None, False)
        assert impact(summary) == "Clients may still write, but the next generation will not have those writes."
    recovers(sim, within=60)
    assert claims.look(sim.live()[0]).health is Health.HEALTHY


def test_a_new_instance_knows_the_members_in_the_source_snapshot_as_replaced(watched):
    sim, claims = watched()
    assert type_command(sim, ["etcd-asg-agent", "recover", "--from", "latest", "--replace-living-cluster"]) == 0
    for name in sim.live():
        sim.stop_agent(name)
    new = sim.launch()
    sim.run(30)
    assert claims.look(new).replaced


def test_the_checks_leave_the_world_as_it_was(watched):
    stories = []
    for judges in (True, False):
        sim, claims = watched(archive_interval=1)
        summary = sim.leader_agent().summary()
        if judges:
            claims.judge(summary)
            assert claims.recoveries
        sim.run(20)
        stories.append(sim.story)
    assert stories[0] == stories[1]


# ---- what would be lost


@pytest.mark.parametrize("interval", [0, 10])
def test_a_recovery_misses_no_more_than_status_says(watched, interval):
    sim, claims = watched(archive_interval=interval)
    sim.archive.is_read_only = True
    sim.run(60)
    summary = claims.look(the_leader(sim))
    assert summary.backups.unsaved_seconds >= 50
    for too_low in (0, 30):
        with pytest.raises(Broken, match=f"{too_low} s would be lost, and a recovery lacks a write"):
            claims.judge(with_figure(summary, too_low), recovers=False)


def test_a_member_that_was_cut_off_dates_the_writes_that_it_has_missed_to_the_cut(watched):
    sim, claims = watched(archive_interval=10)
    alone = a_follower(sim)
    for name in {*sim.live()} - {alone}:
        sim.stop_agent(name)
    sim.run(30)
    sim.raft.idle = True  # so its log ends where the archive does, and its shipper sees nothing to ship
    sim.run(30)

    # Cut it off just after a step of its shipper, so that a round has noticed the cut before the next step.
    stepped_at = sim.agents[alone].shipper.state().saved_at
    sim.run_until(lambda: sim.agents[alone].shipper.state().saved_at != stepped_at, within=20)
    sim.isolate(alone)
    sim.raft.idle = False
    sim.run(120)
    sim.heal(alone)
    sim.run_until(lambda: sim.agents[alone].shipper.assignment.is_current, within=10)
    shipped = sim.agents[alone].shipper.state().newest
    while sim.agents[alone].shipper.state().newest == shipped:
        assert claims.look(alone, recovers=False).backups.unsaved_seconds >= 120
        sim.run(1)


@pytest.mark.tier("push")
def test_a_standby_counts_no_write_since_its_last_round_as_saved(watched):
    sim, _ = watched(archive_interval=1)
    sim.raft.idle = True
    sim.run(20)
    agent = next(each for each in sim.agents.values() if each.shipper.state().state is ShippingState.STANDBY)
    agent.wakes_at = sim.now + timedelta(seconds=30)
    sim.run(20)
    assert agent.shipper.state().saved_at == agent.last.observation.now


def restart_with_a_slow_clock(sim, name):
    """Let clients write for 100 s while no agent runs. Then start this one, which may not write chunks."""
    sim.keep_busy()
    for each in sim.live():
        sim.stop_agent(each)
    sim.run(100)

    sim.archive.is_read_only = True
    sim.set_clock(name, -214)
    sim.kill_agent(name)
    sim.run(10)


def test_a_restarted_agent_with_a_slow_clock_knows_the_age_of_anothers_chunk(watched):
    sim, claims = watched(archive_interval=1)
    sim.run(60)  # so the snapshot is much older than the last chunk
    slow = a_follower(sim)
    restart_with_a_slow_clock(sim, slow)
    assert claims.look(slow).backups.unsaved_seconds in range(105, 116)


def test_an_agent_with_a_slow_clock_knows_the_age_of_the_backlog_after_anothers_snapshot(watched):
    sim, claims = watched(archive_interval=1)
    slow = a_follower(sim)
    restart_with_a_slow_clock(sim, slow)

    # The archive is empty, as if it had never been allowed. The agent ships only its first chunk.
    sim.archive.of(1).clear()
    sim.kill_agent(slow)
    sim.run(10)
    sim.archive.is_read_only = False
    while not sim.archive.of(1):
        sim.agents[slow].ship()
    sim.archive.is_read_only = True
    sim.run(10)

    assert claims.look(slow).backups.unsaved_seconds >= 125


def test_a_damaged_snapshot_is_excused_until_it_is_marked(watched):
    sim, claims = watched(archive_interval=1)
    (name,) = sim.snapshot_names()
    sim.objects[name.data_key] = ("rotten", sim.now)
    del sim.archive.of(1)[1]  # it has expired, so the generation's start cannot stand in for the snapshot
    summary = claims.look(the_leader(sim))
    assert "a snapshot is damaged, and no restore test has read it" in allowed(claims)
    sim.objects[name.bad_key] = ("rotten", sim.now)
    claims.judge(summary)
    sim.skip(unseen.A_LISTING)
    with pytest.raises(Broken, match="a recovery lacks a write"):
        claims.judge(summary)


@pytest.mark.parametrize("interval", [0, 1])
@pytest.mark.parametrize("lost", [2, 3])
def test_without_a_quorum_the_figure_is_the_age_of_the_last_write_in_the_bucket(watched, interval, lost):
    sim, claims = watched(archive_interval=interval)
    sim.run(100)
    # An agent that took the shipping over would write a further chunk, seconds after the last write.
    shipper = the_shipper(sim) if interval else None
    for name in sorted(sim.live(), key=lambda name: name == shipper)[:lost]:
        sim.stop(name)
    replace_the_lost(sim, within=0)
    sim.run(20)
    summary = claims.look(min(sim.agents))
    assert summary.health is Health.NO_QUORUM
    assert summary.backups.unsaved_seconds in (range(20, 30) if interval else range(120, 200))


def test_a_snapshot_from_before_a_rollback_lacks_the_writes_since(watched):
    sim, claims = watched()
    early = sim.current().committed
    sim.run(30)
    assert type_command(sim, ["etcd-asg-agent", "snapshot", "take"], the_leader(sim)) == 0
    sim.longest_step = 1000  # so the next snapshot takes long
    assert rollbacks.together(sim, sim.random, early)
    writes = sim.writes()
    sim.run_until(lambda: sim.writes() > writes and all(each.last for each in sim.agents.values()), 60)
    assert claims.look(the_leader(sim)).backups.unsaved_seconds


def test_without_its_source_a_generation_risks_more_than_its_own_writes(watched):
    sim, claims = watched()
    for name in sim.live():
        sim.terminate(name)
    replace_the_lost(sim, within=0)
    sim.run_until(lambda: sim.formed(2), 240)
    # Only this agent is sure to know already that the members which serve are the new generation's.
    (informed,) = (name for name in sim.live() if sim.agents[name].last.decision.rule == "write-formed")
    assert claims.look(informed).backups.unsaved_seconds
    sim.longest_step = 1000
    sim.empty_bucket("snapshots/")
    sim.skip(unseen.A_LISTING)
    assert claims.look(informed).backups.unsaved_seconds is None
