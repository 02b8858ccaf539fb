"""The part of a walk with etcd's authentication."""

from functools import partial

from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.walks.walk import Walk

AUTH_FAULTS = {"spoil_passwords": 2, "lose_tokens_with_the_quorum": 3}


class AuthFaults(Walk):
    adds = AUTH_FAULTS

    def begin(self) -> None:
        super().begin()
        self.sim.auth.is_on = True
        self.met.add(f"agents log in by {'password' if self.sim.auth.by_password else 'certificate'}")

    def mend(self, machine: Machine) -> None:
        super().mend(machine)
        self._correct_password(machine)

    def _correct_password(self, machine: Machine) -> None:
        if machine.wrong_password:
            machine.wrong_password = False
            self.sim.tell(f"the password on {machine.id} is corrected")

    def spoil_passwords(self) -> None:
        """Put a wrong password on one instance or on all. It shows at the next login, so one process restarts."""
        for machine in self.random.choice(([self.any_machine()], self.machines())) if self.sim.auth.by_password else ():
            machine.wrong_password = True
            self.sim.tell(f"the password on {machine.id} is wrong")
            self.for_a_while(partial(self._correct_password, machine))
        self.random.choice((self.kill_agent, self.kill_etcd))()

    def lose_tokens_with_the_quorum(self) -> None:
        """Restart all agents while instances are lost or cut off. Without a leader none can log in by password."""
        self.random.choice((self.partition, self.lose_two))()
        for machine in self.machines():
            if machine.id in self.sim.agents:
                self.sim.kill_agent(machine.id)

    def lose_two(self) -> None:
        for _ in range(2):
            if self.machines():
                self.lose()
