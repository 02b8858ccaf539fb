"""`recover --at`: the order in which it stops a living cluster, and what it leaves behind if it cannot finish."""

import json
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.cli.history import timeline
from agent.model.bucket.generation import GenerationRecord
from agent.model.faults import Refused, Unavailable
from agent.model.hold import Hold
from tests.kit.aws.simulated_aws import SimulatedAws
from tests.kit.examples.cluster import NOW, SILENT, A, B, C, all_terminated, manifest, next_record, snapshot_name
from tests.kit.examples.points import LAST, OF_THE_POINT, POINT, SERIES, living, seeing_too, with_archive
from tests.kit.examples.recovery import recovery_report_of
from tests.kit.recover.desk import SURE, typing
from tests.kit.recover.write_stop import World, assert_undone, recover_living, release_by_hand, steps

OWN = Hold("bob", "we move volumes", NOW - timedelta(hours=1))


def test_the_record_follows_the_snapshot_the_stop_and_the_last_entry(capsys: pytest.CaptureFixture[str]) -> None:
    world = World()
    assert recover_living(world, operator=typing("prod")) == 0
    assert steps(world) == [
        "snapshot",
        "hold",
        "alarm",
        "stop followers",
        "decide",
        "all archived",
        "record",
        "release",
    ]
    (record,) = world.written
    assert isinstance(record, GenerationRecord)
    assert record.seed is not None
    assert record.created_at == world.now() > NOW, "the time of the last chunk must belong to generation 1"
    assert (record.seed.manifest, record.seed.revision) == (OF_THE_POINT.name.manifest_key, 820)
    assert (record.cause.evidence["from"], record.cause.evidence["point"]["revision"]) == ("log archive", 820)
    assert ["replayed the log archive up to" in each.text for each in timeline.of_replay(record)] == [True]
    out = capsys.readouterr().out
    assert "log archive: to 2026-01-01 11:59:40 UTC (at least revision 890), term 7, index 1000" in out
    assert "to undo this, run `etcd-asg-agent recover --at 2026-01-01T11:59:40.000000Z`" in out
    assert "kept its quorum" not in out


def test_a_dry_run_shows_what_would_be_undone_and_writes_nothing(capsys: pytest.CaptureFixture[str]) -> None:
    world = World()
    assert recover_living(world, dry_run=True, as_json=True) == 0
    found = json.loads(capsys.readouterr().out)
    assert (world.steps, found["plan"]["stops_writes"], found["log_archive"]["revision"]) == ([], True, 890)
    assert found["point"] == {
        "asked": "revision 820",
        "generation": 1,
        "revision": 820,
        "at": "2026-01-01T11:57:00+00:00",
        "undone_revisions": 80,
        "keys": {"then": 5, "now": 7},
    }


