"""The part of a walk with kept volumes. Any instance may be terminated at any time, and that alone loses no write."""

from agent.model.ids import InstanceId, VolumeId
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.walks.walk import Walk

VOLUME_FAULTS = {"lose_some": 6, "stick": 2, "close_a_zone": 2, "offer_a_copy": 2}
FATAL_FAULTS = {"delete_a_volume": 2}


class VolumeFaults(Walk):
    sim: KeptSim
    adds, adds_if_fatal = VOLUME_FAULTS, FATAL_FAULTS
    leaves_out = ("move_volume", "put_back_together", "put_back_alone", "copy_the_settings")

    def may_terminate(self, machine: Machine) -> bool:
        return True

    def _is_needed(self, machine: Machine) -> bool:
        return False

    def _lose_every_disk(self) -> None:
        """Terminate all instances, and sometimes delete their volumes."""
        if self.random.random() < 0.7:
            for machine in self.machines():
                self.sim.terminate(machine.id)
            return
        super()._lose_every_disk()
        for volume in [each for each, owner in sorted(self.sim.machine_of.items()) if not owner.exists]:
            self._delete(volume)

    def delete_a_volume(self) -> None:
        machine = self.any_machine()
        if machine.volume is not None and self.may_lose(machine):
            self._delete(machine.volume)
            self.launch()

    def _delete(self, volume: VolumeId) -> None:
        self.met.add("a kept volume is deleted")
        self.sim.destroy(volume)
        self.sim.tell(f"{volume} is deleted")

    def may_have_lost_writes(self) -> bool:
        return self.took_a_quorum

    def may_have_recovered(self) -> bool:
        return True

    def _crash(self, agent: Agent, moment: str, count: int) -> None:
        """Crash the agent at one of its next effects, perhaps with the end of its instance."""
        super()._crash(agent, moment, count)
        if self.random.random() < 1 / 3:
            agent.at_crash = lambda: self._terminate_and_replace(agent.name)

    def _terminate_and_replace(self, name: InstanceId) -> None:
        if self.may_terminate(self.sim.machines[name]):
            self.sim.terminate(name)
            self.launch()

    def lose_some(self) -> None:
        there = self.machines()
        for machine in self.random.sample(there, self.random.choice((len(there), self.random.randint(1, len(there))))):
            if self.may_terminate(machine):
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
        for name in sorted(self.sim.handed_over):
            self.sim.terminate(name)
        super().end()
        for name in sorted(self.sim.attaching):  # the next attempt was on the agenda
            self._start_agent(self.sim.machines[name])
