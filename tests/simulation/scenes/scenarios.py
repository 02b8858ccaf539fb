"""Building blocks of the scenario tests: seeds, starting states, faults and queries."""

import os
from collections.abc import Callable, Iterable
from copy import deepcopy
from dataclasses import replace
from datetime import timedelta

from agent.archive.replay import Replayer
from agent.model.aws.archived_objects import Archived
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.snapshot import SnapshotName
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.ids import InstanceId, MemberId
from agent.model.policy import Policy
from tests.kit.selection import only
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_archive import SimChunks, SimDatabase, StoredChunk, replayer
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.logs import Entry, acknowledged
from tests.simulation.simulator.operators.shell import Shell
from tests.simulation.simulator.sim import Sim

Begin = Callable[..., Sim]

RECOVERY = 240
"""Seconds for a recovery: the grace period, two reports, four short tasks and one join."""

AN_HOUR = 3600

TIMES = int(os.environ.get("SIMULATION_SEEDS_TIMES", "1"))
"""A multiplier for the number of seeds of each test."""


def every_seed(count: int, first: int = 0) -> range:
    return range(first, first + count * TIMES)


def seeds(count: int, first: int = 0, short: int = 1) -> list[object]:
    """Return seeds as test parameters. All but the first `short` of them run at night."""
    return only(every_seed(count, first), *every_seed(short, first))


def whole(begin: Begin, seed: int, instances: int = 3, **choices: object) -> Sim:
    """Return a cluster that has been serving for a while."""
    sim = begin(seed, instances, **choices)
    sim.run_until(sim.whole, within=120)
    sim.run(sim.random.uniform(20, 60))
    return sim


def settled(begin: Begin, seed: int, instances: int = 3) -> Sim:
    """Like `whole`, but after at least 30 s."""
    sim = begin(seed, instances)
    sim.run_until(sim.whole, within=120)
    sim.run(30 + sim.random.uniform(0, 30))
    return sim


def backed_up(begin: Begin, seed: int, instances: int = 3, **choices: object) -> Sim:
    sim = whole(begin, seed, instances, **choices)
    sim.run_until(lambda: bool(snapshots(sim)), within=60)
    return sim


def snapshots(sim: Sim, generation: int = 1) -> list[SnapshotName]:
    return [name for name, _ in sim.sound_snapshots() if name.generation == generation]


def archive(sim: Sim, *keys: str, restoring: bool = False) -> None:
    """Move these objects to an archive. With `restoring`, S3 is already restoring them."""
    sim.archived.update({key: Archived("acme", f"etcd/prod/{key}", "GLACIER", restoring) for key in keys})


def archive_chunks(chunks: Iterable[StoredChunk]) -> None:
    for each in chunks:
        each.is_archived = True


def restore_archived(sim: Sim) -> None:
    """Make every archived object readable, as an operator's commands do."""
    sim.archived.clear()
    for each in (each for stored in sim.archive.chunks.values() for each in stored.values()):
        each.is_archived = False


HOST_FAULTS = (
    b'{"level":"panic","msg":"failed to open database","error":"cannot allocate memory"}',
    b"SIGILL: illegal instruction",
    b'{"level":"fatal","msg":"failed to read WAL","error":"walpb: crc mismatch"}',
)
"""The output of an etcd on a copy of sound data: a known cause, an unknown one, and a disk that damages the copy."""


def keep_little(policy: Policy) -> Policy:
    """Take a snapshot each minute and keep two, so that chunks expire soon."""
    return replace(policy, snapshot_interval=timedelta(minutes=1), keep_newest=2, keep_hourly=0, keep_daily=0)


def a_replayer(sim: Sim) -> Replayer[SimDatabase]:
    """Return the real replayer on the bucket as it is now, without faults."""
    return replayer(sim, SimChunks(sim), Shell(sim).tools.bucket, sim.image)


def lose(sim: Sim, *names: InstanceId) -> None:
    for name in names:
        sim.terminate(name)


def replace_the_lost(sim: Sim, within: float = 60) -> list[InstanceId]:
    """Launch instances up to the desired capacity. Each boots at a random time."""
    return [sim.launch(after=sim.random.uniform(0, within)) for _ in range(sim.desired - len(sim.live()))]


def recovers(sim: Sim, generation: int = 2, within: float = RECOVERY) -> float:
    """Run until the generation has formed and is whole, and return the seconds taken."""
    took = sim.run_until(lambda: sim.formed(generation) and sim.whole(), within)
    assert max(sim.records) == generation
    return took


