"""The parts of a walk that concern TLS."""

from itertools import pairwise

from agent.model.host.certificates import Authorities
from agent.model.host.tls import Port
from agent.model.settings.combinations import Feature, clash, of_tls
from tests.simulation.simulator.machines import Machine, TlsSetting
from tests.simulation.simulator.walks.walk import Walk

FILES_FAULTS = {"expire_certificates": 2, "add_an_authority": 1}
AUTHORITY_FAULTS = {"rotate": 2, "lose_parameter_store": 1}
CHANGE_FAULTS = {"hurry_the_change": 1}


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


class AuthorityFaults(Walk):
    """The cluster's own authority."""

    adds = AUTHORITY_FAULTS

    def rotate(self) -> None:
        """Take the steps of a rotation, each once every instance has followed the one before."""
        now, there = self.sim.authorities, [each for each in self.sim.machines.values() if each.exists]
        if now is None or any(clash({Feature.ROTATION_STEP}, of_tls(each.tls.mode, each.tls.also)) for each in there):
            return
        if self.sim.tls.template != TlsSetting("ca"):
            return
        if all(each.issued and each.issued.authorities == now and each.trusts == {*now.trusted} for each in there):
            newest = max(now.trusted)
            self.sim.authorities = (
                Authorities((newest, newest + 1), newest)
                if len(now.trusted) == 1
                else Authorities(now.trusted if now.issuer < newest else (newest,), newest)
            )
            self.met.add("the authority is rotated" if len(now.trusted) > 1 else "a rotation begins")
            self.sim.tell(f"the authorities are now {self.sim.authorities}")
        if len(self.sim.authorities.trusted) > 1:
            self.sim.after(30, self.rotate)

    def lose_parameter_store(self) -> None:
        self._bad_weather("down", "ssm")


class ChangeFaults(Walk):
    """A change of the TLS mode. The operator gives a step to one instance after another, and skips none."""

    adds = CHANGE_FAULTS

    def begin(self) -> None:
        super().begin()
        if self.random.random() < 0.5:
            self._create_the_authority()
        self._change_on()

    def end(self) -> None:
        if self.sim.tls.template.uses("ca"):
            self._create_the_authority()
        super().end()

    def _create_the_authority(self) -> None:
        """`tls init --number 1`."""
        if any(each.uses("ca") for each in self.sim.tls.steps):
            self.sim.authorities = self.sim.authorities or Authorities((1,), 1)

    def _change_on(self) -> None:
        lineage = self.sim.lineage_of(self.sim.newest()) if self.sim.records else None
        if lineage is not None and self.sim.leader(lineage) and set(self.sim.serving(lineage)) == set(lineage.members):
            self.hurry_the_change()
        self.sim.after(self.random.uniform(20, 60), self._change_on)

    def hurry_the_change(self) -> None:
        """Give the step to the next instance, whatever the cluster's health. If all have it, take the next step."""
        tls = self.sim.tls
        if all(each.tls == tls.template for each in self.sim.machines.values() if each.exists):
            tls.template = dict(pairwise(self.sim.tls.steps)).get(tls.template, tls.template)
        if behind := [each for each in self.machines() if each.tls != tls.template]:
            machine = self.random.choice(behind)
            self.met.add(f"TLS changes from {machine.tls} to {tls.template}")
            self.sim.tell(f"{machine.id} is to change from TLS {machine.tls} to {tls.template}")
            self._change(machine)

    def _change(self, machine: Machine) -> None:
        if self.random.random() < 0.7:
            self._replace(machine, promptly=True)
        elif self.sim.authorities or not self.sim.tls.template.uses("ca"):
            machine.tls = self.sim.tls.template
            self.sim.reboot(machine.id, after=self.random.uniform(0, 10))
