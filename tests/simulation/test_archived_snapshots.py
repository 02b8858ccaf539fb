"""S3 has archived the newest snapshot: recovery waits for exactly that one, and a cluster that serves takes another."""

from __future__ import annotations

import pytest

from agent.model.actions import AlertOperator, Wait
from agent.model.reasons import Blocker, Reason
from tests.simulation.disasters import (
    RECOVERY,
    Begin,
    archive,
    backed_up,
    lose,
    recovers,
    replace_the_lost,
    seeds,
    snapshots,
)
from tests.simulation.sim import Sim

SEEDS = seeds(2)
INTERVAL = 300
A_DAY = 90_000
"""So often whoever is first to take snapshots looks whether the newest is still there."""


def actions(sim: Sim) -> list[object]:
    return [agent.last.decision.action for agent in sim.agents.values() if agent.last is not None]


def calls(sim: Sim) -> bool:
    return any(isinstance(each, AlertOperator) and each.reason is Reason.ARCHIVED_SNAPSHOT for each in actions(sim))


@pytest.mark.parametrize("with_its_manifest", [False, True])
@pytest.mark.parametrize("seed", SEEDS)
def test_no_older_one_is_restored_and_recovery_goes_on_once_it_can_be_read(
    begin: Begin, seed: int, with_its_manifest: bool
) -> None:
    sim = backed_up(begin, seed)
    sim.run_until(lambda: len(snapshots(sim)) >= 2, within=900)
    lose(sim, *sim.live())
    newest = snapshots(sim)[-1]
    moved = [newest.data_key, newest.manifest_key] if with_its_manifest else [newest.data_key]
    archive(sim, *moved)
    replace_the_lost(sim)
    sim.run_until(lambda: calls(sim), within=RECOVERY)
    sim.run(RECOVERY)
    assert max(sim.records) == 1
    archive(sim, *moved, restoring=True)
    sim.run_until(lambda: Wait(Blocker.RESTORE) in actions(sim) and not calls(sim), within=RECOVERY)
    assert max(sim.records) == 1
    sim.archived.clear()
    recovers(sim)
    assert sim.newest().seed.manifest == newest.manifest_key  # type: ignore[union-attr]
    assert newest.bad_key not in sim.objects


@pytest.mark.parametrize("seed", SEEDS)
def test_an_initial_member_that_comes_late_says_that_the_copy_has_expired(begin: Begin, seed: int) -> None:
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
    sim.run_until(lambda: calls(sim), within=60)
    sim.archived.clear()
    sim.run_until(sim.whole, within=RECOVERY)
    assert sim.voters() == sim.live()


@pytest.mark.parametrize("seed", SEEDS)
def test_a_quiet_cluster_whose_newest_snapshot_was_archived_takes_another(begin: Begin, seed: int) -> None:
    sim = backed_up(begin, seed)
    sim.raft.idle = True
    sim.run(2 * INTERVAL)
    before = snapshots(sim)
    archive(sim, before[-1].data_key)
    sim.skip(A_DAY)
    sim.run(3 * INTERVAL)
    assert len(set(snapshots(sim)) - set(before)) == 1, "one, and no more"
