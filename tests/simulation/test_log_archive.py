"""The log archive in a whole fleet: shipping, gaps, rollbacks, expiry and recovery. See `archive_promises`."""

import random
import re
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.bucket.log_archive import ShippingState
from agent.model.ids import InstanceId
from tests.simulation.scenes.archive_scenarios import (
    all_are_lost,
    archived,
    last_shipped,
    replays,
    rot,
    series_of,
    the_shipper,
    writes_in_the_archive,
)
from tests.simulation.scenes.scenarios import (
    Begin,
    keep_little,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    set_faults,
    snapshots,
    source,
    writes_on,
)
from tests.simulation.simulator import rollbacks
from tests.simulation.simulator.fakes.fake_archive import HARMS, Harm
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.logs import acknowledged, history
from tests.simulation.simulator.operators.commands import type_command
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.walks.archive_faults import ARCHIVE_FAULTS
from tests.simulation.simulator.walks.features import Feature
from tests.simulation.simulator.walks.seeds import Trial, play
from tests.simulation.simulator.walks.walk import FAULTS, Step, draw

SEEDS = seeds(2)

NEAR_THE_ARCHIVE = ("bad_weather", "isolate", "kill_agent", "lose", "pause_agent", "reboot", "rot", "set_clock")


@pytest.mark.parametrize("seed", seeds(4))
def test_a_walk_through_the_archives_faults_keeps_all_promises(seed: int) -> None:
    """The clients are busy, the faults follow each other closely, and the last one is a total loss."""
    chance, near = random.Random(f"archive trial {seed}"), {name: FAULTS[name] for name in NEAR_THE_ARCHIVE}
    drawn = draw(chance, 8, ARCHIVE_FAULTS | near | {"lose_all": 1, "put_back_together": 4})
    steps = (Step("forget", 0, 15), *drawn, *draw(chance, 1, {"lose_all": 1}))
    short = tuple(replace(step, pause=step.pause % 40, moment="") for step in steps)
    trial = Trial(seed, frozenset({Feature.ARCHIVE}), short, fatal=1.0, keeps_little=True, is_busy=True)
    some, instances = frozenset({f"i-{chance.randint(1, 12):04d}"}), chance.choice((1, 3, 3))
    ended = play(replace(trial, without_archive=some, instances=instances, archive_interval=chance.choice((1, 3))))
    assert ended.broke is None, "\n".join((ended.broke, "the end of the timeline:", *ended.story[-60:]))


# ---- shipping


@pytest.mark.parametrize("seed", SEEDS)
def test_one_agent_ships_within_seconds_and_an_idle_cluster_costs_nothing(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed)
    for _ in range(5):
        written = sim.kept()
        sim.run(2)
        assert written <= writes_in_the_archive(sim)
    sim.archive_promises.comes_to_rest(within=15)
    assert len(sim.archive_promises.shippers()) == len(series_of(sim)) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_another_agent_takes_over_within_seconds(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed)
    sim.terminate(the_shipper(sim))
    sim.run(1)
    sim.archive_promises.catches_up(within=10)
    assert len(series_of(sim)) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_a_shipper_that_is_cut_off_ships_no_uncommitted_entry(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed, 1)
    sim.desired = 3
    replace_the_lost(sim, within=0)
    sim.run_until(sim.whole, within=120)
    leader = sim.leader_agent().machine
    for name in set(sim.live()) - {leader.id}:
        sim.stop_agent(name)
    sim.run(10)
    sim.raft.append_alone(leader, 5)
    sim.agents[leader.id].ship()
    sim.isolate(leader.id)
    sim.run(15)
    assert last_shipped(sim).was_committed
    sim.heal(leader.id)
    sim.archive_promises.catches_up(within=10)
    assert len(series_of(sim)) == 1


@pytest.mark.parametrize("seed", SEEDS)
def test_entries_purged_during_a_short_denial_of_uploads_come_from_another_member(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed)
    lacking = the_shipper(sim)
    sim.archive.is_read_only = True
    sim.run(3)
    sim.purge_log(lacking)
    sim.archive.is_read_only = False
    sim.archive_promises.catches_up(within=15)
    assert len(series_of(sim)) == 1


