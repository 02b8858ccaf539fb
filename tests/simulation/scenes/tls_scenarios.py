"""Building blocks of the scenarios with certificates."""

from collections.abc import Callable

from agent.model.ids import InstanceId
from tests.simulation.simulator.sim import Sim


def all_trust(sim: Sim, *numbers: int) -> bool:
    return all(each.trusts == frozenset(numbers) for each in sim.machines.values() if each.running)


def reloads(sim: Sim) -> list[InstanceId]:
    """Return the instances whose etcd was restarted, in order."""
    return [InstanceId(line.split()[1]) for line in sim.story if " reload-authorities: ReloadEtcd" in line]


def most_away(sim: Sim, until: Callable[[], bool], within: float) -> int:
    """Run until the condition holds, and return the most members that were down at once."""
    seen = [0]

    def look() -> bool:
        seen.append(sum(not each.running for each in sim.machines.values()))
        return until()

    sim.run_until(look, within)
    return max(seen)
