"""After a permanent loss of quorum, the next generation starts from the most complete data."""

from dataclasses import replace
from functools import partial

import pytest

from agent.bucket.client import S3Bucket
from agent.model.bucket.snapshot import ListedSnapshot
from agent.model.decision.actions import AlertOperator
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.faults import Unavailable
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason
from tests.kit.selection import only
from tests.simulation.scenes.scenarios import (
    AN_HOUR,
    RECOVERY,
    Begin,
    backed_up,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    set_faults,
    snapshots,
    source,
    whole,
    writes_on,
)
from tests.simulation.simulator.fakes.fake_bucket import S3Session, SimObjects, bucket_on
from tests.simulation.simulator.logs import Entry, acknowledged
from tests.simulation.simulator.sim import Sim

SEEDS = seeds(2)


# ---- with surviving members


@pytest.mark.parametrize("seed", SEEDS)
def test_two_of_three_are_terminated_and_the_survivors_log_is_the_source(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, interleave=0.1)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    lose(sim, *lost)
    held = writes_on(sim, survivor)
    replace_the_lost(sim)
    recovers(sim)
    assert source(sim) == f"survivor {survivor}"
    assert held <= sim.kept()
    assert sim.voters() == sim.live()
    (kept,) = sim.machines[survivor].quarantine
    assert kept is not None, "quarantined, not deleted"


@pytest.mark.parametrize("seed", SEEDS)
def test_a_tail_that_the_survivor_does_not_know_to_be_committed_is_kept(begin: Begin, seed: int) -> None:
    """The write was acknowledged: the survivor was half of the quorum, and the leader died right after it."""
    sim = whole(begin, seed)
    leader = sim.leader_agent().name
    followers = [name for name in sim.live() if name != leader]
    survivor = sim.random.choice(followers)
    data = sim.machines[survivor].data
    assert data is not None
    lineage = sim.current()
    sim.run_until(
        lambda: data.appended is lineage.last_acknowledged and data.committed is not data.appended, within=120
    )
    lose(sim, *(name for name in sim.live() if name != survivor))
    before = sim.acknowledged()
    replace_the_lost(sim)
    recovers(sim)
    assert sim.kept() >= before, "nothing is lost at all"


