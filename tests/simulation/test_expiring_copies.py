"""A kept volume's quarantine over many recoveries: what expires, and what stays."""

import random
from collections.abc import Callable, Collection
from dataclasses import replace

import pytest

from agent.model.bucket.generation import Cause, SourceSnapshot
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import VolumeId
from tests.kit.selection import only
from tests.simulation.scenes.fixtures import Kept
from tests.simulation.scenes.scenarios import a_follower, archive, lose, recovers, replace_the_lost, seeds, set_faults
from tests.simulation.simulator.kept import KeptSim, nothing_is_lost
from tests.simulation.simulator.logs import acknowledged
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.promises import quarantine_promises
from tests.simulation.simulator.walks.features import Feature
from tests.simulation.simulator.walks.seeds import Trial, play
from tests.simulation.simulator.walks.volume_faults import VOLUME_FAULTS, VolumeFaults
from tests.simulation.simulator.walks.walk import FAULTS, draw

DAY = 90
"""Seconds: enough for a generation's first snapshot, and for the expiry after it."""


def scale_to_zero(sim: KeptSim) -> None:
    size, sim.desired = sim.desired, 0
    for each in sim.live():
        sim.terminate_with_hook(each)
    sim.run_until(lambda: not sim.live(), within=120)
    sim.desired = size


def end_all(sim: KeptSim) -> None:
    lose(sim, *sim.live())


def end_a_majority(sim: KeptSim) -> None:
    lose(sim, *sim.live()[1:])


def wakes(sim: KeptSim) -> None:
    generation = sim.newest().generation + 1
    replace_the_lost(sim, within=5)
    recovers(sim, generation, within=300)


def nights(sim: KeptSim, count: int, end: Callable[[KeptSim], None] = scale_to_zero) -> None:
    for _ in range(count):
        end(sim)
        wakes(sim)
        sim.run(DAY)


def generations_kept(sim: KeptSim, besides: Collection[VolumeId] = ()) -> list[list[int]]:
    """Return the generations of the copies on each volume."""
    generation = {each.token: number for number, each in sim.records.items()}
    copies = (machine.quarantine for volume, machine in sorted(sim.machine_of.items()) if volume not in besides)
    return [[generation[each.lineage.token] for each in found if each is not None] for found in copies]


@pytest.mark.parametrize("instances", only([2, 3, 4, 5], 3))
def test_a_group_that_sleeps_at_night_keeps_one_copy_on_each_volume(kept: Kept, instances: int) -> None:
    """The fourth instance has a standby learner. If it ends before the leader, a new volume replaces its own."""
    sim = kept(0, instances)
    retired = set()
    for night in range(1, 5):
        of_standbys = [sim.volume_of(each) for each in sim.learners()]
        nights(sim, 1)
        replaced = set(filter(sim.is_retired, of_standbys))
        retired |= replaced
        assert generations_kept(sim, besides=retired) == [[night]] * (instances - len(replaced)) + [[]] * len(replaced)
    assert nothing_is_lost(sim)


def test_a_manifest_that_cannot_be_read_keeps_only_its_own_copy(kept: Kept) -> None:
    sim = kept(0, 3)
    nights(sim, 1)
    archive(sim, sim.newest().seed.manifest)
    nights(sim, 3)
    assert generations_kept(sim) == [[1, 4]] * 3


@pytest.mark.tier("night")
@pytest.mark.parametrize("seed", seeds(4))
@pytest.mark.parametrize("end", [end_all, end_a_majority])
def test_other_repeated_recoveries_add_no_copies(kept: Kept, end: Callable[[KeptSim], None], seed: int) -> None:
    sim = kept(seed)
    nights(sim, 3, end)
    assert generations_kept(sim) == [[3]] * 3


@pytest.mark.tier("night")
@pytest.mark.parametrize("seed", seeds(8))
def test_a_walk_with_many_recoveries_deletes_nothing_that_the_cluster_lacks(seed: int) -> None:
    usual = {name: weight for name, weight in FAULTS.items() if name not in VolumeFaults.leaves_out} | VOLUME_FAULTS
    often = usual | {"lose_some": sum(usual.values()), "leave_all": 20, "isolate": 20}
    steps = tuple(
        replace(each, pause=each.pause + 60 * (each.chance % 3)) for each in draw(random.Random(seed), 10, often)
    )
    ended = play(Trial(seed, frozenset({Feature.KEPT, Feature.HOOKS}), steps, instances=(3, 1, 5, 2)[seed % 4]))
    assert ended.broke is None, "\n".join(ended.story[-60:])


