"""Building blocks of the scenarios with the log archive."""

from agent.model.bucket.log_archive import Series
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import InstanceId
from tests.simulation.scenes.scenarios import Begin, lose, replace_the_lost, snapshots
from tests.simulation.simulator.fakes.fake_bucket import manifest_of
from tests.simulation.simulator.logs import Entry, acknowledged
from tests.simulation.simulator.sim import Sim


def archived(begin: Begin, seed: int, instances: int = 3, **choices: object) -> Sim:
    """Return a cluster whose log archive has writes that its snapshot lacks."""
    sim = begin(seed, instances, archive_interval=1, **choices)
    sim.keep_busy()
    sim.run_until(lambda: sim.whole() and bool(snapshots(sim)), within=240)
    before = len(sim.archive.of(1))
    sim.run_until(lambda: len(sim.archive.of(1)) >= before + 6, within=240)
    sim.run_until(lambda: len(sim.archive_promises.shippers()) == 1, within=20)
    return sim


def without_a_snapshot(sim: Sim, generation: int) -> Sim:
    """Let this generation form, and take writes for 20 s in which every snapshot fails."""
    sim.keep_busy()
    sim.run_until(lambda: sim.formed(generation), within=400)
    before = sim.writes()
    for _ in range(40):  # an initial member that starts late still needs its tasks
        for name, agent in sim.agents.items():
            agent.faults.tasks_fail = float(sim.machines[name].data is not None)
        sim.run(0.5)
    assert not snapshots(sim, generation)
    assert sim.writes() > before
    return sim


def new_generation(begin: Begin, seed: int, generation: int, instances: int = 3, **choices: object) -> Sim:
    """Return a cluster without a snapshot of its own: generation 1, or generation 2 after the loss of all disks."""
    if generation == 1:
        return without_a_snapshot(begin(seed, instances, archive_interval=1, **choices), 1)
    sim = archived(begin, seed, instances, **choices)
    all_are_lost(sim)
    return without_a_snapshot(sim, 2)


def the_shipper(sim: Sim) -> InstanceId:
    (name,) = sim.archive_promises.shippers()
    return InstanceId(name)


def series_of(sim: Sim) -> list[Series]:
    return [series for _, series in sim.archive_promises.series]


def last_shipped(sim: Sim) -> Entry:
    stored = sim.archive.of(1)
    return sim.archive.decode(stored[max(stored)].chunk.entries[-1])


def writes_in_the_archive(sim: Sim) -> set[Entry]:
    return acknowledged(last_shipped(sim))


def all_are_lost(sim: Sim) -> list[InstanceId]:
    """Terminate all instances at once, and return their replacements."""
    lose(sim, *sim.live())
    return replace_the_lost(sim, within=0)


def replays(sim: Sim) -> list[Manifest]:
    manifests = (manifest_of(sim.objects[name.manifest_key][0]) for name, _ in sim.sound_snapshots())
    return [each for each in manifests if each.replayed is not None]


def rot(sim: Sim, manifest: Manifest) -> None:
    sim.objects[manifest.name.data_key] = ("rotten", sim.objects[manifest.name.data_key][1])