@pytest.mark.parametrize("seed", SEEDS)
def test_a_surviving_leader_keeps_every_acknowledged_write(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    survivor = sim.leader_agent().name
    lose(sim, *(name for name in sim.live() if name != survivor))
    before = sim.acknowledged()
    replace_the_lost(sim)
    recovers(sim)
    assert sim.kept() >= before


@pytest.mark.parametrize("seed", SEEDS)
def test_three_of_five_lost_and_the_more_complete_survivor_is_the_source(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed, 5)
    away, *others = sim.random.sample([name for name in sim.live() if name != sim.leader_agent().name], 4)
    sim.isolate(away)
    sim.run(120)
    near = others[0]
    lose(sim, *(name for name in sim.live() if name not in (away, near)))
    sim.heal(away)
    held = writes_on(sim, near)
    replace_the_lost(sim)
    recovers(sim)
    assert source(sim) == f"survivor {near}"
    assert held <= sim.kept()
    assert len(sim.voters()) == 5


@pytest.mark.parametrize("seed", SEEDS)
def test_racing_recoveries_write_one_record(begin: Begin, seed: int) -> None:
    """Of five voters two are left, and the replacements have the same proof."""
    sim = whole(begin, seed, 5, interleave=0.5)
    lose(sim, *sim.random.sample(sim.live(), 3))
    for name in sim.live():
        sim.agents[name].faults.lost_replies = 0.3
    replace_the_lost(sim, within=5)
    recovers(sim)


@pytest.mark.parametrize("seed", SEEDS)
def test_wiped_disks_count_as_lost(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    for name in lost:
        sim.reboot(name, wipe=True, after=sim.random.uniform(0, 30))
    recovers(sim)
    assert source(sim) == f"survivor {survivor}"
    assert len(sim.machines) == 3


@pytest.mark.parametrize("seed", SEEDS)
def test_a_survivor_recovers_without_replacements(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    lose(sim, *sim.live()[1:])
    sim.run_until(lambda: sim.formed(2), within=RECOVERY)
    sim.run(1)  # until a client has written to it
    assert sim.voters() == sim.live()
    replace_the_lost(sim)
    recovers(sim)


@pytest.mark.parametrize("seed", SEEDS)
def test_a_full_database_that_was_restored_accepts_writes_again(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    full, *lost = sim.live()
    sim.raise_alarm(Alarm(sim.machines[full].data.member, AlarmKind.NOSPACE))  # type: ignore[union-attr]
    sim.run(30)
    lose(sim, *lost)
    replace_the_lost(sim)
    sim.run_until(lambda: sim.formed(2), within=RECOVERY)
    sim.run_until(sim.whole, within=60)
    assert not sim.current().alarms


@pytest.mark.parametrize("voters", only([0, 1], 0))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_standby_that_runs_does_not_stand_in_the_way_and_its_log_counts(begin: Begin, seed: int, voters: int) -> None:
    """A learner serves no member list, and reports its last leader for as long as it runs."""
    sim = whole(begin, seed, 4)
    sim.run_until(lambda: any(sim.learners()), within=60)
    sim.run(60)
    standby = InstanceId(sim.learners()[0])
    others = [name for name in sim.live() if name != standby]
    left = [standby, *others[:voters]]
    lose(sim, *others[voters:])
    before = [writes_on(sim, name) for name in left]
    replace_the_lost(sim)
    recovers(sim)
    assert source(sim) in {f"survivor {name}" for name in left}
    assert set().union(*before) <= sim.kept()


# ---- with snapshots only


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("size", only([1, 3, 5], 3))
def test_scaled_to_zero_and_up_again(begin: Begin, seed: int, size: int) -> None:
    sim = backed_up(begin, seed)
    sim.desired = 0
    for name in sim.live():
        sim.run(sim.random.uniform(0, 5))
        sim.terminate(name)
    sim.skip(2 * AN_HOUR)
    sim.desired = size
    replace_the_lost(sim)
    recovers(sim)
    assert len(sim.voters()) == size


@pytest.mark.parametrize("harm", only(["rotten", "gone", "garbled"], "rotten"))
@pytest.mark.parametrize("seed", SEEDS)
def test_a_bad_newest_snapshot_is_marked_and_the_next_best_is_restored(begin: Begin, seed: int, harm: str) -> None:
    sim = backed_up(begin, seed)
    sim.run_until(lambda: len(snapshots(sim)) >= 3, within=900)
    *_, good, bad = snapshots(sim)
    spoil(sim, bad.data_key if harm != "garbled" else bad.manifest_key, gone=harm == "gone")
    lose(sim, *sim.live())
    replace_the_lost(sim)
    recovers(sim)
    assert sim.newest().seed.manifest == good.manifest_key  # type: ignore[union-attr]
    assert bad.bad_key in sim.objects or harm == "gone"


def spoil(sim: Sim, key: str, *, gone: bool = False) -> None:
    if gone:
        del sim.objects[key]
    else:
        sim.objects[key] = ("{rotten", sim.objects[key][1])


@pytest.mark.parametrize("seed", seeds(2))
def test_a_lost_cluster_without_snapshots_only_alerts(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    for key in [key for key in sim.objects if key.startswith("snapshots/")]:
        del sim.objects[key]
    sim.raft.idle = True
    lose(sim, *sim.live())
    replace_the_lost(sim)
    sim.run(RECOVERY)
    for key in [key for key in sim.objects if key.startswith("snapshots/")]:
        del sim.objects[key]
    before = sorted(key for key in sim.objects if not key.startswith("assembly/"))
    sim.run(AN_HOUR)
    assert sorted(key for key in sim.objects if not key.startswith("assembly/")) == before
    for agent in sim.agents.values():
        assert agent.last is not None
        assert agent.rule in ("recover", "file-report")
    assert any(isinstance(agent.last.decision.action, AlertOperator) for agent in sim.agents.values() if agent.last)
    assert all(each.starts == 0 for each in sim.machines.values() if each.exists)


@pytest.mark.parametrize("seed", SEEDS)
def test_an_isolated_leaders_long_tail_does_not_beat_a_newer_snapshot(begin: Begin, seed: int) -> None:
    """The isolated leader keeps appending. The others elect a leader, write, take a snapshot, and are terminated."""
    sim = whole(begin, seed)
    old = sim.leader_agent().name
    others = [name for name in sim.live() if name != old]
    sim.isolate(old)
    sim.raft.append_alone(sim.machines[old], 2000)
    sim.stop(old)
    before = len(snapshots(sim))
    sim.run_until(lambda: len(snapshots(sim)) > before, within=1200)
    held = acknowledged(dict(sim.sound_snapshots())[snapshots(sim)[-1]])
    lose(sim, *others)
    sim.heal(old)
    sim.reboot(old)
    replace_the_lost(sim)
    recovers(sim)
    assert source(sim) == "snapshot"
    assert held <= sim.kept()


def with_an_outdated_survivor(begin: Begin, seed: int) -> tuple[Sim, set[Entry]]:
    """Lose all but a long isolated member. Also return the writes of the newest snapshot, of which it lacks some."""
    sim = backed_up(begin, seed)
    away = sim.random.choice([name for name in sim.live() if name != sim.leader_agent().name])
    sim.isolate(away)
    count = len(snapshots(sim))
    sim.run_until(lambda: len(snapshots(sim)) > count + 1, within=1200)
    lose(sim, *(name for name in sim.live() if name != away))
    held = acknowledged(dict(sim.sound_snapshots())[snapshots(sim)[-1]])
    sim.heal(away)
    return sim, held


@pytest.mark.parametrize("seed", SEEDS)
def test_a_snapshot_that_has_more_than_the_survivors_log(begin: Begin, seed: int) -> None:
    sim, held = with_an_outdated_survivor(begin, seed)
    replace_the_lost(sim)
    recovers(sim)
    assert held <= sim.kept()


def test_a_snapshot_that_is_restored_twice_gets_higher_revisions_the_second_time(begin: Begin) -> None:
    """A watcher of generation 2 would otherwise resume in generation 3 as if nothing had happened."""
    sim = begin(0, 3)
    sim.run_until(lambda: sim.whole() and bool(snapshots(sim)), within=180)
    sources = []
    for generation in (2, 3):
        for name in sim.live():
            sim.terminate(name)
            sim.launch()
        sim.run_until(partial(sim.formed, generation), within=400)
        sources.append(sim.newest().seed)
    second, third = sources
    assert second is not None
    assert third == replace(second, bump_revision=2 * second.bump_revision)


class Unlisted(S3Bucket):
    """A bucket whose listing of snapshots fails."""

    def snapshots(self) -> tuple[ListedSnapshot, ...]:
        raise Unavailable(UnknownReason.THROTTLED, "slow down")


@pytest.mark.parametrize("seed", SEEDS)
def test_a_listing_that_failed_is_not_an_empty_one(begin: Begin, seed: int) -> None:
    sim, held = with_an_outdated_survivor(begin, seed)
    replace_the_lost(sim, within=20)
    for agent in sim.agents.values():
        agent.clients = replace(agent.clients, bucket=Unlisted(SimObjects(S3Session(agent))))
    sim.run(240)
    assert max(sim.records) == 1
    for agent in sim.agents.values():
        agent.clients = replace(agent.clients, bucket=bucket_on(S3Session(agent)))
    recovers(sim)
    assert held <= sim.kept()


# ---- the proof and the rescue


@pytest.mark.parametrize("seed", SEEDS)
def test_the_record_of_a_recovery_tells_what_its_proof_used(begin: Begin, seed: int) -> None:
    sim = whole(begin, seed)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    lose(sim, *lost)
    replace_the_lost(sim)
    recovers(sim)
    evidence = sim.newest().cause.evidence
    assert {"ended", "reports", "members"} <= evidence.keys(), "a record without its proof"
    assert set(evidence["ended"]) == set(lost)
    assert evidence["reports"][survivor]["data"] == "intact"
    assert {each["name"] for each in evidence["members"]} >= {survivor, *lost}


@pytest.mark.parametrize("seed", SEEDS)
def test_an_etcd_that_was_stopped_for_its_rescue_stays_down(begin: Begin, seed: int) -> None:
    """EC2 fails right after the stop. The loss was already proven, so etcd is not started again."""
    sim = whole(begin, seed)
    survivor, *lost = sim.random.sample(sim.live(), 3)
    lose(sim, *lost)
    sim.reboot(survivor)
    replace_the_lost(sim, within=20)
    rescued = sim.machines[survivor]
    sim.run_until(lambda: rescued.stops == 1, within=RECOVERY)
    starts = rescued.starts
    set_faults(sim, down={"ec2"})
    sim.run(60)
    assert rescued.starts == starts
    set_faults(sim, down=set())
    recovers(sim)
    assert source(sim) == f"survivor {survivor}"