def source(sim: Sim) -> str:
    seed = sim.newest().seed
    return "" if seed is None else seed.source


def untouched(sim: Sim) -> list[object]:
    """Return the stops, quarantines and data of each instance. A temporary loss of quorum must not change them."""
    return [
        (each.id, each.stops, len(each.quarantine), each.data is not None)
        for _, each in sorted(sim.machines.items())
        if each.exists
    ]


# ---- crashes of an agent, and what dies with it


def the_agent_alone(sim: Sim, name: InstanceId) -> None:
    """Leave etcd running."""


def the_instance(sim: Sim, name: InstanceId) -> None:
    sim.reboot(name, after=sim.random.uniform(0, 20))


def the_instance_and_its_disk(sim: Sim, name: InstanceId) -> None:
    sim.reboot(name, wipe=True, after=sim.random.uniform(0, 20))


def the_instance_at_a_new_address(sim: Sim, name: InstanceId) -> None:
    sim.reboot(name, ip="10.0.9.9", after=sim.random.uniform(0, 20))


Death = Callable[[Sim, InstanceId], None]


DEATHS = (the_agent_alone, the_instance, the_instance_at_a_new_address, the_instance_and_its_disk)


def will_die(agent: Agent, moment: str, effect: int, death: Death) -> None:
    """Crash the agent `before` or `after` its nth effect, at the nth step of a `task`, or in its `archive` work."""
    field = {"task": "die_at_step", "archive": "die_in_archive"}.get(moment, f"crash_{moment}")
    setattr(agent.faults, field, effect)
    agent.at_crash = lambda: death(agent.sim, agent.name)


# ---- faults of all agents


def set_faults(sim: Sim, **faults: object) -> None:
    """Set these fields of `Faults` for every running agent."""
    for agent in sim.agents.values():
        agent.faults = replace(agent.faults, **deepcopy(faults))  # type: ignore[arg-type]


def impair(sim: Sim, *zones: str) -> None:
    """Impair the zones for every agent, including later ones. Without zones, end the impairment."""
    sim.weather = lambda: Faults(impaired=set(zones))
    for agent in sim.agents.values():
        agent.faults.impaired = set(zones)


# ---- queries


def is_gone(sim: Sim, name: InstanceId) -> bool:
    return sim.machines[name].state is InstanceState.TERMINATED


def the_leader(sim: Sim) -> InstanceId:
    return sim.leader_agent().name


def a_follower(sim: Sim) -> InstanceId:
    return next(each for each in sim.live() if each != the_leader(sim))


def fewest_voters(sim: Sim, until: Callable[[], bool], within: float) -> int:
    """Run until the condition holds, and return the lowest number of voters meanwhile."""
    seen = len(sim.voters())

    def look() -> bool:
        nonlocal seen
        seen = min(seen, len(sim.voters()))
        return until()

    sim.run_until(look, within)
    return seen


def alert_of(agent: Agent) -> Reason | None:
    action = agent.last and agent.last.decision.action
    return action.reason if isinstance(action, AlertOperator) else None


def members(sim: Sim) -> dict[str, MemberId]:
    return {each.name: each.id for each in sim.current().members.values()}


def decision_of(agent: Agent) -> Decision:
    assert agent.last is not None
    return agent.last.decision


def writes_on(sim: Sim, name: InstanceId) -> set[Entry]:
    """Return the acknowledged writes in this instance's log."""
    data = sim.machines[name].data
    assert data is not None
    return acknowledged(data.appended)


def calls_during(sim: Sim, seconds: float, *services: str) -> list[int]:
    """Run for `seconds`, and return the number of each agent's requests to these services."""
    for agent in sim.agents.values():
        agent.calls.clear()
    sim.run(seconds)
    return [sum(agent.calls[each] for each in services) for agent in sim.agents.values()]


def a_stopped_survivor(sim: Sim) -> str:
    """Leave one disk, whose log must be rescued from a copy."""
    survivor, *others = sim.live()
    sim.run(10)
    sim.stop(survivor)
    lose(sim, *others)
    sim.reboot(survivor)
    replace_the_lost(sim, within=5)
    return survivor


def in_generation_2(begin: Begin, seed: int = 0) -> Sim:
    sim = backed_up(begin, seed)
    lose(sim, *sim.live()[:2])
    replace_the_lost(sim)
    recovers(sim)
    sim.run_until(lambda: bool(snapshots(sim, 2)), 60)
    return sim


def the_instance_is_terminated(sim: Sim, name: InstanceId) -> None:
    sim.terminate(name)
    sim.launch(after=sim.random.uniform(0, 30))