def last_standby(sim: Sim) -> InstanceId:
    jobs = {name: each.shipper.assignment for name, each in sim.agents.items() if each.shipper}
    return max((job.turn, name) for name, job in jobs.items() if job and name != the_shipper(sim))[1]


def purge_all_but(sim: Sim, having: InstanceId) -> None:
    for name in sorted(set(sim.live()) - {having}):
        sim.purge_log(name)


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("outage", [20, 20.5, 21, 21.5])
def test_entries_that_one_member_lacks_come_from_another(begin: Begin, outage: float, seed: int) -> None:
    """Each shipper retries every 2 s, so the outage's length decides which of them is the first to reach S3."""
    sim = archived(begin, seed)
    having = last_standby(sim)
    set_faults(sim, down={"s3"})
    sim.run(outage)
    purge_all_but(sim, having)
    set_faults(sim, down=set())
    sim.archive_promises.catches_up(within=15)
    assert len(series_of(sim)) == 1


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("instances", [3, 5])
def test_a_shipper_that_lacks_entries_waits_for_the_slowest_standby(begin: Begin, instances: int, seed: int) -> None:
    """Only the last standby in the order has the entries. It may need two waits to notice that they are not shipped."""
    sim = archived(begin, seed, instances)
    having = last_standby(sim)
    for _ in range(5):
        sim.run(0.7)
        purge_all_but(sim, having)
    sim.archive_promises.catches_up(within=15)
    assert len(series_of(sim)) == 1


@pytest.mark.parametrize("instances", [1, 3])
def test_a_gap_begins_a_new_series_with_a_snapshot(begin: Begin, instances: int) -> None:
    sim = archived(begin, 0, instances)
    set_faults(sim, down={"s3"})
    sim.run(20)
    for name in sim.live():
        sim.purge_log(name)
    set_faults(sim, down=set())
    sim.run_until(lambda: len(series_of(sim)) == 2, within=7)
    sim.archive_promises.catches_up(within=50)
    assert len(series_of(sim)) == len(snapshots(sim)) == 2


def test_a_member_that_received_a_snapshot_begins_a_new_series_once_it_is_alone(begin: Begin) -> None:
    sim = archived(begin, 0)
    away = next(each for each in sim.live() if each != sim.leader_agent().name)
    sim.isolate(away)
    for name in set(sim.live()) - {away}:
        sim.stop_agent(name)
    sim.run(20)
    sim.purge_log(sim.raft.leader(sim.current()).id)  # type: ignore[union-attr]
    sim.heal(away)
    sim.archive_promises.catches_up(within=60)
    assert len(series_of(sim)) == 2


def test_a_new_minor_version_begins_a_new_series_with_a_snapshot(begin: Begin) -> None:
    sim = archived(begin, 0, 1)
    (name,) = sim.live()
    sim.machines[name].etcd = "3.6.18"
    sim.kill_etcd(name)
    sim.run_until(lambda: len(series_of(sim)) == 2, within=60)
    sim.archive_promises.catches_up(within=30)
    assert [each.etcd_version for each in series_of(sim)] == ["3.5.30", "3.6.18"]


@pytest.mark.parametrize("seed", SEEDS)
def test_two_minor_versions_do_not_take_turns_at_a_long_interval(begin: Begin, seed: int) -> None:
    """Both ship the series of the cluster's version."""
    sim: Sim = begin(seed, 3, archive_interval=20, image="3.5.33")
    sim.keep_busy()
    sim.run_until(lambda: sim.whole() and len(sim.archive.of(1)) >= 2, within=240)
    shippers = [each.shipper for each in sim.agents.values() if each.shipper]
    sim.run_until(lambda: sum(each.state().state is ShippingState.STANDBY for each in shippers) == 2, within=120)
    upgraded = next(each for each in sim.live() if each not in sim.archive_promises.shippers())
    sim.machines[upgraded].etcd = "3.6.18"
    sim.kill_etcd(upgraded)
    sim.run(30)
    sim.kill_agent(upgraded)  # it begins as a shipper
    sim.run(240)
    assert len(sim.archive_promises.shippers()) == 1
    assert [each.etcd_version for each in series_of(sim)] == ["3.5.33"]


