"""The part of a walk with an open handover. Two operators type commands at random.

Unless the walk is fatal, a quorum of the disks survives, and the handover must end with every write.
"""

from agent.model.bucket.handover import Phase
from tests.simulation.scenes import handovers
from tests.simulation.scenes.handovers import BACK, ENDS, FINISH, check_outcome, ready_for
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.logs import Lineage
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.operators.operators import Operator
from tests.simulation.simulator.unmanaged import MixedSim
from tests.simulation.simulator.walks.walk import WITHIN, Walk

HANDOVER_FAULTS = {
    "kill_unmanaged": 5,
    "hang_any_disk": 6,
    "cut_the_sides_apart": 3,
    "kill_command": 2,
    "type_a_command": 14,
}
FATAL_FAULTS = {"lose_unmanaged": 4}


class HandoverFaults(Walk):
    sim: MixedSim
    adds, adds_if_fatal = HANDOVER_FAULTS, FATAL_FAULTS
    leaves_out = (
        *("move", "move_volume", "put_back_together", "put_back_alone", "scale", "replace_roots", "detach", "hang"),
        *("hang_disk", "trouble_one_agent", "lose_an_initial_member", "copy_the_settings"),
    )
    leaves_out_unless_fatal = ("disaster", "leave", "leave_all", "refresh")

    def begin(self) -> None:
        self.direction = "adopt" if self.sim.unmanaged else "release"
        self.operators = ready_for(self.sim, self.direction), Operator(self.sim, "second")
        self.operators[0].begin(self.direction)
        for each in self.operators:
            each.one_zone = True
        super().begin()

    def may_terminate(self, machine: Machine) -> bool:
        """A kept volume does not help: its member needs a quorum to move, and no recovery replaces that."""
        return self.may_lose(machine)

    def _with_data(self, lineage: Lineage) -> list[Machine]:
        """Leave out the members that have moved, and wait for a quorum."""
        may_vote = (
            each for each in super()._with_data(lineage) if not (each.volume and self.sim.promises.is_parked(each))
        )
        return [*may_vote, *self.sim.unmanaged]

    def some_agent(self) -> Agent | None:
        """Return an agent, or sometimes an operator: commands meet the same faults."""
        return self.random.choice(self.operators) if self.random.random() < 0.3 else super().some_agent()

    def crash(self) -> None:
        if (agent := super().some_agent()) is not None:
            self._crash(agent, self.random.choice(("crash_before", "crash_after")), self.random.randrange(4))

    def kill_unmanaged(self) -> None:
        handovers.an_unmanaged_member_is_killed(self.sim, self.operators[0], self.operators[0])

    def hang_any_disk(self) -> None:
        handovers.a_disk_hangs(self.sim, self.operators[0], self.operators[0])

    def lose_unmanaged(self) -> None:
        self.took_a_quorum = True
        self.sim.terminate(self.random.choice(self.sim.unmanaged).id)

    def cut_the_sides_apart(self) -> None:
        handovers.the_two_sides_are_cut_apart(self.sim, self.operators[0], self.operators[0])

    def kill_command(self) -> None:
        operator = self.random.choice(self.operators)
        handovers.the_command_is_killed(self.sim, operator, operator)

    def type_a_command(self) -> None:
        command = self.random.choice((self.direction, FINISH[self.direction], BACK[self.direction]))
        self.random.choice(self.operators).begin(command)

    def _start_agent(self, machine: Machine) -> None:
        super()._start_agent(machine)
        if machine in self.sim.unmanaged and machine.data is not None:
            self.sim.start_unmanaged(machine)

    def mend(self, machine: Machine) -> None:
        super().mend(machine)
        if machine in self.sim.unmanaged:
            self._start_agent(machine)

    def end(self) -> None:
        super().end()
        for each in self.operators:
            each.begin()
            each.faults = Faults()
            each.cloud.see_clearly()

    def end_the_handover(self) -> None:
        """Go on in the direction that the bucket says, or else finish."""
        self.sim.run(30)
        operator, phase = self.operators[0], self.sim.phase
        if phase in (None, Phase.SHARED):
            operator.finishes(self.direction, FINISH[self.direction], within=WITHIN)
        else:
            end = Phase.TAKEN_OVER if phase in (Phase.TAKING_OVER, Phase.TAKEN_OVER) else Phase.HANDED_OVER
            (command,) = [each for each in ENDS if ENDS[each] is end and each.startswith(self.direction)]
            operator.finishes(command, within=WITHIN)
        self.met.add(f"{self.direction} ends {self.sim.phase}")
        check_outcome(self.sim, WITHIN)
