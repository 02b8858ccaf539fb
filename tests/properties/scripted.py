"""The steps of a history that a test writes by hand."""

import random

from agent.model.bucket.generation import InitialSlot
from tests.properties.histories import History, Machine
from tests.properties.raft import Kind


class Even(random.Random):
    """A source without randomness: every message arrives, and the middle choice is taken."""

    def random(self) -> float:
        return 0.5


def unstarted_fleet(count: int, kind: type[History] = History) -> History:
    history = kind(Even())
    history.initial_members = tuple(history.launch() for _ in range(count))
    for number, machine in enumerate(history.initial_members, 1):
        history.homes[number], machine.slot = machine, InitialSlot.OPEN
    return history


def fleet_of(count: int, kind: type[History] = History) -> tuple[History, list[Machine]]:
    """Return a cluster of started initial members. The first one leads."""
    history = unstarted_fleet(count, kind)
    for machine in history.initial_members:
        history.start_initial_member(machine)
    history.elect(history.initial_members[0])
    history.sync(history.initial_members[0])
    return history, list(history.initial_members)


def join(history: History, leader: Machine) -> Machine:
    """Return a new instance that runs as a learner, is in sync, and has published its name."""
    newcomer = history.launch()
    history.add(leader)
    history.sync(leader)
    history.start_joined(leader, newcomer)
    history.sync(leader)
    assert newcomer.member is not None
    history.say(leader, Kind.PUBLISH, newcomer.member.id)
    history.sync(leader)
    return newcomer


def change(history: History, leader: Machine, kind: Kind, machine: Machine) -> None:
    assert machine.member is not None
    assert history.say(leader, kind, machine.member.id)
    history.sync(leader)


def cut_off(machine: Machine) -> None:
    machine.asleep, machine.side = True, 9