def test_nothing_is_shipped_while_a_member_runs_etcd_3_4(begin: Begin) -> None:
    sim: Sim = begin(0, 3, archive_interval=1)
    sim.machines[sim.live()[0]].etcd = "3.4.37"
    sim.run_until(lambda: bool(snapshots(sim)), within=120)
    sim.run(20)
    assert not sim.archive.requests["write"]
    assert {each.shipper.state().state for each in sim.agents.values() if each.shipper} == {ShippingState.UNSUPPORTED}


def test_a_role_that_may_not_ship_changes_nothing_else(begin: Begin) -> None:
    sim: Sim = begin(0, 1, archive_interval=1)
    sim.archive.is_read_only = True
    sim.run(200)
    assert [each.shipper.state().state for each in sim.agents.values() if each.shipper] == [ShippingState.DENIED]
    assert sim.archive.requests["write"] < 12
    all_are_lost(sim)
    recovers(sim)


def test_shipping_goes_on_within_seconds_after_a_long_denial(begin: Begin) -> None:
    sim = archived(begin, 0, 1)
    sim.archive.is_read_only = True
    sim.run(70)
    sim.archive.is_read_only = False
    sim.archive_promises.catches_up(within=5)


def test_a_denial_of_the_chunks_is_a_lost_access_also_after_a_restart_of_all_agents(begin: Begin) -> None:
    sim = archived(begin, 0, has_status=True)
    sim.archive.is_denied = True
    for name in sim.live():
        sim.kill_agent(name)
    sim.run(70)
    assert sim.leader_agent().summary().verdict.startswith("Degraded: S3 denies the backups")

    sim.archive.is_denied = False
    sim.run_until(lambda: bool(sim.archive_promises.shippers()), within=5)


def test_snapshots_step_in_only_while_the_archive_fails(begin: Begin) -> None:
    sim = archived(begin, 0, tune=lambda policy: replace(policy, snapshot_interval=timedelta(days=1)))
    first = snapshots(sim)
    sim.run(620)  # every voter's turn at the default interval
    assert snapshots(sim) == first
    sim.archive.is_read_only = True
    sim.run(120)
    unshipped = sim.acknowledged()
    sim.run(300)
    assert len(snapshots(sim)) == len(first) + 2, "one voter takes them"
    all_are_lost(sim)
    recovers(sim)
    assert unshipped <= sim.kept()


def test_a_learner_does_not_ship(begin: Begin) -> None:
    sim = archived(begin, 0, 4)
    (learner,) = sim.learners()
    sim.run(10)
    assert sim.agents[InstanceId(learner)].ships_at is None


# ---- recovery


@pytest.mark.parametrize("seed", SEEDS)
def test_a_total_loss_costs_two_seconds_of_writes_at_most(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed)
    sim.run(20)
    written = sim.kept()
    sim.run(2)
    all_are_lost(sim)
    recovers(sim)
    assert written <= sim.kept()
    assert len(replays(sim)) == 1


def test_the_replay_begins_before_the_loss_is_proven(begin: Begin) -> None:
    sim = archived(begin, 0)
    lose(sim, *sim.live())
    sim.launch()  # the group lacks two, so the proof waits for the grace
    sim.run_until(lambda: any(each.rule == "recover" for each in sim.agents.values()), within=120)
    assert replays(sim)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_archive_beats_a_survivor_that_was_away(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed)
    survivor, *others = sim.random.sample(sim.live(), 3)
    sim.stop(survivor)
    sim.run(20)
    lose(sim, *others)
    shipped = writes_in_the_archive(sim)
    assert shipped > writes_on(sim, survivor)
    sim.reboot(survivor)
    replace_the_lost(sim, within=5)
    recovers(sim)
    assert shipped <= sim.kept()


def test_a_survivor_that_has_all_of_the_archive_needs_no_replay(begin: Begin) -> None:
    sim = archived(begin, 0)
    survivor = sim.leader_agent().name
    lose(sim, *sorted(set(sim.live()) - {survivor}))
    replace_the_lost(sim, within=5)
    recovers(sim)
    assert source(sim) == f"survivor {survivor}"
    assert not any("ReplayArchive" in line for line in sim.story)


