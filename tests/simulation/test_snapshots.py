"""Snapshots of a healthy cluster: which member takes them, what they cost, and which ones expire."""

import pytest

from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult
from agent.model.decision.actions import Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.ids import InstanceId, MemberId
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import (
    RECOVERY,
    Begin,
    alert_of,
    archive,
    backed_up,
    calls_during,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    snapshots,
    whole,
)
from tests.simulation.simulator.fakes.fake_bucket import manifest_of
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)
INTERVAL = 300


def turns(sim: Sim) -> list[InstanceId]:
    """Return the voters in their snapshot order: by member ID, the leader last."""
    leader = sim.leader(sim.current())
    order: list[MemberId] = sorted((each.id for each in sim.current().voters), key=lambda each: (each == leader, each))
    return [sim.serving(sim.current())[each].id for each in order]


def takers(sim: Sim, generation: int = 1) -> list[InstanceId]:
    return [manifest_of(sim.objects[name.manifest_key][0]).instance for name in snapshots(sim, generation)]


@pytest.mark.parametrize("seed", SEEDS)
def test_one_member_takes_them_and_never_the_leader(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    first = turns(sim)[0]
    sim.run(6 * INTERVAL + 60)
    assert set(takers(sim)[1:]) == {first}, "only a generation's first is the leader's"
    assert 6 <= len(takers(sim)) <= 8
    assert all(each.stops == 0 and each.starts == 1 for each in sim.machines.values())


@pytest.mark.parametrize("seed", SEEDS)
def test_the_first_snapshot_follows_forming_at_once(begin: Begin, seed: int) -> None:
    sim = begin(seed, 3)
    sim.run_until(sim.formed, within=60)
    assert sim.run_until(lambda: bool(snapshots(sim)), within=40) < 40


@pytest.mark.parametrize("seed", SEEDS)
def test_the_second_voter_takes_over_if_uploads_fail(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    first, second, _ = turns(sim)
    sim.agents[first].faults.tasks_fail = 1.0
    count = len(snapshots(sim))
    took = sim.run_until(lambda: len(snapshots(sim)) > count, within=2.1 * INTERVAL)
    assert took > INTERVAL
    assert takers(sim)[-1] == second
    sim.run_until(lambda: len(snapshots(sim)) > count + 2, within=4 * INTERVAL)
    sim.agents[first].faults.tasks_fail = 0.0
    sim.run_until(lambda: takers(sim)[-1] == first, within=3 * INTERVAL)


@pytest.mark.parametrize("seed", SEEDS)
def test_the_leaders_agent_takes_snapshots_if_no_other_runs(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    for name in turns(sim)[:2]:
        sim.kill_agent(name, after=10**6)
    count = len(snapshots(sim))
    sim.run_until(lambda: len(snapshots(sim)) > count, within=3 * INTERVAL)
    assert takers(sim)[-1] == turns(sim)[2]


@pytest.mark.parametrize("seed", SEEDS)
def test_an_idle_cluster_writes_none(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    sim.raft.idle = True
    sim.run(2 * INTERVAL)
    count = len(sim.snapshot_names())
    assert sum(calls_during(sim, 12 * INTERVAL, "s3")) < 150
    assert len(sim.snapshot_names()) == count
    sim.raft.idle = False
    sim.run_until(lambda: len(sim.snapshot_names()) > count, within=1.1 * INTERVAL)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_write_after_a_long_rest_is_the_first_ones_alone_to_snapshot(begin: Begin, seed: int) -> None:
    """The newest snapshot is old by then, but no voter has missed its turn."""
    sim = backed_up(begin, seed)
    sim.raft.idle = True
    sim.run(6 * INTERVAL)
    first, before = turns(sim)[0], takers(sim)
    sim.raft.idle = False
    sim.run(INTERVAL / 3)
    assert takers(sim) == [*before, first]


@pytest.mark.parametrize("seed", SEEDS)
def test_a_snapshot_follows_an_interrupted_upload(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    first = turns(sim)[0]
    sim.agents[first].faults.die_at_step = 2 + seed % 3
    count = len(snapshots(sim))
    sim.run_until(lambda: len(snapshots(sim)) > count, within=2 * INTERVAL)
    sim.run_until(sim.whole, within=30)


@pytest.mark.parametrize("seed", SEEDS)
def test_retention_deletes_only_behind_newer_ones(begin: Begin, seed: int) -> None:
    """`promises` checks each deletion. This test checks that some happen, and what stays."""
    sim = whole(begin, seed)
    for agent in sim.agents.values():
        agent.keep(newest=3, hourly=2, daily=1)
    sim.run(9 * INTERVAL)
    assert 3 <= len(snapshots(sim)) <= 7
    newest = snapshots(sim)[-1]
    lose(sim, *sim.live())
    replace_the_lost(sim)
    for agent in sim.agents.values():
        agent.keep(newest=3, hourly=2, daily=1)
    recovers(sim)
    sim.run(9 * INTERVAL)
    assert newest in snapshots(sim), "it is the source snapshot, and the newest of its generation"
    assert 3 <= len(snapshots(sim, 2)) <= 7


@pytest.mark.parametrize("seed", SEEDS)
def test_restore_tests_run_daily_and_leave_etcd_alone(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    sim.run(INTERVAL)
    restore_tests = [
        RestoreTestRecord.from_json(text) for key, (text, _) in sim.objects.items() if key.startswith("drills/")
    ]
    assert [(each.result, each.compared_keys) for each in restore_tests] == [(RestoreTestResult.PASSED, True)]
    sim.skip(90_000)
    for name in snapshots(sim):
        sim.objects[name.data_key] = ("rotten", sim.now)
    sim.raft.idle = True
    sim.run(2 * INTERVAL)
    restore_tests = [
        RestoreTestRecord.from_json(text) for key, (text, _) in sim.objects.items() if key.startswith("drills/")
    ]
    assert len(restore_tests) <= 3
    assert all(each.running and each.stops == 0 for each in sim.machines.values())


# ---- archived snapshots


A_DAY = 90_000
"""Seconds after which the first voter in the snapshot order checks that the newest snapshot is still readable."""


def actions(sim: Sim) -> list[object]:
    return [agent.last.decision.action for agent in sim.agents.values() if agent.last is not None]


def alerts(sim: Sim) -> bool:
    return Reason.ARCHIVED_SNAPSHOT in map(alert_of, sim.agents.values())


@pytest.mark.parametrize("with_its_manifest", only([False, True], False))
@pytest.mark.parametrize("seed", SEEDS)
def test_recovery_waits_for_an_archived_snapshot_instead_of_restoring_an_older_one(
    begin: Begin, seed: int, with_its_manifest: bool
) -> None:
    sim = backed_up(begin, seed)
    sim.run_until(lambda: len(snapshots(sim)) >= 2, within=900)
    lose(sim, *sim.live())
    newest = snapshots(sim)[-1]
    moved = [newest.data_key, newest.manifest_key] if with_its_manifest else [newest.data_key]
    archive(sim, *moved)
    replace_the_lost(sim)
    sim.run_until(lambda: alerts(sim), within=RECOVERY)
    sim.run(RECOVERY)
    assert max(sim.records) == 1
    archive(sim, *moved, restoring=True)
    sim.run_until(lambda: Wait(Blocker.RESTORE) in actions(sim) and not alerts(sim), within=RECOVERY)
    assert max(sim.records) == 1
    sim.archived.clear()
    recovers(sim)
    assert sim.newest().seed.manifest == newest.manifest_key  # type: ignore[union-attr]
    assert newest.bad_key not in sim.objects


@pytest.mark.parametrize("seed", SEEDS)
def test_a_late_initial_member_alerts_if_the_source_snapshot_is_archived(begin: Begin, seed: int) -> None:
    """Two of three have restored the snapshot, and serve."""
    sim = backed_up(begin, seed)
    lose(sim, *sim.live())
    replace_the_lost(sim)
    sim.run_until(lambda: len(sim.records) == 2, within=RECOVERY)
    late = sim.live()[seed % 3]
    sim.stop(late)
    sim.machines[late].lose_disk()
    sim.run_until(lambda: sim.formed(2), within=RECOVERY)
    source = snapshots(sim)[-1]
    archive(sim, source.data_key, source.manifest_key)
    sim.reboot(late)
    sim.run_until(lambda: alerts(sim), within=60)
    sim.archived.clear()
    sim.run_until(sim.whole, within=RECOVERY)
    assert sim.voters() == sim.live()


@pytest.mark.parametrize("seed", SEEDS)
def test_an_idle_cluster_replaces_an_archived_snapshot(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    sim.raft.idle = True
    sim.run(2 * INTERVAL)
    before = snapshots(sim)
    archive(sim, before[-1].data_key)
    sim.skip(A_DAY)
    sim.run(3 * INTERVAL)
    assert len(set(snapshots(sim)) - set(before)) == 1, "one, and no more"
