"""Hung instances of the production example wake up, in each phase of their replacement."""

from collections.abc import Callable, Iterator
from itertools import combinations, product

import pytest

from tests.simulation.simulator.boots import Fate
from tools.bench.modelled_group import AUTOSCALING, Fault, ModelledSim
from tools.bench.outages import LONGEST_S, served_from

NAMES = "ABC"
"""The hung instances, in the order in which the group replaces them."""

PHASES: dict[str, Callable[[ModelledSim, int], bool]] = {
    "unhealthy": lambda sim, turn: sim.victims[turn].unhealthy,
    "replaced": lambda sim, turn: len(sim.in_service_at) > len(NAMES) + turn,
    "deregistering": lambda sim, turn: sim.victims[turn].lifecycle == "Terminating",
    "in its hook": lambda sim, turn: sim.victims[turn].lifecycle == "Terminating:Wait",
    "shut down": lambda sim, turn: not sim.victims[turn].up,
}

ON_EACH_PUSH = {(3, "B", "in its hook", "AB"), (3, "A", "in its hook", "C")}
"""A quorum that has left the load balancer, and a lone survivor that is listed as unhealthy."""


def cases(hung: int) -> Iterator[object]:
    for (turn, name), phase in product(enumerate(NAMES[:hung]), PHASES):
        if phase == "unhealthy" and turn > 0:
            continue  # the group lists all of them at once
        running = NAMES[turn + 1 : hung] if phase == "shut down" else NAMES[:hung]
        for count in range(1, hung + 1):
            for woken in combinations(running, count):
                case = (hung, name, phase, "".join(woken))
                yield pytest.param(*case, marks=pytest.mark.tier("push" if case in ON_EACH_PUSH else "night"))


@pytest.mark.parametrize(("hung", "name", "phase", "woken"), [*cases(3), *cases(2)])
def test_clients_are_served_again_without_an_operator(hung: int, name: str, phase: str, woken: str) -> None:
    sim = ModelledSim(0, AUTOSCALING["hung_grace"])
    sim.strike(hung, Fault.HUNG, Fate.DENIED)  # a reboot would wake them all before most phases
    sim.run_until(lambda: PHASES[phase](sim, NAMES.index(name)), LONGEST_S)
    woken_at = sim.minutes
    for each in woken:
        sim.wake(sim.victims[NAMES.index(each)].id)

    minute = served_from(sim)

    assert minute < 35, "waking up has made the outage longer"
    a_majority_survives = hung - len(woken) <= 1
    if a_majority_survives:
        assert minute - woken_at < 15
        assert len(sim.records) == 1
        assert sim.acknowledged() <= sim.kept()
