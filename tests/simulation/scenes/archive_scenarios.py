"""Building blocks of the scenarios with the log archive."""

from __future__ import annotations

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
