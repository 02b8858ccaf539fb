"""Building blocks of the scenarios with DNS."""

from datetime import timedelta

from agent.model.aws.dns import DnsNames
from tests.simulation.simulator.sim import Sim

NAMES = DnsNames("etcd.internal.", timedelta(seconds=30))


def published(sim: Sim) -> set[str]:
    found = sim.zone.get(NAMES.watched[0])
    return set() if found is None else set(found.values)


def serving(sim: Sim) -> set[str]:
    return {sim.machines[name].ip for name in sim.live()}
