"""The next record uses the source that `recover` has forecast, and reaches at least the promised revision."""

from collections.abc import Callable

import pytest

from agent.cli.recover.plan.forecast import agents_choice, describe_outlook
from agent.cli.recover.reading import read_recovery_report
from agent.decide.recovery.source_choice import BeginEmpty, Choice, Rescue, Restore
from agent.model.bucket.catalogue import Reach
from tests.simulation.scenes.archive_scenarios import all_are_lost, archived, new_generation, series_of
from tests.simulation.scenes.scenarios import (
    Begin,
    a_stopped_survivor,
    backed_up,
    keep_little,
    lose,
    replace_the_lost,
    set_faults,
)
from tests.simulation.simulator.fakes.fake_bucket import manifest_of
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.operators.shell import Shell
from tests.simulation.simulator.sim import Sim


def held(sim: Sim) -> Sim:
    """On hold the agents report, but recover nothing before the forecast is made."""
    sim.hold()
    return sim


def without_disks(sim: Sim) -> Sim:
    all_are_lost(held(sim))
    return sim


def with_an_outdated_disk(sim: Sim, seconds: int) -> Sim:
    survivor, *others = sim.live()
    held(sim).stop(survivor)
    sim.run(seconds)
    lose(sim, *others)
    sim.reboot(survivor)
    replace_the_lost(sim, within=5)
    return sim


def the_archive(begin: Begin) -> Sim:
    return without_disks(archived(begin, 0, 1))


def the_archive_on_an_empty_start(begin: Begin) -> Sim:
    return without_disks(new_generation(begin, 0, 1, 1))


def the_archive_on_the_source(begin: Begin) -> Sim:
    return without_disks(new_generation(begin, 0, 2, 1))


def the_archive_beside_a_disk(begin: Begin) -> Sim:
    return with_an_outdated_disk(archived(begin, 0), 20)


def an_archive_with_a_gap(begin: Begin) -> Sim:
    sim = archived(begin, 0, 1)
    set_faults(sim, down={"s3"})
    sim.run(20)
    sim.purge_log(*sim.live())
    set_faults(sim, down=set())
    sim.run_until(lambda: len(series_of(sim)) == 2, within=30)
    return without_disks(sim)


def a_snapshot(begin: Begin) -> Sim:
    return without_disks(backed_up(begin, 0, 1))


def a_snapshot_beside_a_disk(begin: Begin) -> Sim:
    return with_an_outdated_disk(backed_up(begin, 0, tune=keep_little), 150)


def the_source_of_the_lost_generation(begin: Begin) -> Sim:
    sim = backed_up(begin, 0, 1)
    all_are_lost(sim)
    sim.run_until(lambda: 2 in sim.records, within=300)
    return without_disks(sim)


def a_running_member(begin: Begin) -> Sim:
    sim = held(archived(begin, 0))
    lose(sim, *sorted(set(sim.live()) - {sim.leader_agent().name}))
    replace_the_lost(sim, within=5)
    return sim


def a_stopped_member(begin: Begin) -> Sim:
    sim = held(backed_up(begin, 0))
    a_stopped_survivor(sim)
    return sim


def a_kept_volume(_: Begin) -> Sim:
    sim = backed_up(KeptSim, 0)
    sim.run(10)
    all_are_lost(sim)
    return sim


def nothing(begin: Begin) -> Sim:
    sim = begin(0, 3)
    sim.run_until(lambda: 1 in sim.records, within=60)
    return without_disks(sim)


SCENES = {
    the_archive: "the agents replay the log archive to",
    the_archive_on_an_empty_start: "the agents replay the log archive to",
    the_archive_on_the_source: "the agents replay the log archive to",
    the_archive_beside_a_disk: "the agents replay the log archive to",
    an_archive_with_a_gap: "up to its first gap",
    a_snapshot: "from snapshots/000001/",
    a_snapshot_beside_a_disk: "which has all that",
    the_source_of_the_lost_generation: "from snapshots/000001/",
    a_running_member: "nothing is lost that reached its log",
    a_stopped_member: "nothing is lost that reached its log",
    a_kept_volume: "nothing is lost that reached its log",
    nothing: "empty",
}


@pytest.mark.parametrize("scene", SCENES)
def test_the_next_record_keeps_what_was_forecast(begin: Begin, scene: Callable[[Begin], Sim]) -> None:
    sim = scene(begin)
    lost, clients = max(sim.records), Shell(sim).tools
    sim.run_until(lambda: isinstance(agents_choice(read_recovery_report(clients)), Choice), within=300)
    report = read_recovery_report(clients)
    assert SCENES[scene] in describe_outlook(report)[0]

    sim.release()
    sim.run_until(lambda: lost + 1 in sim.records, within=300)
    seed = sim.newest().seed
    used = seed and manifest_of(sim.objects[seed.manifest][0])
    match agents_choice(report):
        case Choice(Reach(base, at_most, expected=None)):
            assert base.name.revision <= seed.revision < at_most.revision
        case Choice(Reach(expected=last)):
            assert (used.replayed.chunk, used.end) == (last.number, last.end)
            assert seed.revision >= last.revision
        case Choice(None, Rescue(survivor)):
            assert (used.rescued.instance, used.end) == (survivor.instance, survivor.position.end)
            assert seed.revision >= (survivor.revision or 0)
        case Choice(None, Restore(snapshot)):
            assert (used, seed.revision) == (snapshot, snapshot.name.revision)
        case choice:
            assert (choice, seed) == (Choice(None, BeginEmpty()), None)
