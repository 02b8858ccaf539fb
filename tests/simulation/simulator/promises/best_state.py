"""The best state that all disks and objects could have given a recovery. It shares no code with the agent's rules.

It goes by the true bytes: not by markers or reports, and not by what an instance could read or run at that time. A new
generation must have every acknowledged write of each intact source, and must say so if a damaged one had more.

These do not count:
- a disk that an operator has excluded, or the log archive if the deciding agent is set up without one;
- a removed member whose data no agent can use, as after a handover;
- what arrived in the bucket after the deciding round began;
- a series from before a rollback, because no agent can tell which part of it was undone.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from agent.model.bucket.generation import GenerationRecord
from tests.simulation.simulator.fakes.fake_bucket import manifest_of
from tests.simulation.simulator.logs import Entry, acknowledged
from tests.simulation.simulator.machines import START, Broken
lazy from tests.simulation.simulator.sim import Sim


@dataclass(frozen=True, slots=True)
class Source:
    name: str
    writes: set[Entry]
    is_intact: bool = True


def at_creation(sim: Sim, record: GenerationRecord, lost: GenerationRecord, source: Entry) -> None:
    kept = acknowledged(source)
    for each in (*_disks(sim, lost), *_snapshots(sim, record, lost), *_archive(sim, record, lost)):
        missing = len(each.writes - kept)
        if missing and each.is_intact:
            raise Broken(f"{missing} writes that {each.name} holds are not in {record.generation}")
        if missing and each.name not in str(record.cause.evidence.get("passed_over")):
            raise Broken(f"the record of {record.generation} does not say that {each.name} is damaged and had more")


def _disks(sim: Sim, lost: GenerationRecord) -> Iterator[Source]:
    for each in sim.promises.disks(lost):
        assert each.data is not None
        is_intact = not (each.data.damaged or each.cannot_be_rescued)
        if is_intact or each.data.member in each.data.lineage.members:
            yield Source(each.id, acknowledged(each.data.appended), is_intact)


def _snapshots(sim: Sim, record: GenerationRecord, lost: GenerationRecord) -> Iterator[Source]:
    """Yield the generation's own snapshots, and those of earlier ones as far as its source has their writes."""
    intact = dict(sim.intact_snapshots())
    inherited = acknowledged(lost.seed and sim.contents.get(lost.seed.sha256))
    for name in sim.snapshot_names():
        try:
            content = sim.contents[manifest_of(sim.objects[name.manifest_key][0]).sha256]
        except KeyError, ValueError:
            continue  # an upload is no backup, and without a manifest its content is not known
        if name.generation == lost.generation and not sim.archive_promises.is_too_late(name, record):
            yield Source(str(name), acknowledged(content), name in intact)
        elif 0 < name.generation < lost.generation:
            yield Source(str(name), acknowledged(content) & inherited, name in intact)


def _archive(sim: Sim, record: GenerationRecord, lost: GenerationRecord) -> Iterator[Source]:
    promises = sim.archive_promises
    if record.nonce not in promises.decided_blindly:
        began = promises.decided_at.get(record.nonce, START)
        yield Source("the log archive", promises.restorable(lost.generation, began))
        stored = [each.chunk for _, each in sorted(sim.archive.of(lost.generation).items()) if each.at < began]
        for newest in stored[-1:]:
            yield Source("the log archive", acknowledged(sim.archive.decode(newest.entries[-1])), is_intact=False)
