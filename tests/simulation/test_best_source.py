"""A recovery takes the best data that exists: a passing fault delays it, and only damage makes it take less."""

from dataclasses import replace

import pytest

from agent.model.bucket.generation import Cause
from agent.model.decision.reasons import Reason
from tests.simulation.scenes.archive_scenarios import all_are_lost, archived, last_shipped, rot, writes_in_the_archive
from tests.simulation.scenes.scenarios import (
    HOST_FAULTS,
    Begin,
    a_stopped_survivor,
    alert_of,
    archive,
    archive_chunks,
    backed_up,
    decision_of,
    keep_little,
    lose,
    recovers,
    replace_the_lost,
    restore_archived,
    snapshots,
    source,
    writes_on,
)
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.promises import best_state
from tests.simulation.simulator.sim import Sim

each_host_fault = pytest.mark.parametrize("output", HOST_FAULTS, ids=["no memory", "unexplained", "a damaged copy"])


class HighIds(Sim):
    first_serial = 100


def passed_over(sim: Sim) -> str:
    return "; ".join(sim.newest().cause.evidence.get("passed_over", ()))


def waits_with(sim: Sim, reason: Reason) -> str:
    """Check that an agent alerts and that no record follows. Return the alert's words."""
    sim.run_until(lambda: reason in map(alert_of, sim.agents.values()), within=300)
    said = decision_of(next(each for each in sim.agents.values() if alert_of(each) is reason))
    sim.run(120)
    assert max(sim.records) == 1
    return f"{said.because}: {said.action.hint}"


def with_two_snapshots(begin: Begin) -> Sim:
    sim = archived(begin, 0, 1, tune=keep_little)
    sim.run_until(lambda: len(snapshots(sim)) == 2, within=90)
    sim.run(20)
    return sim


def test_the_survivor_replays_first_so_that_no_replay_is_repeated() -> None:
    """EC2's IDs are random, so a survivor need not sort before the replacements."""
    sim = archived(HighIds, 0, 3)
    *others, survivor = sim.live()
    sim.run(20)
    sim.stop(survivor)
    # If the survivor's agent was shipping, another has to take over first.
    sim.run_until(lambda: last_shipped(sim).index > sim.machines[survivor].data.appended.index, within=20)
    lose(sim, *others)
    for chunk in sorted(sim.archive.of(1))[:-1]:
        sim.archive.harm(1, chunk, "missing")
    sim.reboot(survivor)
    sim.first_serial = 1
    replace_the_lost(sim, within=5)
    sim.run_until(lambda: 2 in sim.records, within=300)
    assert {line.split()[1].removesuffix("'s") for line in sim.story if "ReplayArchive" in line} == {survivor}


# ---- a fault of an instance


@each_host_fault
def test_another_instance_replays_what_the_first_cannot(begin: Begin, output: bytes) -> None:
    sim = archived(begin, 0)
    first, *_ = all_are_lost(sim)
    shipped = writes_in_the_archive(sim)
    sim.scratch_failure = lambda machine: output if machine.id == first else None
    recovers(sim)
    assert any(f"{first}'s ReplayArchive fails" in line for line in sim.story)
    assert (shipped <= sim.kept(), passed_over(sim)) == (True, "")


@each_host_fault
def test_a_replay_that_fails_on_every_instance_is_no_proof(begin: Begin, output: bytes) -> None:
    sim = archived(begin, 0, 1)
    all_are_lost(sim)
    shipped, sim.scratch_failure = writes_in_the_archive(sim), lambda _: output
    assert "etcd exited" in waits_with(sim, Reason.RECOVERY_STUCK)
    sim.scratch_failure = lambda _: None
    recovers(sim)
    assert shipped <= sim.kept()


@each_host_fault
def test_a_raft_log_is_not_given_up_for_a_fault_of_its_instance(begin: Begin, output: bytes) -> None:
    sim = backed_up(begin, 0)
    survivor = a_stopped_survivor(sim)
    held, sim.scratch_failure = writes_on(sim, survivor), lambda _: output
    assert f"recover --exclude {survivor}" in waits_with(sim, Reason.RECOVERY_STUCK)
    sim.scratch_failure = lambda _: None
    recovers(sim)
    assert held <= sim.kept()


def test_an_equal_raft_log_stands_in_for_one_that_cannot_be_rescued(begin: Begin) -> None:
    sim = backed_up(begin, 0, 5)
    sim.run(10)
    sim.raft.idle = True
    sim.run(5)
    *others, second, first = sorted(sim.live())
    for each in (first, second):
        sim.stop(each)
    lose(sim, *others)
    sim.raft.idle, sim.scratch_failure = False, lambda machine: HOST_FAULTS[1] if machine.id == first else None
    for each in (first, second):
        sim.reboot(each)
    replace_the_lost(sim, within=5)
    recovers(sim)
    assert any(f"{first}'s RescueLog fails" in line for line in sim.story)
    assert (sim.acknowledged() <= sim.kept(), passed_over(sim)) == (True, "")


