"""The part of a walk with two minor versions of etcd: a rolling upgrade has begun, and goes on at random."""

from functools import partial

from tests.simulation.simulator.walks.walk import Walk

UPGRADABLE, UPGRADED = "3.5.37", "3.6.18"

VERSION_FAULTS = {"upgrade_one": 2, "upgrade_all": 1}


class VersionFaults(Walk):
    adds = VERSION_FAULTS

    def begin(self) -> None:
        """Install the next minor version everywhere. Each member runs it from its next start on."""
        super().begin()
        self.sim.image = UPGRADED
        for machine in self.sim.machines.values():
            machine.etcd = UPGRADED
        self.upgrade_one()

    def upgrade_one(self) -> None:
        if behind := [each for each in self.machines() if each.running and each.runs != each.etcd]:
            self.sim.kill_etcd(self.random.choice(behind).id)

    def upgrade_all(self) -> None:
        for machine in self.machines():
            self.for_a_while(partial(self.sim.kill_etcd, machine.id))