@pytest.mark.tier("night")
def test_one_copy_costs_no_request(kept: Kept) -> None:
    sim = kept(0)
    nights(sim, 2)
    sim.after_round = lambda _rule: asked.update(each.last.observation.copies for each in sim.agents.values())
    asked: set[object] = set()
    sim.run(30)
    assert not any(isinstance(each, tuple) for each in asked)


@pytest.mark.tier("night")
def test_the_setting_keeps_every_copy() -> None:
    sim = KeptSim(0, tune=lambda policy: replace(policy, expire_quarantine=False))
    sim.run_until(sim.whole, within=120)
    nights(sim, 3)
    assert generations_kept(sim) == [[1, 2, 3]] * 3


@pytest.mark.tier("night")
def test_disks_that_are_not_kept_keep_every_copy(kept: Kept) -> None:
    sim = kept(0, keeps=False)
    survivor = sim.live()[0]
    nights(sim, 3, lambda _: lose(sim, *(each for each in sim.live() if each != survivor)))
    assert len(sim.machines[survivor].quarantine) == 3


def test_nothing_expires_before_the_newest_generation_has_a_snapshot(kept: Kept) -> None:
    sim = kept(0)
    nights(sim, 1)
    scale_to_zero(sim)
    wakes(sim)
    for each in sim.live():
        sim.kill_agent(each)  # with its task
    sim.run(2)
    sim.empty_bucket("snapshots/000003/")
    before = generations_kept(sim)
    set_faults(sim, tasks_fail=1.0)
    sim.run(DAY)
    assert generations_kept(sim) == before == [[1, 2]] * 3
    set_faults(sim, tasks_fail=0.0)
    sim.run_until(lambda: generations_kept(sim) == [[2]] * 3, within=600)


def test_a_hold_keeps_the_copies_until_its_release(kept: Kept) -> None:
    sim = kept(0)
    nights(sim, 1)
    scale_to_zero(sim)
    wakes(sim)
    sim.hold()
    sim.run(DAY)
    assert generations_kept(sim) == [[1, 2]] * 3
    sim.release()
    sim.run_until(lambda: generations_kept(sim) == [[2]] * 3, within=2 * DAY)


def test_copies_with_writes_that_an_operator_undid_stay_while_later_ones_expire(kept: Kept) -> None:
    sim = kept(0)
    older = sim.newest_manifest()
    nights(sim, 1)
    go_back_to(sim, older)
    nights(sim, 3)
    assert generations_kept(sim) == [[1, 2, 5]] * 3


def go_back_to(sim: KeptSim, source: Manifest) -> None:
    """Do what `recover --from` does."""
    record = sim.proclaim({each: sim.agents[each].last.observation.me.peer_url for each in sim.live()})
    seed = SourceSnapshot(source.name.manifest_key, source.name.revision, source.sha256, "operator", 10**10)
    sim.records[record.generation] = record = replace(record, seed=seed, cause=Cause("operator", {}))
    sim.objects[f"generations/{record.generation:06d}.json"] = (record.to_json(), sim.now)
    for each in sim.live():
        sim.reboot(each)
    recovers(sim, record.generation, within=300)
    sim.run(DAY)


def test_a_copy_with_entries_that_the_recovery_left_out_stays(kept: Kept) -> None:
    """The volume with the longest log is excluded, and arrives after the recovery."""
    sim = kept(0)
    behind = a_follower(sim)
    sim.isolate(behind)
    sim.run(10)
    late = [sim.volume_of(each) for each in sim.live() if each != behind]
    end_all(sim)
    sim.empty_bucket("log/")
    sim.stuck.update(late)
    for each in late:
        sim.exclude(each)
    sim.zones = [sim.machine_of[each].zone for each in sim.machine_of if each not in late]
    sim.desired = 1
    wakes(sim)
    sim.stuck.clear()
    sim.zones, sim.desired = ["z0", "z1", "z2"], 3
    replace_the_lost(sim, within=5)
    sim.run_until(sim.whole, within=300)
    sim.run(DAY)
    nights(sim, 2)
    lost = sim.acknowledged() - sim.kept()
    assert lost
    assert all(lost & acknowledged(sim.machine_of[each].quarantine[0].appended) for each in late)
    assert sorted(generations_kept(sim)) == [[1, 3], [1, 3], [3]]


def test_the_promise_notices_the_deletion_of_undone_writes(kept: Kept) -> None:
    sim = kept(0)
    older = sim.newest_manifest()
    nights(sim, 1)
    go_back_to(sim, older)
    machine = sim.machines[sim.live()[0]]
    with pytest.raises(Broken, match=r"acknowledged\) that the cluster lacks"):
        quarantine_promises.at_deletion(sim, machine, machine.quarantine[1])
