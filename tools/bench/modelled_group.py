"""The production example in the simulation, with a group and a load balancer that take as long as AWS is assumed to.

The agents are the real ones, and nothing here acts for them. The group behaves as AWS's guide says:

- It terminates a stopped or terminated instance as soon as it notices, and launches another at the same time.
- It replaces hung instances one at a time, and terminates each once its replacement is in service and checked.
- An instance that it has listed as unhealthy stays so, even if it wakes up.
- A terminating hook begins after the deregistration, and times out without heartbeats. Then the instance shuts down.
"""

import math
import re
from datetime import timedelta
from enum import StrEnum

from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED
from agent.model.ids import InstanceId
from tests.kit.aws_delays import Delay
from tests.kit.production_example import VARIABLES, module_variable
from tests.simulation.simulator.ageing import USUAL_LIFE, Life, age
from tests.simulation.simulator.boots import Fate
from tests.simulation.simulator.machines import Machine, TlsSetting
from tests.simulation.simulator.production import AUTOSCALING, DEFAULTS, SIZE, as_in_production
from tests.simulation.simulator.sim import Sim

STEP_S = 2

HOOK_TIMEOUT = timedelta(seconds=int(module_variable("leave_timeout_s")))
_GROUP = VARIABLES.with_name("group.tf").read_text()
HEALTH_CHECK_GRACE_S = int(re.findall(r"health_check_grace_period = .* : (\d+)", _GROUP)[0])


class Fault(StrEnum):
    TERMINATED = "terminated"
    STOPPED = "stopped"
    HUNG = "hung"


class ModelledSim(Sim):
    """A healthy cluster of three, months old, until `strike`. Times are seconds of `elapsed`.

    With `early`, the group acts on a hang as soon as it plausibly can. That gives the deadlines for saving a disk.
    """

    def __init__(
        self,
        seed: int,
        hung_grace: str,
        life: Life = USUAL_LIFE,
        *,
        reports_expire: bool = True,
        early: bool = False,
        has_status: bool = False,
    ) -> None:
        self._impaired_s = Delay.IMPAIRED.least if early else Delay.IMPAIRED.seconds
        self._first_check_s = Delay.FIRST_CHECK.least if early else Delay.FIRST_CHECK.seconds
        super().__init__(
            seed,
            SIZE,
            launches_first=True,
            has_status=has_status,
            replace_unhealthy=AUTOSCALING["replace_unhealthy"],
            archive_interval=DEFAULTS.archive_interval.total_seconds(),
            tls=TlsSetting(module_variable("tls")),
            tune=lambda policy: as_in_production(policy, hung_grace),
        )
        self.health.watch = lambda: None  # `_step` takes its place
        age(self, life, reports_expire=reports_expire)
        self.run_until(lambda: self.whole() and any(self.sound_snapshots()) and bool(self.archive.of(1)), within=600)
        self.run(Delay.REGISTRATION.seconds)
        self.quota = math.inf  # in running instances; it limits only the replacement of hung ones
        self.notice_s = Delay.NOTICE.seconds  # until the group notices a stopped or terminated instance
        self.victims: list[Machine] = []
        self.struck_at = self.elapsed
        self.in_service_at = dict.fromkeys(self.live(), 0.0)
        self._replacement_of: dict[InstanceId, InstanceId] = {}

    def strike(self, count: int, fault: Fault, boot: Fate = Fate.CURES) -> None:
        """Hit `count` instances. `boot` is what an agent's start or reboot of them leads to."""
        self.boots.always(boot)
        self.victims = [self.machines[name] for name in self.live()[:count]]
        for machine in self.victims:
            {Fault.TERMINATED: self.power_off, Fault.STOPPED: self.stop, Fault.HUNG: self.hang}[fault](machine.id)
        self.after(STEP_S, self._step)

    @property
    def minutes(self) -> float:
        """The time since the fault."""
        return (self.elapsed - self.struck_at) / 60

    def serving_voters(self) -> list[Machine]:
        """Return the running voters of a cluster that has a leader."""
        current = (lineage for lineage in self.lineages.values() if lineage.superseded_at is None)
        led = [lineage for lineage in current if self.leader(lineage) is not None]
        serving = ((lineage.members[id_], machine) for lineage in led for id_, machine in self.serving(lineage).items())
        return [machine for member, machine in serving if not member.is_learner]

    def gets_clients(self, machine: Machine) -> bool:
        """The group registers an instance as it enters service, and deregisters it as its termination begins."""
        registered_for = self.elapsed - self.in_service_at.get(machine.id, self.elapsed)
        return machine.lifecycle == "InService" and registered_for >= Delay.REGISTRATION.seconds

    # ---- EC2

    def let_go(self, machine: Machine) -> None:
        machine.may_go, machine.lifecycle = True, "Terminating:Proceed"
        self.power_off(machine.id)

    def power_off(self, name: InstanceId) -> None:
        machine = self.machines[name]
        if machine.state in SHUTTING_DOWN_OR_TERMINATED:
            return
        seconds = Delay.SHUTDOWN.seconds if machine.up else Delay.SHUTDOWN_WHEN_STOPPED.seconds
        if machine.hung_since is not None:
            seconds = Delay.POWER_OFF.seconds
        self.stop(name)
        self.shut_down(name)
        self.after(seconds, lambda: self.terminate(name))

    # ---- Auto Scaling

    def _step(self) -> None:
        for machine in list(self.machines.values()):
            if machine.lifecycle == "InService":
                self.in_service_at.setdefault(machine.id, self.elapsed)
            elif machine.lifecycle == "Terminating:Wait" and self.now - machine.beaten_at >= HOOK_TIMEOUT:
                self.let_go(machine)
        for machine in self.victims:
            if machine.lifecycle == "InService":
                self._replace_hung(machine) if machine.up else self._replace_dead(machine)
        self.after(STEP_S, self._step)

    def _replace_dead(self, machine: Machine) -> None:
        if self.elapsed - self.struck_at >= self.notice_s:
            machine.unhealthy = True
            self._take_out(machine)
            self._launch()

    def _replace_hung(self, machine: Machine) -> None:
        if machine.hung_since is not None and self.elapsed - self.struck_at >= self._impaired_s:
            machine.unhealthy = True
        if not machine.unhealthy:
            return
        has_room = sum(each.up for each in self.machines.values()) < self.quota
        if has_room and not self._replacement_of:
            self._replacement_of[machine.id] = self._launch()
        since = self.in_service_at.get(self._replacement_of.get(machine.id))
        if since is not None and self.elapsed - since >= max(HEALTH_CHECK_GRACE_S, self._first_check_s):
            del self._replacement_of[machine.id]
            self._take_out(machine)

    def _launch(self) -> InstanceId:
        name = self.launch(after=Delay.BOOT.seconds)
        self.machines[name].lifecycle = "Pending:Wait"
        return name

    def _take_out(self, machine: Machine) -> None:
        self.terminate_with_hook(machine.id, early=Delay.DEREGISTRATION.seconds)
        machine.beaten_at = self.now + timedelta(seconds=Delay.DEREGISTRATION.seconds)
