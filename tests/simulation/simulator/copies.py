"""Copies of the simulated world, in which a check may destroy things. The simulator itself stays as it was.

A `Sim` holds closures and generators, so it cannot be copied as a value.
"""

import gc
import os
import pickle
import signal
import traceback
import warnings
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from itertools import takewhile

from tests.simulation.simulator.machines import Broken
lazy from tests.simulation.simulator.sim import Sim


@contextmanager
def of_raft(sim: Sim) -> Iterator[None]:
    """Undo afterwards all that happens to instances, disks and logs. No agent may run meanwhile."""
    disks = [each.data for each in sim.machines.values() if each.data is not None]
    in_flight = [each for data in disks for each in takewhile(lambda e: not e.was_committed, data.own_entries())]
    things = (sim.raft, sim.tls, *sim.machines.values(), *disks, *sim.lineages.values(), *in_flight)
    saved, chance, told = [(each, vars(each).copy()) for each in things], sim.random.getstate(), len(sim.story)
    try:
        yield
    finally:
        for each, fields in saved:
            vars(each).update(fields)
        sim.random.setstate(chance)
        del sim.story[told:]


def of_everything[T](sim: Sim, happen: Callable[[], T]) -> tuple[T, list[str]]:
    """Return what `happen` returns in a forked process, and the timeline there. An exception becomes Broken."""
    reading, writing = os.pipe()
    child = _fork()
    if not child:
        try:
            with os.fdopen(writing, "wb") as pipe:
                os.close(reading)
                pickle.dump(_outcome(sim, happen), pipe)
        finally:
            os._exit(0)  # or it would run the rest of the tests, and write their reports
    os.close(writing)
    try:
        with os.fdopen(reading, "rb") as pipe:
            found, story, error = pickle.load(pipe)  # noqa: S301 - from its own child
    finally:
        os.kill(child, signal.SIGKILL)  # it may hang, if a timeout has ended the read
        os.waitpid(child, 0)
    if error:
        sim.story += story
        raise Broken(f"in a copy of the world: {error}")
    return found, story


def _fork() -> int:
    """Fork, and exempt all that the child inherits from its garbage collection.

    The child has none of the other threads. An earlier test's garbage, such as a zstd compressor, may wait for its own
    threads when it is freed, and that would crash the child.
    """
    was_collecting = gc.isenabled()
    gc.disable()  # a collection could otherwise start between the fork and the freeze
    try:
        with warnings.catch_warnings():
            # The warning is about pytest's threads, whose locks the child never takes.
            warnings.simplefilter("ignore", DeprecationWarning)
            child = os.fork()
        if not child:
            gc.freeze()
        return child
    finally:
        if was_collecting:
            gc.enable()


def _outcome[T](sim: Sim, happen: Callable[[], T]) -> tuple[T | None, list[str], str]:
    told, found, error = len(sim.story), None, ""
    try:
        found = happen()
    except Exception as raised:  # noqa: BLE001 - the parent raises it
        error = f"{raised}\n{traceback.format_exc()}"
    return found, [f"    copy {line}" for line in sim.story[told:]], error
