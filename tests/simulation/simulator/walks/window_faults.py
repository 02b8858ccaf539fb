"""The part of a walk with a maintenance window, which opens or closes during the walk, while databases fragment.

It adds no steps, and has random numbers of its own. So a seed keeps the fleet and the faults that it has without it.
"""

import random
from datetime import timedelta
from functools import partial

from tests.simulation.simulator.promises.maintenance_window import LOW_DISK, NEAR_THE_QUOTA, TrueWindow
from tests.simulation.simulator.walks.walk import Walk

UNUSED = 500_000_000

SHAPES = ((1, timedelta(minutes=30)), (1, timedelta(hours=23)), (7, timedelta(minutes=30)), (7, timedelta(days=6)))
"""The days between two windows, and the length. The long ones mostly span midnight or the week's end."""


class WindowFaults(Walk):
    def begin(self) -> None:
        chance = random.Random(f"window {self.sim.seed}")
        days, length = chance.choice(SHAPES)
        edge = self.sim.now.replace(second=0, microsecond=0) + timedelta(minutes=chance.randint(1, 5))
        opens = edge if chance.random() < 0.5 else edge - length
        self.sim.set_window(TrueWindow(opens, opens + length, days))
        super().begin()

        for seconds in (0, chance.uniform(0, 120), chance.uniform(0, 600)):
            self.sim.after(seconds, partial(self._fragment, chance))

    def _fragment(self, chance: random.Random) -> None:
        """Fragment every database, and leave some members short of room."""
        for machine in self.machines():
            unused_bytes = NEAR_THE_QUOTA if chance.random() < 0.1 else UNUSED
            machine.unused_bytes = max(machine.unused_bytes, unused_bytes)
            if chance.random() < 0.1:
                machine.free_bytes = LOW_DISK
            self.sim.tell(f"{machine.id} has {machine.unused_bytes:,} bytes unused, and {machine.free_bytes:,} free")
