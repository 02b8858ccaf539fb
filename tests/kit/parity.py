"""The simulation for parity tests: no agent runs a round, and the tests call the clients directly."""

from collections.abc import Callable
from datetime import timedelta

from agent.model.decision.tasks import TaskRunning
from tests.simulation.simulator.promises.command_promises import CommandPromises
from tests.simulation.simulator.promises.promises import Promises
from tests.simulation.simulator.sim import Sim


class AnythingGoes(Promises):
    """No invariants: parity tests make calls that no agent may make."""

    def at_effect(self, *_: object) -> None: ...

    def at_creation(self, *_: object) -> None: ...

    def at_expiry(self, *_: object) -> None: ...

    def at_publishing(self, *_: object) -> None: ...

    def at_registering(self, *_: object) -> None: ...

    def at_deregistering(self, *_: object) -> None: ...

    def at_removal(self, *_: object, **__: object) -> None: ...

    def at_replacement(self, *_: object) -> None: ...

    def at_stop(self, *_: object) -> None: ...

    def may_be_set_aside(self, *_: object) -> None: ...


class AnyOrderGoes(CommandPromises):
    def at_order(self, *_: object) -> None: ...


def a_world_of(
    size: int, *, groups: int = 1, etcd: str = "3.5.30", target_groups: tuple[str, ...] = (), certified: bool = False
) -> Sim:
    sim = Sim(0, size, groups=groups, interleave=0.0, image=etcd, target_groups=target_groups, certified=certified)
    sim.promises, sim.command_promises = AnythingGoes(sim), AnyOrderGoes(sim)
    return sim


def pass_time(sim: Sim, seconds: float) -> None:
    """Let the etcd processes and the tasks run."""
    for _ in range(int(seconds * 10)):
        sim.now += timedelta(seconds=0.1)
        for agent in sim.agents.values():
            if isinstance(agent.task_runner.work, TaskRunning) and agent.task_runner.due <= sim.now:
                agent.step()
        sim.check()


def until(sim: Sim, seconds: float, holds: Callable[[], bool], complaint: str) -> None:
    for _ in range(int(seconds * 10)):
        if holds():
            return
        pass_time(sim, 0.1)
    raise AssertionError(complaint)
