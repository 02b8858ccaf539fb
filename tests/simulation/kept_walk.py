"""A random walk with kept volumes. Any instance may be terminated at any time, and no acknowledged write may be lost.

Run more seeds with `python -m tests.simulation --kept`.
"""

from __future__ import annotations

import random

from agent.model.actions import AlertOperator
from agent.model.ids import InstanceId
from agent.model.reasons import Reason
from tests.simulation.agents import Agent
from tests.simulation.kept import VOLUME_WAIT, KeptSim
from tests.simulation.machines import Broken, Machine
from tests.simulation.seeds import STEPS, WITHIN, Ended, Trial, Trials, with_hangs
from tests.simulation.walk import FAULTS, Walk, draw

WITHOUT_DISK_LOSS = (
    *("reboot", "reboot_all", "kill_etcd", "freeze_etcd", "obstruct", "kill_agent", "pause_agent", "crash", "stop"),
    *("isolate", "partition", "lose", "set_clock", "bad_weather", "odd_listings", "scale", "refresh", "replace_roots"),
    *("leave", "leave_all", "interrupt", "launch", "take_an_old_address", "forget", "hold", "trouble_one_agent"),
    *("hang_disk", "slow_disks", "fail_disk", "crash_a_learner", "go_idle"),
)
KEPT_FAULTS = {name: FAULTS[name] for name in WITHOUT_DISK_LOSS} | {
    "lose_some": 6,
    "stick": 2,
    "close_a_zone": 2,
    "offer_a_copy": 2,
}


class KeptWalk(Walk):
    sim: KeptSim

    def may_lose(self, machine: Machine) -> bool:
        return True

    def _crash(self, agent: Agent, moment: str, count: int) -> None:
        """Crash the agent at one of its next effects, perhaps with a reboot or the end of its instance."""
        setattr(agent.faults, moment, count)
        then = self.random.choice((lambda name: None, self.sim.reboot, self._terminate_and_replace))
        agent.at_crash = lambda: then(agent.name)

    def _terminate_and_replace(self, name: InstanceId) -> None:
        self.sim.terminate(name)
        self.launch()

    def lose_some(self) -> None:
        there = self.machines()
        for machine in self.random.sample(there, self.random.choice((len(there), self.random.randint(1, len(there))))):
            self.sim.terminate(machine.id)
        self.sim.after(self.random.uniform(0, 60), self.fill)

    def stick(self) -> None:
        """Terminate an instance whose attachment outlives it."""
        machine = self.any_machine()
        if (volume := machine.volume) is not None:
            self.sim.stuck.add(volume)
            self.for_a_while(lambda: self.sim.stuck.discard(volume))
            self._terminate_and_replace(machine.id)

    def close_a_zone(self) -> None:
        """Terminate a zone's instances, and launch into the other zones for a while."""
        zone = self.any_machine().zone
        if zone in self.sim.zones and len(self.sim.zones) > 1:
            self.sim.zones.remove(zone)
            self.for_a_while(lambda: self.sim.zones.append(zone))
            for machine in self.machines():
                if machine.zone == zone:
                    self._terminate_and_replace(machine.id)

    def offer_a_copy(self) -> None:
        machine = self.any_machine()
        if machine.volume is not None:
            snapshot = self.sim.ebs_snapshot(machine.id)
            self.for_a_while(lambda: self.sim.tell(f"{self.sim.restore(snapshot)} is a copy of {machine.id}'s disk"))

    def end(self) -> None:
        self.sim.stuck.clear()
        self.sim.zones = ["z0", "z1", "z2"]
        for name in self.sim.handed_over:
            self.sim.terminate(name)
        super().end()


def kept_trial_of(seed: int, steps: int = STEPS) -> Trial:
    chance = random.Random(f"kept trial {seed}")
    instances, settles = chance.choice((1, 2, 3, 3, 3, 3, 4, 5)), chance.random() < 0.75
    return with_hangs(Trial(seed, instances, 1, frozenset(), 0.0, settles, draw(chance, steps, KEPT_FAULTS)))


def play_kept(trial: Trial) -> Ended:
    """Run the trial to its end, or to the first failed check."""
    sim = KeptSim(
        trial.seed,
        trial.instances,
        interleave=0.1,
        good_clocks=False,
        launches_first=trial.launches_first,
        tune=trial.tune,
    )
    walk, broke, by_an_operator = KeptWalk(sim, trial.steps), None, False
    try:
        if trial.settles:
            sim.run_until(sim.whole, within=120)
        walk.play()
        by_an_operator = _becomes_whole(sim)
        if lost := sim.acknowledged() - sim.kept():
            raise Broken(f"every volume survived, and {len(lost)} acknowledged writes did not")
    except Broken as broken:
        broke = str(broken)
        sim.tell(f"BROKEN: {broke}")
    return Ended(trial, sim.story, sim.elapsed / 60, broke, walk.taken, len(sim.records), by_an_operator)


def _becomes_whole(sim: KeptSim) -> bool:
    """Run until the cluster is whole. Return whether an operator had to launch instances for missing volumes."""
    sim.run(60, until=sim.whole)  # an alert from before the end of the faults may be outdated
    sim.run_until(lambda: sim.whole() or alerts_on_missing_volume(sim), within=VOLUME_WAIT + WITHIN)
    if sim.whole():
        return False
    launch_for_missing_volumes(sim)
    sim.run_until(sim.whole, within=WITHIN)
    return True


def launch_for_missing_volumes(sim: KeptSim) -> None:
    for volume, owner in sorted(sim.machine_of.items()):
        if not owner.exists and sim.entry(volume) is not None and not sim.is_retired(volume):
            sim.zones = [owner.zone]
            sim.launch()


def alerts_on_missing_volume(sim: KeptSim) -> bool:
    actions = [each.last.decision.action for each in sim.agents.values() if each.last is not None]
    return any(isinstance(each, AlertOperator) and each.reason is Reason.VOLUME_MISSING for each in actions)


KEPT = Trials(kept_trial_of, play_kept, " --kept")
