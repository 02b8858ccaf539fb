"""The part of a walk with etcd's authentication."""

from __future__ import annotations

from tests.simulation.walk import Walk

AUTH_FAULTS = {"spoil_passwords": 2, "lose_tokens_with_the_quorum": 3}


class AuthFaults(Walk):
    adds = AUTH_FAULTS

    def begin(self) -> None:
        super().begin()
        self.sim.auth.is_on = True
        self.met.add(f"agents log in by {'password' if self.sim.auth.by_password else 'certificate'}")

    def end(self) -> None:
        self.sim.auth.wrong_password.clear()
        super().end()

    def spoil_passwords(self) -> None:
        """Put a wrong password on one instance or on all. It shows at the next login, so one process restarts."""
        names = {each.id for each in self.random.choice(([self.any_machine()], self.machines()))}
        self.sim.auth.wrong_password |= names
        self.sim.tell(f"the password is wrong on {', '.join(sorted(names))}")
        self.for_a_while(lambda: self.sim.auth.wrong_password.difference_update(names))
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
