"""The parts of a walk that concern TLS."""

from __future__ import annotations

from agent.model.tls import Port
from tests.simulation.walk import Walk

FILES_FAULTS = {"expire_certificates": 2, "add_an_authority": 1}


class FilesFaults(Walk):
    """The operator's own certificates."""

    adds = FILES_FAULTS

    def end(self) -> None:
        self.sim.tls.renew()
        super().end()

    def expire_certificates(self) -> None:
        """Let the certificates of one instance or of all expire, and renew them later."""
        names = self.random.choice(((), (self.any_machine().id,)))
        self.met.add("certificates expire")
        self.sim.tls.expire(*names, ports=self.random.sample(tuple(Port), self.random.randint(1, 2)))
        self.for_a_while(lambda: self.sim.tls.renew(*names))

    def add_an_authority(self) -> None:
        self.sim.tls.trust({*self.sim.tls.for_all.bundle, 1 + max(self.sim.tls.for_all.bundle)})
