"""What the agents say when backups are deleted, and that they say nothing when backups only expire."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.bucket.log_archive import CHUNKS_PER_CHECK
from agent.model.policy import Policy
from agent.summary.problems.vanished.snapshots import DELETION_TAKES
from tests.kit.selection import only
from tests.simulation.scenes.archive_scenarios import all_are_lost, archived
from tests.simulation.scenes.scenarios import AN_HOUR, Begin, keep_little, recovers, seeds, snapshots
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.status import keep_refreshing, vanished_in

ROUND_SECONDS = 4


def every_minute(policy: Policy) -> Policy:
    return replace(policy, snapshot_interval=timedelta(minutes=1))


def watched(begin: Begin, seed: int, instances: int = 3, **choices: object) -> Sim:
    sim = archived(begin, seed, instances, has_status=True, **choices)
    keep_refreshing(sim)
    return sim


def delete_chunks(sim: Sim, part: slice) -> None:
    for number in sorted(sim.archive.of(1))[part]:
        sim.archive.harm(1, number, "missing")


def is_noticed(sim: Sim, within: float, seen_whole_within: float) -> str:
    """Return the backup that all agents name. Their time must be before the deletion, which was just now."""
    deleted_at = sim.now
    assert not sim.promises.said_vanished
    sim.run_until(lambda: all(vanished_in(sim)), within=within)
    sim.run(60)
    ((example, whole_at),) = {(each.example, each.whole_at) for each in vanished_in(sim)}
    assert 0 <= (deleted_at - whole_at).total_seconds() <= seen_whole_within
    return example


@pytest.mark.parametrize("instances", only([1, 3], 1))
@pytest.mark.parametrize("part", [slice(None), slice(-9, -8)], ids=["all", "one"])
@pytest.mark.parametrize("seed", seeds(3))
def test_deleted_chunks_after_the_newest_snapshot(begin: Begin, seed: int, part: slice, instances: int) -> None:
    sim = watched(begin, seed, instances)
    sim.run(70)
    delete_chunks(sim, part)
    seen_within = CHUNKS_PER_CHECK + 2 * ROUND_SECONDS  # dated by the round before the one that sees the check
    if instances > 1 and part == slice(None):  # a standby misses the newest and takes over; it has made no check yet
        seen_within = (sim.now - snapshots(sim)[0].taken_at).total_seconds()
    assert is_noticed(sim, within=150, seen_whole_within=seen_within).startswith("chunk ")


@pytest.mark.tier("night")
@pytest.mark.parametrize("seconds", [2, 25, 200])
@pytest.mark.parametrize("seed", range(3))
def test_a_recursive_deletion_is_dated_before_its_first_chunk(begin: Begin, seed: int, seconds: int) -> None:
    sim = watched(begin, seed, tune=every_minute)
    sim.run(400 + 7 * seed)
    began, newest_first = sim.now, sorted(sim.archive.of(1), reverse=True)
    share = -(-len(newest_first) // seconds)
    for second in range(seconds):
        for number in set(newest_first[second * share :][:share]) & set(sim.archive.of(1)):
            sim.archive.harm(1, number, "missing")
        sim.run(1)
    sim.empty_bucket("snapshots/")
    sim.run(150)
    assert all(timedelta(0) < began - each.whole_at < 2 * DELETION_TAKES for each in vanished_in(sim))


@pytest.mark.tier("night")
def test_chunks_whose_numbers_have_begun_anew_are_watched(begin: Begin) -> None:
    sim = watched(begin, 0, 1)
    sim.run(1000)
    sim.raft.idle = True
    sim.run(60)
    last = max(sim.archive.of(1))
    delete_chunks(sim, slice(None))
    sim.run_until(lambda: all(vanished_in(sim)), within=AN_HOUR + 150)
    sim.run(30)
    sim.raft.idle = False
    sim.run(120)
    assert max(sim.archive.of(1)) < last
    deleted_at = sim.now
    delete_chunks(sim, slice(-9, -8))
    sim.run_until(lambda: vanished_in(sim)[0].last_noticed_at > deleted_at, within=150)


@pytest.mark.tier("night")
def test_it_is_unknown_while_the_chunks_cannot_be_read(begin: Begin) -> None:
    sim = watched(begin, 0, 1, tune=every_minute)
    (agent,) = sim.agents.values()
    for is_unreadable in (False, True, False):
        sim.archive.is_unreadable = is_unreadable
        sim.run(400)
        backups = agent.status.summariser.summary.backups
        assert (backups.vanished, backups.vanished_unknown) == (None, is_unreadable)


def test_deleted_older_chunks_are_found_once(begin: Begin) -> None:
    sim = watched(begin, 0, 1, tune=every_minute)
    sim.run(400)
    delete_chunks(sim, slice(200))
    assert is_noticed(sim, within=400, seen_whole_within=360).startswith("chunk ")
    (found,) = vanished_in(sim)
    sim.run(400)
    assert vanished_in(sim) == [found]


@pytest.mark.tier("night")
@pytest.mark.parametrize("what", ["chunk", "snapshots/"])
def test_an_idle_cluster_notices_within_about_an_hour(begin: Begin, what: str) -> None:
    sim = watched(begin, 0)
    sim.raft.idle = True
    sim.run(900)
    before = sim.archive.requests["watch"]
    sim.run(AN_HOUR)
    assert sim.archive.requests["watch"] - before <= 1
    delete_chunks(sim, slice(None)) if what == "chunk" else sim.empty_bucket(str(snapshots(sim)[0]))
    earlier = 0 if what == "chunk" else DELETION_TAKES.total_seconds()
    assert is_noticed(sim, within=AN_HOUR + 150, seen_whole_within=AN_HOUR + 30 + earlier).startswith(what)


@pytest.mark.tier("night")
@pytest.mark.parametrize("seed", range(2))
def test_a_rolling_change_of_the_retention_and_a_recovery_raise_nothing(begin: Begin, seed: int) -> None:
    sim = watched(begin, seed, tune=every_minute)
    sim.run(400)
    for tune in (keep_little, every_minute):
        sim.tune = tune
        for name in sim.random.sample(sim.live(), 3):
            sim.kill_agent(name, after=1)
            sim.run(150)
        assert min(sim.archive.of(1)) > 1, "nothing has expired"
    all_are_lost(sim)
    recovers(sim)
    sim.run(400)
    assert not sim.promises.said_vanished
