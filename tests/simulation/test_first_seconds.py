"""A generation's first seconds: how soon its writes are in the bucket, and what happens if all disks go before."""

from dataclasses import dataclass, replace

import pytest
from botocore.exceptions import ClientError

from agent.archive.expiry import expired_chunks
from agent.archive.replay import Replayer
from agent.archive.search import archive_end
from agent.archive.stages import Replay
from agent.bucket.client import record_key
from agent.model.bucket.catalogue import source_snapshot_of
from agent.model.bucket.log_archive import AtRevision
from agent.model.decision.reasons import Reason
from agent.model.faults import CallError, Refused, Unusable
from agent.summary import wording
from tests.simulation.scenes.archive_scenarios import (
    all_are_lost,
    archived,
    new_generation,
    rot,
    series_of,
    without_a_snapshot,
)
from tests.simulation.scenes.scenarios import (
    Begin,
    alert_of,
    archive,
    lose,
    recovers,
    replace_the_lost,
    restore_archived,
    seeds,
    set_faults,
    snapshots,
)
from tests.simulation.simulator.fakes.fake_archive import SimChunks, replayer
from tests.simulation.simulator.fakes.fake_bucket import _Session, bucket_on, manifest_of
from tests.simulation.simulator.fakes.fake_s3 import Answer, SimS3, key_of, s3_error
from tests.simulation.simulator.logs import acknowledged
from tests.simulation.simulator.operators.commands import run_command
from tests.simulation.simulator.sim import Sim

DENIED = s3_error("AccessDenied", 403)


def is_protected_by_its_first_snapshot(sim: Sim, generation: int) -> None:
    """The snapshot begins within a few rounds, and the archive is up to date at the moment when it is stored."""
    sim.run_until(lambda: sim.formed(generation), within=300)
    sim.run_until(lambda: len(sim.archive.of(generation)) > 0, within=2)
    sim.run_until(lambda: bool(snapshots(sim, generation)), within=40)
    written = sim.kept()
    sim.run(2)
    all_are_lost(sim)
    recovers(sim, generation + 1)
    assert written <= sim.kept()


@pytest.mark.parametrize("seed", seeds(4))
@pytest.mark.parametrize("instances", [1, 3])
def test_the_first_generation(begin: Begin, seed: int, instances: int) -> None:
    sim = begin(seed, instances, archive_interval=1)
    sim.keep_busy()
    is_protected_by_its_first_snapshot(sim, 1)
    assert len([each for each in series_of(sim) if each.cluster_id == series_of(sim)[0].cluster_id]) == 1


@pytest.mark.parametrize("seed", seeds(4))
def test_a_recovered_generation(begin: Begin, seed: int) -> None:
    sim = archived(begin, seed)
    all_are_lost(sim)
    is_protected_by_its_first_snapshot(sim, 2)


@pytest.mark.parametrize("seed", seeds(4))
def test_a_quorum_that_is_lost_before_formed_json_is_not_replaced_by_an_empty_cluster(begin: Begin, seed: int) -> None:
    sim: Sim = begin(seed, 3)
    for _ in range(2):  # each agent stops right after its etcd has started
        sim.run_until(lambda: any(sim.machines[each].data for each in sim.agents), within=60)
        sim.stop_agent(next(each for each in sim.agents if sim.machines[each].data))
    assert not sim.formed()
    new = all_are_lost(sim)
    sim.run_until(lambda: any(alert_of(sim.agents[each]) is Reason.NOTHING_TO_RESTORE for each in new), within=300)
    sim.run(120)
    assert list(sim.records) == [1]


# ---- before the first snapshot


def loses_nothing(sim: Sim) -> None:
    """Lose all disks two seconds after a write, and recover."""
    written, lost = sim.kept(), max(sim.records)
    sim.run(2)
    all_are_lost(sim)
    sim.run_until(lambda: sim.formed(lost + 1), within=400)
    assert written <= acknowledged(sim.lineage_of(sim.newest()).first)
    assert not sim.newest().provenance.passed_over


@pytest.mark.parametrize("seed", seeds(3))
@pytest.mark.parametrize("instances", [1, 3])
def test_total_losses_in_a_row_lose_nothing_without_any_snapshot(begin: Begin, seed: int, instances: int) -> None:
    sim = begin(seed, instances, archive_interval=1)
    for generation in (1, 2, 3):
        loses_nothing(without_a_snapshot(sim, generation))