@pytest.mark.parametrize("harm", HARMS)
def test_a_harmed_chunk_ends_the_replay_at_the_best_state_before_it(begin: Begin, harm: Harm) -> None:
    sim = archived(begin, 0, 1)
    sim.run(40)
    number = max(sim.archive.of(1)) - 3
    before = sim.archive.decode(sim.archive.of(1)[number - 1].chunk.entries[-1])
    sim.archive.harm(1, number, harm)
    all_are_lost(sim)
    recovers(sim)
    assert sim.current().first.before is before
    assert f"entry {before.index + 1} is not in the archive" in sim.newest().cause.evidence["log_archive"]["stopped"]


@pytest.mark.parametrize("harm", ["header", "entries"])
def test_an_archive_that_is_all_damaged_does_not_block_the_recovery(begin: Begin, harm: Harm) -> None:
    sim = archived(begin, 0, 1)
    for number in sim.archive.of(1):
        sim.archive.harm(1, number, harm)
    all_are_lost(sim)
    recovers(sim)
    assert sim.newest().cause.evidence["log_archive"]["stopped"]


def test_an_archive_that_cannot_be_read_is_not_taken_for_none(begin: Begin) -> None:
    sim = archived(begin, 0, 1)
    shipped, sim.archive.is_unreadable = writes_in_the_archive(sim), True
    all_are_lost(sim)
    sim.run(120)
    assert max(sim.records) == 1
    sim.archive.is_unreadable = False
    recovers(sim)
    assert shipped <= sim.kept()


def test_the_others_fetch_the_base_during_the_replay(begin: Begin) -> None:
    sim = archived(begin, 0)
    sim.run(30)  # until the first members' reports are stale, so that none of them has a turn
    new = all_are_lost(sim)
    recovers(sim)
    (replay,) = replays(sim)
    fetching = {each for each in new if any(f"{each}'s FetchBase" in line for line in sim.story)}
    assert fetching == {*new} - {replay.instance}


def test_the_archive_makes_up_for_a_corrupt_snapshot(begin: Begin) -> None:
    sim = archived(begin, 0, 1, tune=keep_little)
    sim.run_until(lambda: len(snapshots(sim)) == 2, within=90)
    sim.run(10)
    rot(sim, sim.newest_manifest())
    shipped = writes_in_the_archive(sim)
    all_are_lost(sim)
    recovers(sim)
    assert shipped <= sim.kept()


def with_a_corrupt_replay(begin: Begin, instances: int) -> tuple[Sim, set[object]]:
    """Return a lost cluster whose replay has rotted in the bucket, and the writes of its archive."""
    sim = archived(begin, 0, instances)
    shipped = writes_in_the_archive(sim)
    all_are_lost(sim)
    sim.run_until(lambda: bool(replays(sim)), within=120)
    rot(sim, *replays(sim))
    return sim, shipped


def test_a_corrupt_replay_is_made_again(begin: Begin) -> None:
    sim, shipped = with_a_corrupt_replay(begin, 1)
    for machine in sim.machines.values():
        machine.seeds.clear()  # keeping the working copy may fail
    recovers(sim)
    assert shipped <= sim.kept()


def test_a_corrupt_replay_in_the_record_alerts_and_its_writes_stay_within_reach(begin: Begin) -> None:
    """The agent that replayed has its own copy, so only the others find the damage."""
    sim, shipped = with_a_corrupt_replay(begin, 3)
    sim.run_until(lambda: "does not match the record" in sim.story[-1], within=60)
    actions = (each.last.decision.action for each in sim.agents.values())
    advised = next(step for each in actions for step in getattr(each, "advice", ()) if step.command)
    revision = re.search(r"revision (\d+)", advised.what)[1]
    sim.run(60)
    assert type_command(sim, (*advised.command[:-1], revision), None) == 0
    sim.run_until(sim.whole, within=240)
    assert shipped <= sim.kept()


