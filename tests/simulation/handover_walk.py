"""A random walk during a handover. Two operators type commands at random.

With an even seed a quorum of the disks survives, and the handover must end with every write. With an odd one it may
not, and in the end all unmanaged members are lost: the fleet must recover once they are excluded.
Some fleets keep their volumes.

Run more seeds with `python -m tests.simulation --handover`.
"""

from __future__ import annotations

import random
from dataclasses import replace

from agent.model.handover import Phase
from tests.simulation import handovers
from tests.simulation.agents import Agent
from tests.simulation.fake_services import Faults
from tests.simulation.handovers import BACK, ENDS, FINISH, PROOF, check_outcome, ready_for
from tests.simulation.kept import KeptMixedSim
from tests.simulation.kept_walk import alerts_on_missing_volume, launch_for_missing_volumes
from tests.simulation.logs import Lineage
from tests.simulation.machines import Broken, Machine
from tests.simulation.operators import Operator
from tests.simulation.scenarios import becomes_whole, lose
from tests.simulation.seeds import STEPS, WITHIN, Ended, Trial, Trials
from tests.simulation.unmanaged import MixedSim, Naming
from tests.simulation.walk import FAULTS, Walk, draw

OF_THE_FLEET = (
    *("reboot", "reboot_all", "kill_etcd", "freeze_etcd", "kill_agent", "pause_agent", "crash", "stop", "isolate"),
    *("partition", "lose", "wipe", "set_clock", "bad_weather", "odd_listings", "forget", "hold"),
    *("slow_disks", "fail_disk", "go_idle"),
)
HANDOVER_FAULTS = {name: FAULTS[name] for name in OF_THE_FLEET} | {
    "kill_unmanaged": 5,
    "hang_any_disk": 6,
    "cut_the_sides_apart": 3,
    "kill_command": 2,
    "type_a_command": 14,
}
FATAL_FAULTS = {name: FAULTS[name] for name in ("disaster", "leave", "leave_all", "refresh")} | {"lose_unmanaged": 4}


class HandoverWalk(Walk):
    sim: MixedSim

    def __init__(self, sim: MixedSim, trial: Trial, direction: str) -> None:
        super().__init__(sim, trial.steps, trial.fatal)
        self.direction = direction
        self.operators = ready_for(sim, direction), Operator(sim, "second")
        self.operators[0].begin(direction)
        for each in self.operators:
            each.one_zone = True

    def machines(self) -> list[Machine]:
        return [each for each in super().machines() if each not in self.sim.unmanaged]

    def _with_data(self, lineage: Lineage) -> list[Machine]:
        return super()._with_data(lineage) + self.sim.unmanaged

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
        if machine not in self.sim.unmanaged:
            super()._start_agent(machine)
        elif machine.data is not None:
            self.sim.start_unmanaged(machine)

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

    def lose_all_unmanaged(self) -> bool:
        """Let the agents try to recover beside the unmanaged members, then without. Return whether they needed help."""
        sim = self.sim
        sim.run(PROOF)
        if Phase.SHARED not in sim.phases:
            return False  # there may be no snapshot
        lose(sim, *(each.id for each in sim.unmanaged))
        is_helped = _supplies_volumes(sim)
        if sim.phase is Phase.TAKEN_OVER:
            return becomes_whole(sim, WITHIN) or is_helped
        sim.run(PROOF / 2)  # an exclusion covers only the logs that were reported before it
        lineage = sim.lineage_of(sim.newest())
        if lineage is not None and sim.leader(lineage) is not None:
            return False
        self.met.add(f"a recovery in the phase {sim.phase}")
        sim.exclude_unmanaged()
        becomes_whole(sim, WITHIN)
        return True


def _supplies_volumes(sim: MixedSim) -> bool:
    """Launch an instance for each kept volume if an alert asks for that. Return whether one did."""
    if not isinstance(sim, KeptMixedSim):
        return False
    sim.run(WITHIN, until=lambda: sim.whole() or alerts_on_missing_volume(sim))
    is_asked = alerts_on_missing_volume(sim)
    if is_asked:
        launch_for_missing_volumes(sim)
    return is_asked


def handover_trial_of(seed: int, steps: int = STEPS) -> Trial:
    chance = random.Random(f"handover trial {seed}")
    faults = HANDOVER_FAULTS | FATAL_FAULTS if seed % 2 else HANDOVER_FAULTS
    drawn = tuple(replace(each, pause=each.pause % 40) for each in draw(chance, steps, faults))
    return Trial(seed, chance.choice((1, 3, 3, 3, 4, 5)), 1, frozenset(), seed % 2, True, drawn)


def play_handover(trial: Trial) -> Ended:
    """Run the trial to its end, or to the first failed check."""
    chance = random.Random(f"handover {trial.seed}")
    old, naming, strict = chance.choice((0, 0, 0, 1, 3, 3, 5)), chance.choice(list(Naming)), chance.random() < 0.7
    kind = KeptMixedSim if chance.random() < 0.3 else MixedSim
    sim = kind(trial.seed, trial.instances, old=old, naming=naming, strict=strict, interleave=0.1)
    walk, broke, helped = HandoverWalk(sim, trial, "adopt" if old else "release"), None, False
    try:
        walk.play()
        if trial.fatal:
            helped = walk.lose_all_unmanaged()
        else:
            walk.end_the_handover()
    except Broken as broken:
        broke = str(broken)
        sim.tell(f"BROKEN: {broke}")
    return Ended(trial, sim.story, sim.elapsed / 60, broke, walk.taken, len(sim.records), helped, frozenset(walk.met))


HANDOVERS = Trials(handover_trial_of, play_handover, " --handover")