def test_the_start_stands_in_for_a_damaged_first_snapshot(begin: Begin) -> None:
    sim = new_generation(begin, 0, 2)
    sim.run(70)  # the first chunks are then old enough to expire
    set_faults(sim, tasks_fail=0.0)
    sim.run_until(lambda: bool(snapshots(sim, 2)), within=400)
    sim.run(10)
    for name in snapshots(sim, 2):
        rot(sim, manifest_of(sim.objects[name.manifest_key][0]))
    loses_nothing(sim)


def test_the_first_chunks_expire_with_the_hourly_snapshots(begin: Begin) -> None:
    sim = new_generation(begin, 0, 1, 1)
    sim.run(70)
    set_faults(sim, tasks_fail=0.0)
    sim.run_until(lambda: bool(snapshots(sim)), within=400)
    agent = sim.leader_agent()
    bucket = agent.clients.bucket

    def expired(keep_hourly: int) -> list[int]:
        policy = replace(agent.policy, keep_hourly=keep_hourly)
        return [
            each.numbers[0] for each in expired_chunks(SimChunks(sim), bucket.snapshots(), bucket.manifest, 1, policy)
        ]

    assert expired(keep_hourly=1) == []
    assert expired(keep_hourly=0) == [1]


def test_the_archive_wins_against_an_outdated_disk(begin: Begin) -> None:
    sim = new_generation(begin, 0, 1)
    set_faults(sim, tasks_fail=1.0)
    survivor, *others = sim.live()
    sim.stop(survivor)
    sim.run(25)
    written = sim.kept()
    sim.run(2)
    lose(sim, *others)
    sim.reboot(survivor)
    set_faults(sim, tasks_fail=0.0)
    replace_the_lost(sim, within=0)
    recovers(sim)
    assert written <= sim.kept()


def test_a_recovery_waits_for_a_source_that_s3_has_archived(begin: Begin) -> None:
    sim = new_generation(begin, 0, 2)
    written = sim.kept()
    sim.run(2)
    archive(sim, source_snapshot_of(sim.newest()).data_key)
    new = all_are_lost(sim)
    sim.run_until(lambda: alert_of(sim.agents[new[0]]) is Reason.ARCHIVED_SNAPSHOT, within=300)
    restore_archived(sim)
    recovers(sim, 3)
    assert written <= sim.kept()


@dataclass
class Unreadable:
    """The bucket's objects, of which one cannot be read. It is still listed."""

    s3: SimS3
    key: str
    error: ClientError | None

    def answer(self, operation: str, asked: Answer) -> Answer:
        if operation == "GetObject" and key_of(asked) == self.key and self.error is not None:
            raise self.error
        return self.s3.answer(operation, asked)


def replayer_of(sim: Sim, record_fails_with: ClientError | None) -> Replayer:
    bucket = bucket_on(_Session(Unreadable(SimS3(sim), record_key(sim.newest().generation), record_fails_with)))
    return replayer(sim, SimChunks(sim), bucket, sim.machines[sim.live()[0]].etcd)


def replay_to_end(sim: Sim, record_fails_with: ClientError | None = None) -> Replay | None:
    end = archive_end(SimChunks(sim), sim.newest().generation).header
    return replayer_of(sim, record_fails_with).to_end(end)


@pytest.mark.parametrize("trouble", ["denied", "404", "missing", "invalid"])
def test_a_record_that_cannot_be_read_is_no_proof_against_the_archive(begin: Begin, trouble: str) -> None:
    sim = new_generation(begin, 0, 1, 1)
    assert replay_to_end(sim).base.start is not None

    if trouble == "missing":
        del sim.objects[record_key(1)]
    if trouble == "invalid":
        sim.store(record_key(1), "{rotten")
    with pytest.raises(CallError) as raised:
        replay_to_end(sim, {"denied": DENIED, "404": s3_error("NoSuchKey", 404)}.get(trouble))
    assert not isinstance(raised.value, Unusable)


def test_a_replay_needs_the_record_only_if_the_start_may_help(begin: Begin) -> None:
    sim = new_generation(begin, 0, 1, 1)
    set_faults(sim, tasks_fail=0.0)
    sim.run_until(lambda: bool(snapshots(sim)), within=400)
    sim.run(10)
    assert replay_to_end(sim, DENIED).base.start is None

    for name in snapshots(sim):
        rot(sim, manifest_of(sim.objects[name.manifest_key][0]))
    with pytest.raises(Refused) as raised:
        replay_to_end(sim, DENIED)
    assert not isinstance(raised.value, Unusable)

    # A bucket copy may have the snapshots without their record.
    record = sim.objects.pop(record_key(1))
    with pytest.raises(Unusable):
        replay_to_end(sim)

    sim.objects[record_key(1)] = record
    sim.archive.harm(1, 1, "missing")
    with pytest.raises(Unusable):
        replay_to_end(sim, DENIED)


