"""The parts of a walk that concern the group's lifecycle hooks and its maintenance policy."""

from __future__ import annotations

from agent.model.ids import InstanceId
from tests.simulation.walk import Walk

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
