"""The simulator's forked copies of the world."""

import gc
import weakref

from tests.simulation.scenes.scenarios import Begin, whole
from tests.simulation.simulator import copies


class Cycle:
    """An object that only the garbage collector can free."""

    def __init__(self) -> None:
        self.itself = self


def test_a_copy_does_not_collect_what_it_has_inherited(begin: Begin) -> None:
    kept = [Cycle()]
    inherited = weakref.ref(kept[0])

    def survives_a_collection() -> bool:
        kept.clear()
        gc.collect()
        return inherited() is not None

    survived, _ = copies.of_everything(whole(begin, 0), survives_a_collection)
    assert survived