def test_a_revision_of_an_older_generation_needs_no_newer_record(begin: Begin) -> None:
    sim = new_generation(begin, 0, 2)
    in_the_first = sim.newest().seed.revision - 1
    in_the_second = sim.current().last_acknowledged.revision
    sim.run(5)

    replay = replayer_of(sim, DENIED).to_point(AtRevision(in_the_first))
    assert (replay.wanted.generation, replay.database.revision) == (1, in_the_first)
    with pytest.raises(Refused, match="generations/000002"):
        replayer_of(sim, DENIED).to_point(AtRevision(in_the_second))


def test_without_its_first_chunk_a_restored_generation_falls_back_to_its_source_and_says_so(begin: Begin) -> None:
    sim = new_generation(begin, 0, 2)
    source = sim.newest().seed
    sim.archive.harm(2, 1, "missing")
    all_are_lost(sim)
    recovers(sim, 3)
    assert sim.newest().seed.manifest == source.manifest
    assert "the log archive: the archive of generation 2 continues none" in sim.newest().provenance.passed_over[0]


def test_without_its_first_chunk_a_first_generation_is_not_replaced_by_an_empty_one(begin: Begin) -> None:
    sim = new_generation(begin, 0, 1)
    sim.archive.harm(1, 1, "entries")
    new = all_are_lost(sim)
    sim.run_until(lambda: any(alert_of(sim.agents[each]) is Reason.NOTHING_TO_RESTORE for each in new), within=300)
    assert list(sim.records) == [1]


def test_members_that_lack_the_first_entries_begin_the_archive_with_a_snapshot(begin: Begin) -> None:
    sim = begin(0, 3, archive_interval=1)
    sim.keep_busy()

    def purge_the_first_entry(_rule: str) -> None:
        for machine in sim.machines.values():
            if machine.data is not None:
                machine.data.purged_before = 2

    sim.after_round = purge_the_first_entry  # so also after the round that starts an etcd, before it can ship
    sim.run_until(lambda: bool(sim.archive.of(1)), within=60)
    sim.after_round = lambda _rule: None
    assert sim.archive.of(1)[1].chunk.header.first_index > 1
    sim.run_until(lambda: bool(snapshots(sim)), within=60)
    loses_nothing(sim)


@pytest.mark.parametrize("generation", [1, 2])
def test_status_counts_the_archive_as_a_backup(begin: Begin, generation: int) -> None:
    sim = new_generation(begin, 0, generation, has_status=True)
    backups = sim.leader_agent().summary().backups
    assert backups.snapshots.newest is None
    assert backups.protected
    assert "first backup" not in str(list(wording.facts(sim.leader_agent().summary())))

    # The figure is higher while this agent's view of the shipper is a round old, so look for a whole round.
    figures = []
    for _ in range(6):
        figures.append(sim.leader_agent().summary().backups.unsaved_seconds)
        sim.run(0.5)
    assert min(figures) == 1

    # Without a quorum, the figure comes from what a recovery would restore.
    sim.hold()
    lost_at = sim.now
    new = all_are_lost(sim)
    sim.run(90)
    summary = sim.agents[new[0]].summary()
    assert abs((summary.saved_until - lost_at).total_seconds()) <= 3
    assert dict(wording.facts(summary))["at risk"].text.startswith(f"writes until {summary.saved_until:%T} UTC are")
    assert "first backup" not in str(list(wording.facts(summary)))


@pytest.mark.parametrize("generation", [1, 2])
def test_a_point_before_the_first_snapshot_can_be_restored(begin: Begin, generation: int) -> None:
    sim = new_generation(begin, 0, generation)
    point = sim.current().last_acknowledged
    sim.run(5)
    ended = run_command(sim, ("etcd-asg-agent", "snapshot", "take", "--at", str(point.revision)))
    assert ended.code == 0, ended.text
    (imported,) = (content for name, content in sim.sound_snapshots() if not name.generation)
    assert acknowledged(imported) == acknowledged(point)