def test_the_members_do_not_count_the_keys_of_a_state_from_before_a_rollback(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert recover_living(World(), point=replace(POINT, is_before_rollback=True), dry_run=True, as_json=True) == 0
    assert json.loads(capsys.readouterr().out)["point"]["keys"] is None


def test_nothing_happens_without_the_clusters_name() -> None:
    world = World()
    assert recover_living(world, operator=typing("yes")) == 1
    with pytest.raises(Refused, match="--replace-living-cluster"):
        recover_living(world, operator=SURE)
    assert world.steps == []


def test_the_followers_of_a_corrupt_cluster_keep_running(capsys: pytest.CaptureFixture[str]) -> None:
    """If the command failed, no agent would restart them, and without a quorum the alarm cannot be disarmed."""
    world = World(corrupt=True)
    assert recover_living(world) == 0
    assert [each for each in steps(world) if each != "all archived"] == [
        "snapshot",
        "hold",
        "alarm",
        "decide",
        "record",
        "release",
    ]
    out = capsys.readouterr().out
    assert "to undo this, run `etcd-asg-agent recover --at 900`" in out
    assert "once `status` says Healthy, or if the new cluster cannot start" in out
    assert "kept its quorum" not in out


def test_a_lost_cluster_needs_no_stop() -> None:
    world = World()
    assert recover_living(world, with_archive(recovery_report_of(all_terminated())), operator=SURE) == 0
    assert steps(world) == ["snapshot", "record"]


def test_a_confirmed_stop_is_not_skipped() -> None:
    world = World()
    with pytest.raises(Refused, match="writes cannot be stopped"):
        recover_living(world, living(), seeing_too(living(), membership=SILENT))
    assert steps(world) == ["snapshot"]


@pytest.mark.parametrize("changes", [{"voters": (A,)}, {"obeying": (B,)}], ids=["one voter", "an agent is down"])
def test_a_lasting_quorum_is_held_until_it_is_fenced(changes: Any, capsys: pytest.CaptureFixture[str]) -> None:
    world = World(**changes)
    assert recover_living(world) == 0
    assert steps(world)[-2:] == ["record", "release"]
    assert "it kept its quorum" in capsys.readouterr().out


@pytest.mark.parametrize("times_out", [False, True], ids=["it answers", "it is slow"])
def test_a_quorum_that_is_never_fenced_stays_held(times_out: bool) -> None:
    world = World(obeying=(), fences=False, times_out_after_the_record=times_out)
    with pytest.raises(Unavailable, match="the record is written, but generation 1 may still have a leader"):
        recover_living(world)
    assert (world.stopping, world.alarmed) == (True, True)


@pytest.mark.parametrize("archived", [995, 5000], ids=["it is behind", "it is from before a rollback of the disks"])
def test_a_cluster_whose_archive_lacks_its_last_entry_is_not_disturbed(archived: int) -> None:
    world = World(ships=lambda _: False, archived=archived)
    with pytest.raises(Unavailable, match=r"does not reach the cluster's last entry \(1000\)"):
        recover_living(world)
    assert steps(world) == ["snapshot"]


def test_a_cluster_is_stopped_only_once_its_archive_continues_a_snapshot() -> None:
    world = World(series=replace(SERIES, first_chunk=LAST.number, first_index=LAST.first_index))
    with pytest.raises(Unavailable, match=r"has no snapshot to be replayed on.*`snapshot take`"):
        recover_living(world)
    assert steps(world) == ["snapshot"]

    taken, taken_at = manifest(snapshot_name(900), raft_index=1000), world.now() + timedelta(seconds=5)
    world.meanwhile = lambda _: world.now() == taken_at and world.aws.put(taken)
    assert recover_living(world) == 0


def interrupt(world: World) -> None:
    if world.stopping:
        raise KeyboardInterrupt


def disarm_by_hand(world: World) -> None:
    world.alarmed = False


def roll_the_disks_back(world: World) -> None:
    if world.stopping:
        world.committed, world.ships = 500, lambda _: False


def begin_a_series(world: World) -> None:
    if world.alarmed:
        world.series = replace(SERIES, first_chunk=LAST.number)


@pytest.mark.parametrize(
    ("changes", "error", "said"),
    [
        ({"ships": lambda world: not world.alarmed}, Unavailable, "does not reach"),
        ({"ships": lambda world: not world.stopping}, Unavailable, "does not reach"),
        ({"voters": (A, B, C), "obeying": (A, B)}, Unavailable, "its last entry is unknown"),
        ({"obeying": (), "elects": False}, Unavailable, "a majority of the voters still runs"),
        ({"obeying": (), "meanwhile": disarm_by_hand}, Unavailable, "the alarm that stops writes is gone"),
        ({"meanwhile": release_by_hand}, Refused, "the hold was released"),
        ({"meanwhile": begin_a_series}, Unavailable, "has started from scratch"),
        ({"meanwhile": roll_the_disks_back}, Unavailable, "does not reach"),
        ({"meanwhile": interrupt}, KeyboardInterrupt, None),
    ],
)
def test_a_stop_that_fails_is_undone(changes: Any, error: type[BaseException], said: str | None) -> None:
    world = World(**changes)
    with pytest.raises(error, match=said):
        recover_living(world)
    assert_undone(world)


def test_the_operators_own_hold_outlasts_the_command(capsys: pytest.CaptureFixture[str]) -> None:
    world = World(SimulatedAws(OWN), meanwhile=interrupt)
    with pytest.raises(KeyboardInterrupt):
        recover_living(world)
    assert_undone(world, OWN)
    world = World(SimulatedAws(OWN))
    assert recover_living(world) == 0
    assert world.held == OWN
    assert "starts only after `hold off`: the cluster is held by bob" in capsys.readouterr().out.splitlines()[-1]


def test_a_hold_that_an_operator_sets_meanwhile_is_not_released() -> None:
    world = World(meanwhile=lambda world: world.aws.put(OWN) if world.stopping else None)
    with pytest.raises(Refused, match="released or replaced"):
        recover_living(world)
    assert_undone(world, OWN)


def test_a_record_that_may_exist_keeps_the_cluster_stopped_and_a_second_run_out() -> None:
    world = World(record_fails=True)
    with pytest.raises(Unavailable, match="S3 does not answer"):
        recover_living(world)
    assert world.held is not None
    assert (world.stopping, world.alarmed) == (True, True)
    assert "STILL ON HOLD" in world.said[-1]
    with pytest.raises(Refused, match=r"another `recover` runs, or was killed.*`hold off`"):
        recover_living(world)


def test_another_record_that_came_first_also_ends_the_hold() -> None:
    world = World(SimulatedAws(next_record(manifest())))
    with pytest.raises(Unavailable, match="written first"):
        recover_living(world)
    assert steps(world)[-1] == "release"
