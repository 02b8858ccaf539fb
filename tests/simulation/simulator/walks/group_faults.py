"""The parts of a walk that concern the group's lifecycle hooks and its maintenance policy."""

from functools import partial

from agent.model.ids import InstanceId
from agent.model.memory.cluster import LONG_SILENT
from tests.simulation.simulator.health import BOOT_SECONDS, IMPAIRED_AFTER
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.walks.walk import Walk

HOOK_FAULTS = {"leave": 3, "leave_all": 1, "replace_roots": 1, "refresh": 1}
HUNG_FAULTS = {"hang": 3, "hang_disk": 1, "fail_disk": 1}


class HookFaults(Walk):
    """Both hooks wait for the agent. An instance may still end without one, as when its host fails."""

    adds = HOOK_FAULTS

    def _launch(self, **choices: object) -> InstanceId:
        name = super()._launch(**choices)
        self.sim.health.await_launch(self.sim.machines[name])
        return name

    def _terminate_slowly(self, name: InstanceId) -> None:
        if self.random.random() < 0.5:
            self.sim.health.terminate(self.sim.machines[name])
        else:
            super()._terminate_slowly(name)


class WithoutHooks(Walk):
    """No termination waits for the agent, so each may lose a disk that is needed."""

    leaves_out = ("leave", "leave_all", "replace_roots")

    def leave(self) -> None:
        self.lose()


class HungFaults(Walk):
    """A group that launches a replacement before it terminates an unhealthy instance."""

    adds = HUNG_FAULTS


class ReplacementFaults(Walk):
    """The group replaces members that are silent, some of which return. Each walk has at least two such faults."""

    adds = {"hang": 2, "stop_in_the_group": 1, "look_hung": 2, "stop_the_archive_and_look_hung": 1}  # noqa: RUF012
    adds_each = ("silence_one",)

    def _in_service(self) -> list[Machine]:
        return [each for each in self.counted() if each.up and each.lifecycle == "InService"]

    def silence_one(self) -> None:
        """Stop or hang one instance, and perhaps trouble another just as its hook may be completed."""
        there = self._in_service()
        if not there or not self.may_terminate(machine := self.random.choice(there)):
            return
        if self.random.random() < 0.7:
            self._stop_and_replace(machine)
            due = BOOT_SECONDS
        else:
            self.sim.hang(machine.id)
            due = IMPAIRED_AFTER.total_seconds() + BOOT_SECONDS + LONG_SILENT.total_seconds()
            self.sim.after(due + self.random.uniform(-30, 100), partial(self.sim.wake, machine.id))
        trouble = self.random.choice((self.isolate, self.hang_disk, self.leave, self.freeze_etcd, self.go_idle))
        self.sim.after(due + self.random.uniform(-20, 30), lambda: trouble() if self.machines() else None)
        self._last_for(due + 100)

    def stop_in_the_group(self) -> None:
        for machine in self._in_service()[:1]:
            if self.may_terminate(machine):
                self._stop_and_replace(machine)

    def _stop_and_replace(self, machine: Machine) -> None:
        """An operator may start it again while its terminating hook waits."""
        self.sim.stop(machine.id)
        self.sim.health.replace_now(machine)
        self.sim.after(BOOT_SECONDS + self.random.uniform(-20, 200), partial(self._boot, machine.id))

    def look_hung(self) -> None:
        """Cut one or two instances off, which the group lists as unhealthy. Two of three serve on."""
        there = self._in_service()
        cut = self.random.sample(there, min(len(there), self.random.choice((1, 2, 2))))
        if not cut or (len(cut) == 1 and not self.may_terminate(cut[0])):
            return
        self.met.add("members that are cut off are listed as unhealthy")
        self.sim.isolate(*(each.id for each in cut))
        seconds = self.random.uniform(100, 400)
        for machine in cut:
            machine.unhealthy = True
            self.sim.after(seconds, partial(self.sim.heal, machine.id))
        self.sim.health.watch()
        self._last_for(seconds)

    def stop_the_archive_and_look_hung(self) -> None:
        """The archive stays denied until the walk ends."""
        self.sim.archive.is_read_only = True
        self.sim.tell("writes to the log archive are denied")
        self.look_hung()