def test_a_damaged_raft_log_is_given_up_and_named(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    survivor = a_stopped_survivor(sim)
    sim.machines[survivor].cannot_be_rescued = True
    recovers(sim)
    assert source(sim) == "snapshot"
    assert passed_over(sim) == f"the raft log of {survivor}: database: a page is not of the tree"


def test_an_operator_gives_up_a_raft_log_with_the_command_of_the_alert(begin: Begin) -> None:
    sim = backed_up(begin, 0)
    survivor = a_stopped_survivor(sim)
    sim.scratch_failure = lambda _: HOST_FAULTS[1]
    waits_with(sim, Reason.RECOVERY_STUCK)
    sim.exclude(survivor)
    recovers(sim)
    assert passed_over(sim) == f"any data of {survivor}: an operator excluded it"


# ---- archive storage classes


def test_the_replay_waits_for_its_archived_snapshot(begin: Begin) -> None:
    sim = archived(begin, 0, 1)
    archive(sim, *(each.data_key for each in snapshots(sim)))
    all_are_lost(sim)
    shipped = writes_in_the_archive(sim)
    assert "restore-object" in waits_with(sim, Reason.ARCHIVED_SNAPSHOT)
    restore_archived(sim)
    recovers(sim)
    assert shipped <= sim.kept()


def test_an_older_snapshot_stands_in_for_an_archived_one(begin: Begin) -> None:
    sim = with_two_snapshots(begin)
    archive(sim, snapshots(sim)[-1].data_key)
    all_are_lost(sim)
    shipped = writes_in_the_archive(sim)
    recovers(sim)
    assert shipped <= sim.kept()


@pytest.mark.parametrize("needed", ["older", "newer"])
def test_an_archived_snapshot_is_awaited_if_the_readable_one_gives_less(begin: Begin, needed: str) -> None:
    sim = with_two_snapshots(begin)
    older, newer = snapshots(sim)
    if needed == "older":
        rot(sim, sim.newest_manifest())
    else:
        sim.archive.harm(1, 10, "missing")
    archive(sim, (older if needed == "older" else newer).data_key)
    all_are_lost(sim)
    shipped = writes_in_the_archive(sim)
    assert f"--key etcd/prod/{next(iter(sim.archived))}" in waits_with(sim, Reason.RECOVERY_STUCK)
    restore_archived(sim)
    recovers(sim)
    assert shipped <= sim.kept()


@pytest.mark.parametrize("which", [slice(-1, None), slice(-5, -4), slice(None)], ids=["newest", "one before", "all"])
def test_archived_chunks_are_awaited(begin: Begin, which: slice) -> None:
    sim = with_two_snapshots(begin)
    all_are_lost(sim)
    archive_chunks(list(sim.archive.of(1).values())[which])
    shipped = writes_in_the_archive(sim)
    assert "--prefix etcd/prod/log/000001/" in waits_with(sim, Reason.RECOVERY_STUCK)
    restore_archived(sim)
    recovers(sim)
    assert shipped <= sim.kept()


def test_archived_chunks_before_the_snapshot_are_not_awaited(begin: Begin) -> None:
    sim = with_two_snapshots(begin)
    all_are_lost(sim)
    archive_chunks(list(sim.archive.of(1).values())[:30])
    shipped = writes_in_the_archive(sim)
    recovers(sim)
    assert shipped <= sim.kept()


# ---- damage


@pytest.mark.parametrize("count", [7, 8, 40])
def test_damaged_newest_chunks_cost_only_their_own_writes(begin: Begin, count: int) -> None:
    sim = archived(begin, 0, 1)
    sim.run(60)
    all_are_lost(sim)
    intact, *damaged = sorted(sim.archive.of(1))[-count - 1 :]
    for number in damaged:
        sim.archive.harm(1, number, "header")
    recovers(sim)
    assert sim.current().first.before is sim.archive.decode(sim.archive.of(1)[intact].chunk.entries[-1])
    assert passed_over(sim) == f"the log archive: the chunks after {intact} are damaged"


def test_the_archive_is_searched_again_if_the_snapshot_that_was_ahead_of_it_is_corrupt(begin: Begin) -> None:
    sim = with_two_snapshots(begin)
    all_are_lost(sim)
    newest = sim.newest_manifest()
    rot(sim, newest)
    for number in range(30, max(sim.archive.of(1)) + 1):
        sim.archive.harm(1, number, "header")
    recovers(sim)
    assert sim.current().first.before is sim.archive.decode(sim.archive.of(1)[29].chunk.entries[-1])
    assert f"{newest.name}: it is marked as bad" in passed_over(sim)


# ---- the simulation's own check


def test_the_check_goes_by_the_bytes_and_not_by_a_marker(begin: Begin) -> None:
    sim = backed_up(begin, 0, 1, tune=keep_little)
    sim.run_until(lambda: len(snapshots(sim)) == 2, within=90)
    sim.objects[snapshots(sim)[-1].bad_key] = ("no proof", sim.now)
    all_are_lost(sim)
    with pytest.raises(Broken, match=r"writes that snapshots/\S+ holds are not in 2"):
        recovers(sim)


def test_the_check_demands_that_damage_is_named(begin: Begin) -> None:
    sim = archived(begin, 0, 1)
    all_are_lost(sim)
    sim.archive.harm(1, max(sim.archive.of(1)), "entries")
    recovers(sim)
    silent = replace(sim.newest(), cause=Cause("quorum-lost", {}))
    with pytest.raises(Broken, match="does not say"):
        best_state.at_creation(sim, silent, sim.records[1], sim.current().first.before)
