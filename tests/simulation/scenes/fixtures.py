"""The fixtures that create simulators. A failing test prints the end of its timeline."""

from collections.abc import Callable, Iterator

import pytest

from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.sim import Sim

LAST_LINES = 60


@pytest.fixture
def begin() -> Iterator[Callable[..., Sim]]:
    begun: list[Sim] = []

    def new(*args: object, **choices: object) -> Sim:
        sim = Sim(*args, **choices)  # type: ignore[arg-type]
        begun.append(sim)
        return sim

    yield new
    for sim in begun:
        print("\n".join(("the end of the timeline:", *sim.story[-LAST_LINES:])))  # noqa: T201 - shown where a test fails


Kept = Callable[..., KeptSim]


@pytest.fixture
def kept() -> Iterator[Kept]:
    """`kept(seed)` returns a cluster that has been serving for a while."""
    begun: list[KeptSim] = []

    def new(seed: int, instances: int = 3, *, keeps: bool = True) -> KeptSim:
        begun.append(sim := KeptSim(seed, instances, keeps=keeps))
        sim.run_until(sim.whole, within=120)
        sim.run(20)
        return sim

    yield new
    for sim in begun:
        print("\n".join(sim.story[-LAST_LINES:]))  # noqa: T201 - shown where a test fails