@pytest.mark.tier("night")
def test_the_next_agent_replays_if_the_first_cannot(begin: Begin) -> None:
    sim = archived(begin, 0)
    shipped = writes_in_the_archive(sim)
    first, *_ = all_are_lost(sim)
    sim.agents[first].faults.tasks_fail = 1.0
    sim.run_until(lambda: 2 in sim.records, within=180)
    sim.agents[first].faults.tasks_fail = 0.0
    recovers(sim, within=400)
    assert shipped <= sim.kept()


@pytest.mark.tier("night")
@pytest.mark.parametrize("some", [("i-0001", "i-0002", "i-0004"), ("i-0001", "i-0004", "i-0005", "i-0006")])
def test_agents_that_ship_nothing_work_beside_the_archive(begin: Begin, some: tuple[str, ...]) -> None:
    sim = archived(begin, 0, without_archive=some)
    all_are_lost(sim)
    recovers(sim)


@pytest.mark.tier("night")
@pytest.mark.parametrize("seed", SEEDS)
def test_a_recovery_survives_lost_replies_and_late_writes(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed, interleave=0.3)
    sim.weather = lambda: Faults(lost_replies=0.2, late=0.2, flaky=0.01)
    set_faults(sim, lost_replies=0.2, late=0.2, flaky=0.01)
    sim.run(30)
    shipped = writes_in_the_archive(sim)
    all_are_lost(sim)
    sim.run_until(lambda: sim.formed(2) and sim.whole(), within=900)
    assert shipped <= acknowledged(sim.current().first)


# ---- rollbacks


def rolled_back(sim: Sim, entries: int = 20) -> None:
    assert rollbacks.together(sim, sim.random, list(history(sim.current().committed))[entries])


@pytest.mark.parametrize("idle", [pytest.param(True, marks=pytest.mark.tier("night")), False])
def test_after_a_rollback_a_recovery_has_the_new_history(begin: Begin, idle: bool) -> None:
    """Without writes the members stay behind the archive. With writes they pass it before an agent can ship."""
    sim = archived(begin, 0)
    sim.run(20)
    sim.raft.idle = idle
    rolled_back(sim)
    set_faults(sim, down={"s3"})
    sim.run(40)
    set_faults(sim, down=set())
    sim.run_until(lambda: len(series_of(sim)) == 2, within=60)
    sim.raft.idle = False
    sim.run(5)
    sim.archive_promises.catches_up(within=40)
    sim.run(10)
    written = sim.kept()
    sim.run(2)
    all_are_lost(sim)
    recovers(sim)
    assert written <= sim.kept()


def test_a_second_rollback_that_undoes_no_chunk_needs_no_new_series(begin: Begin) -> None:
    sim = archived(begin, 0)
    sim.run(20)
    rolled_back(sim)
    sim.run_until(lambda: len(series_of(sim)) == 2, within=60)
    sim.archive_promises.catches_up(within=40)
    set_faults(sim, down={"s3"})
    sim.run(20)
    unshipped = sim.current().committed
    sim.run(20)

    assert rollbacks.together(sim, sim.random, to=unshipped)
    set_faults(sim, down=set())
    sim.run(30)

    sim.archive_promises.catches_up(within=40)
    assert len(series_of(sim)) == 2


# ---- expiry


def test_chunks_expire_with_the_snapshots_that_need_them(begin: Begin) -> None:
    sim = archived(begin, 0, 1, tune=keep_little)
    sim.run(240)
    oldest = min(each.at for each in sim.archive.of(1).values())
    assert 60 < (sim.now - oldest).total_seconds() < 160
    all_are_lost(sim)
    recovers(sim)
    sim.run(150)
    assert not sim.archive.of(1)
    assert sim.archive.of(2)


def test_hourly_snapshots_keep_their_chunks(begin: Begin) -> None:
    sim = archived(begin, 0, 1, tune=lambda policy: replace(keep_little(policy), keep_hourly=2))
    sim.skip(2 * 3600)  # until then, the generation's start keeps every chunk
    sim.run(60)
    hourly = sim.newest_manifest()
    sim.skip(3600)
    sim.run(240)
    assert 1 not in sim.archive.of(1)
    assert min(each.chunk.header.first_index for each in sim.archive.of(1).values()) <= hourly.raft_index
