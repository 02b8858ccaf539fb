"""The faults that `status` need not know yet. They are the allowances of `claims`, each with the time that it lasts."""

from collections.abc import Callable, Hashable, Iterator
from dataclasses import dataclass, field, replace
from datetime import datetime
from functools import partial
from math import inf
from operator import setitem

from agent.model.bucket.log_archive import ShippingState
from agent.summary.values import Summary
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_bucket import manifest_of
from tests.simulation.simulator.fakes.fake_tls import YEAR
from tests.simulation.simulator.logs import Lineage, voters_in
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.sim import Sim

A_ROUND = 6
"""Seconds: twice the pause of an idle agent."""

A_STALL = 15 + 4 * A_ROUND
"""Seconds: an entry is due after 5 s, and a member that lacks it is stalled after 10 more. Each step takes a round."""

A_RECORD, A_LISTING = 2, 16
"""Seconds until a look reads the newest generation again, and the snapshots."""


@dataclass(frozen=True)
class Unseen:
    kind: str
    what: Hashable  # tells it from other faults of its kind
    within: float  # seconds after the first look that it excuses; inf: no read shows it in this state
    undo: Callable[[], None] | None = field(default=None, compare=False)  # None: it excuses the whole claim


def in_service(agent: Agent, summary: Summary, shown: Lineage | None) -> Iterator[Unseen]:
    """Yield what may keep clients from being served."""
    sim = agent.sim
    yield from _new_generation(agent, summary)
    listed = {each.member for each in summary.members if each.votes}
    if (
        shown is not None
        and listed != set(map(str, voters_in(shown.committed)))
        and summary.members_confirmed_at != summary.at
    ):
        yield Unseen("the member list is as old as it says", summary.members_confirmed_at, inf)
    for each in sim.machines.values():
        if each.running and each.hangs:
            yield _hung_disk(agent, each)
        if (files := sim.tls.files_of(each)) is not None and each.running and files.client_until <= sim.now:
            probes = _has_rounds(sim, each) and each.reaches(agent.machine) and files.client_until <= _clock(sim, each)
            renew = partial(_renew, sim, each)
            yield Unseen("no round has met an expired certificate", (each.id, files), A_ROUND if probes else inf, renew)


def _new_generation(agent: Agent, summary: Summary) -> Iterator[Unseen]:
    newest = max(agent.sim.records, default=0)
    if (summary.generation or 0) < newest:
        yield Unseen("the newest generation has not been read", newest, A_RECORD if _reads(agent, "s3") else inf)


def _hung_disk(agent: Agent, machine: Machine) -> Unseen:
    def mend() -> None:
        machine.hangs = machine.stuck = False

    applied, lineage = machine.data.applied, machine.data.lineage
    if machine.stuck and (applied is not lineage.committed or agent.sim.leader(lineage) is None):
        within = A_STALL if _has_rounds(agent.sim, agent.machine) else inf
        return Unseen("a member has only just stalled", (machine.id, applied, lineage.term), within, mend)
    return Unseen("a disk hangs, and its member has missed no write", machine.id, inf, mend)


def _renew(sim: Sim, machine: Machine) -> None:
    sim.tls.for_one = {**sim.tls.for_one, machine.id: replace(sim.tls.files_of(machine), client_until=sim.now + YEAR)}


def in_backups(agent: Agent, summary: Summary) -> Iterator[Unseen]:
    """Yield what may keep a recovery from restoring writes."""
    sim = agent.sim
    yield from _new_generation(agent, summary)
    yield from _in_snapshots(agent, summary)
    for generation, stored in sim.archive.chunks.items():
        for number, each in stored.items():
            if each.harm is not None:
                yield Unseen("a chunk is damaged", (generation, number), inf, partial(setattr, each, "harm", None))
    checks = any(_checks_chunks(each) for each in sim.agents.values()) and summary.no_quorum_since is None
    within = 2 * (20 * sim.archive_interval + A_ROUND) if checks else inf
    for (generation, number), each in sim.archive.deleted.items():
        put_back = partial(sim.archive.of(generation).setdefault, number, replace(each, harm=None))
        yield Unseen("no check has missed a deleted chunk", (generation, number), within, put_back)
    stored, known = sim.archive.of(summary.generation or 0), summary.backups.log_archive
    if stored and known is not None and (series := stored[max(stored)].chunk.header.series).first_chunk > known.chunk:
        yield Unseen("the log archive has begun anew since the last rounds", series, A_ROUND)


def _in_snapshots(agent: Agent, summary: Summary) -> Iterator[Unseen]:
    sim, newest = agent.sim, summary.backups.snapshots.newest
    names = [each for each in sim.snapshot_names() if {each.data_key, each.manifest_key} <= sim.objects.keys()]
    unmarked = [each for each in names if each.bad_key not in sim.objects]
    if newest is not None and newest.name not in map(str, unmarked):
        yield Unseen(
            "the list of snapshots is as old as it says", newest.name, A_LISTING if _reads(agent, "s3") else inf
        )
    for name in sorted({*unmarked} - dict(sim.intact_snapshots()).keys()):
        text, at = sim.objects[name.manifest_key]
        repair = partial(setitem, sim.objects, name.data_key, (manifest_of(text).sha256, at))
        yield Unseen("a snapshot is damaged, and no restore test has read it", name, inf, repair)


def _checks_chunks(agent: Agent) -> bool:
    """Return whether it ships. Its checks thin out while clients write nothing."""
    ships = agent.shipper is not None and agent.shipper.state().state is ShippingState.SHIPPING
    return ships and not agent.sim.raft.idle and _reads(agent, "s3") and _has_rounds(agent.sim, agent.machine)


def _reads(agent: Agent, service: str) -> bool:
    faults = agent.faults
    fails = faults.down | faults.refuse | faults.garbled | faults.throttled
    return service not in fails and not faults.flaky and not (service == "s3" and faults.s3_fails)


def _has_rounds(sim: Sim, machine: Machine) -> bool:
    """Return whether an agent with a view runs there, without delays, and can ask etcd."""
    agent = sim.agents.get(machine.id)
    if agent is None or agent.status is None or agent.last is None:
        return False
    return _reads(agent, "etcd") and (sim.now - agent.round_began).total_seconds() <= A_ROUND


def _clock(sim: Sim, machine: Machine) -> datetime:
    return sim.now + machine.skew
