"""The faults and the operators' acts that keep the agents from booting a stopped or hung majority for a while."""

from enum import StrEnum
from typing import Any

from tests.simulation.simulator.boots import Fate
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.sim import Sim

RARELY = 0.001
"""The share of failed reads that must change next to nothing."""


class SecondFault(StrEnum):
    S3_IS_SILENT = "S3 is silent"
    S3_DENIES = "S3 denies"
    S3_DENIES_WRITES = "S3 denies writes"
    NO_CAPACITY = "EC2 refuses the boot"
    SERVER_ERRORS = "EC2 has server errors"
    S3_FAILS_WRITES = "S3 fails writes"

    @classmethod
    def of_writes(cls) -> list[SecondFault]:
        """Return those in which S3 can still be read."""
        return [cls.S3_DENIES_WRITES, cls.S3_FAILS_WRITES]

    @classmethod
    def of_reboots(cls) -> list[SecondFault]:
        """Return those that a hung instance outlasts. No agent repeats a reboot that may have been accepted."""
        return [each for each in cls if each is not cls.SERVER_ERRORS]

    @property
    def is_of_s3(self) -> bool:
        return self in _OF_S3

    def begin(self, sim: Sim, flaky: float = 0.0) -> None:
        """Begin the fault. `flaky` is the share of reads that fail beside it."""
        sim.tell(f"the second fault begins: {self}")
        if self.is_of_s3:
            give_all_agents(sim, flaky=flaky, **{_OF_S3[self]: {"s3"}})
        else:
            sim.boots.always(_FATES[self])
            give_all_agents(sim, flaky=flaky)

    def end(self, sim: Sim, flaky: float = 0.0) -> None:
        sim.tell(f"the second fault ends: {self}")
        sim.boots.always(Fate.CURES)
        give_all_agents(sim, flaky=flaky)


class Pause(StrEnum):
    HOLD = "a hold"
    SUSPENSION = "a suspension"

    def begin(self, sim: Sim) -> None:
        if self is Pause.HOLD:
            sim.hold()
        else:
            sim.health.is_suspended = True

    def end(self, sim: Sim) -> None:
        if self is Pause.HOLD:
            sim.release()
        else:
            sim.health.is_suspended = False


_FATES = {SecondFault.NO_CAPACITY: Fate.NO_CAPACITY, SecondFault.SERVER_ERRORS: Fate.SERVER_ERROR}
_OF_S3 = {
    SecondFault.S3_IS_SILENT: "down",
    SecondFault.S3_DENIES: "refuse",
    SecondFault.S3_DENIES_WRITES: "read_only",
    SecondFault.S3_FAILS_WRITES: "fails_writes",
}


def give_all_agents(sim: Sim, **faults: Any) -> None:
    sim.weather = lambda: Faults(**faults)
    for agent in sim.agents.values():
        agent.faults = sim.weather()
