"""An operator or a lifecycle rule deletes chunks or snapshots that a recovery would need."""

from collections.abc import Callable

import pytest

from tests.kit.selection import only
from tests.simulation.scenes.archive_scenarios import all_are_lost, archived, the_shipper, writes_in_the_archive
from tests.simulation.scenes.scenarios import Begin, recovers, seeds, snapshots
from tests.simulation.simulator.sim import Sim

NOTICED_AND_SAVED_WITHIN = 60


def deleting(part: slice) -> Callable[[Sim], None]:
    def delete(sim: Sim) -> None:
        for number in sorted(sim.archive.of(1))[part]:
            sim.archive.harm(1, number, "missing")

    return delete


DELETIONS = {
    "all chunks": deleting(slice(None)),
    "the newest chunk": deleting(slice(-1, None)),
    "one in the middle": deleting(slice(-9, -8)),
    "the oldest chunks": deleting(slice(-9)),
    "the snapshots": lambda sim: sim.empty_bucket("snapshots/"),
}


@pytest.mark.parametrize("idle", [False, True], ids=["busy", "idle"])
@pytest.mark.parametrize("instances", only([1, 3], 3))
@pytest.mark.parametrize("what", DELETIONS)
@pytest.mark.parametrize("seed", seeds(4))
def test_a_snapshot_makes_up_for_it_within_a_minute(
    begin: Begin, seed: int, what: str, instances: int, idle: bool
) -> None:
    sim = archived(begin, seed, instances)
    sim.run(30)
    sim.raft.idle = idle
    sim.run(5)
    DELETIONS[what](sim)
    sim.run(NOTICED_AND_SAVED_WITHIN)
    taken = snapshots(sim)
    sim.raft.idle = False
    sim.run(40)
    written = sim.kept()
    sim.run_until(lambda: written <= writes_in_the_archive(sim), within=10)
    assert snapshots(sim) == taken, "the agents keep missing chunks"
    all_are_lost(sim)
    recovers(sim)
    assert written <= sim.kept()


@pytest.mark.parametrize("seed", seeds(8, short=2))
def test_no_second_chain_begins_in_an_emptied_archive(begin: Begin, seed: int) -> None:
    """A standby or a restarted agent may list it before the agent that ships has written its next chunk."""
    sim = archived(begin, seed)
    sim.run(30)
    last = max(sim.archive.of(1))
    sim.kill_agent(next(each for each in sim.live() if each != the_shipper(sim)), after=0)
    deleting(slice(None))(sim)
    sim.run(15)
    assert min(sim.archive.of(1)) > last
    assert len(sim.archive_promises.shippers()) == 1


def test_chunks_before_the_newest_snapshot_are_not_missed(begin: Begin) -> None:
    sim = archived(begin, 0)
    sim.run_until(lambda: len(snapshots(sim)) == 2, within=400)
    deleting(slice(100))(sim)
    sim.run(120)
    assert len(snapshots(sim)) == 2


@pytest.mark.tier("night")
def test_the_checks_cost_little_and_end_with_the_snapshot_after_the_last_write(begin: Begin) -> None:
    sim = archived(begin, 0)
    sim.run(30)
    before = sim.archive.requests["check"]
    sim.run(200)
    assert 0 < sim.archive.requests["check"] - before <= 30, "ten checks, each with two reads and that step's upload"
    sim.raft.idle = True
    sim.run(400)
    before = sim.archive.requests.total()
    sim.run(3600)
    assert sim.archive.requests.total() == before
