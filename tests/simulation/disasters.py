"""What the stories of recovery begin with, and how they end."""

from __future__ import annotations

import os
import re
from collections.abc import Callable

import pytest

from agent.model.archived import Archived
from agent.model.ids import InstanceId
from agent.model.snapshot import SnapshotName
from tests.simulation.agents import Agent
from tests.simulation.machines import Broken, Machine
from tests.simulation.sim import Sim

Begin = Callable[..., Sim]

RECOVERY = 240
"""Seconds: the grace, two reports, four tasks of some seconds each, and a joiner."""

AN_HOUR = 3600

TIMES = int(os.environ.get("SIMULATION_SEEDS_TIMES", "1"))
"""How many times as many seeds as the suite has room for."""


def every_seed(count: int, first: int = 0) -> range:
    return range(first, first + count * TIMES)


def seeds(count: int, first: int = 0) -> list[object]:
    """As a test's parameters: `make test` runs the first half, and `make long` the second."""
    half = first + count * TIMES / 2
    return [pytest.param(each, marks=() if each < half else pytest.mark.long) for each in every_seed(count, first)]


def whole(begin: Begin, seed: int, instances: int = 3, **choices: object) -> Sim:
    """A cluster that has been serving for a while."""
    sim = begin(seed, instances, **choices)
    sim.run_until(sim.whole, within=120)
    sim.run(sim.random.uniform(20, 60))
    return sim


def backed_up(begin: Begin, seed: int, instances: int = 3, **choices: object) -> Sim:
    sim = whole(begin, seed, instances, **choices)
    sim.run_until(lambda: bool(snapshots(sim)), within=60)
    return sim


def snapshots(sim: Sim, generation: int = 1) -> list[SnapshotName]:
    return [name for name, _ in sim.sound_snapshots() if name.generation == generation]


def archive(sim: Sim, *keys: str, restoring: bool = False) -> None:
    """S3 moves these objects to an archive; or it is already restoring them."""
    sim.archived.update({key: Archived("acme", f"etcd/prod/{key}", "GLACIER", restoring) for key in keys})


def lose(sim: Sim, *names: InstanceId) -> None:
    for name in names:
        sim.terminate(name)


def replace_the_lost(sim: Sim, within: float = 60) -> list[InstanceId]:
    """Their group launches new ones; each boots in its own time."""
    return [sim.launch(after=sim.random.uniform(0, within)) for _ in range(sim.desired - len(sim.live()))]


def recovers(sim: Sim, generation: int = 2, within: float = RECOVERY) -> float:
    """The generation forms, and everybody is well."""
    took = sim.run_until(lambda: sim.formed(generation) and sim.whole(), within)
    assert max(sim.records) == generation
    return took


def source(sim: Sim) -> str:
    seed = sim.newest().seed
    return "" if seed is None else seed.source


def machine(sim: Sim, name: InstanceId) -> Machine:
    return sim.machines[name]


def untouched(sim: Sim) -> list[object]:
    """Which etcd runs on which data since when: what a lost quorum that may come back must not change."""
    return [
        (each.id, each.stops, len(each.quarantine), each.data is not None)
        for _, each in sorted(sim.machines.items())
        if each.exists
    ]


WANTS_AN_OPERATOR = (re.compile(r"`--exclude (\w+)` excludes it"), re.compile(r"(i-\d+): may still be elected"))
"""A ghost that nobody can name, and a list that is long out of date: what is lost in truth, and cannot be proven.

Or members that have all moved, of whom nobody knows where another is.
"""

UNNAMED = "it exited before it reported its member ID"
"""Data that was damaged at its very first start: an agent cannot tell which entry it may give up for it."""


def becomes_whole(sim: Sim, within: float) -> bool:
    """By itself; or an operator had to help with what the agents rightly said they were waiting for. Whether he had.

    First he restarts those who may yet be elected: a log may know another list than what runs. Agents wait for damaged
    disks of a lost quorum, too, which somebody may repair: here nobody does, so these are written off before whoever
    waits for them, whose log may be all that is left.
    """
    if _comes_back(sim, within):
        return False
    unnamed = [agent.name for agent in sim.agents.values() if _said(agent).endswith(UNNAMED)]
    for each in unnamed:
        sim.reboot(each, wipe=True)  # its data is moved away, as the agent's hint says
    if unnamed and _comes_back(sim, within):
        return True
    waiting = sorted({found for agent in sim.agents.values() for found in _waits_for(agent)})
    if not waiting:
        raise Broken(f"it took longer than {within} s, and nobody waits for an operator")
    for name in waiting:
        sim.promises.waits_rightly(name)
    for name in waiting:
        if InstanceId(name) in sim.machines:
            sim.reboot(InstanceId(name))
    if _comes_back(sim, within):
        return True
    disks = sim.promises.disks(sim.newest())
    unfit = [each.id for each in disks if each.data is not None and each.data.unfit]
    for name in unfit:
        sim.exclude(name)
    if sim.promises.could_elect(sim.newest(), where_they_are=True):
        raise Broken(f"it took longer than {within} s, and whoever is back could elect a leader")
    if unfit and _comes_back(sim, within):
        return True
    for name in waiting[:-1]:
        sim.exclude(InstanceId(name))
        if _comes_back(sim, within):
            return True
    sim.exclude(InstanceId(waiting[-1]))
    sim.run_until(sim.whole, within)
    return True


def _comes_back(sim: Sim, within: float) -> bool:
    sim.run(within, until=sim.whole)
    return sim.whole()


def _said(agent: Agent) -> str:
    return "" if agent.last is None else agent.last.decision.because


def _waits_for(agent: Agent) -> list[str]:
    return [name for pattern in WANTS_AN_OPERATOR for name in pattern.findall(_said(agent))]
