"""The parts of a walk in which most instances are stopped or hang, and the agents start or reboot them.

`BootFaults` does that among all other faults, so an operator may have to save the disks. `outlasts_a_second_fault`
follows the walk's final checks. Its operator follows `status` only if a kept volume's zone is short of instances.
"""

import math
import random
from collections import Counter
from datetime import timedelta
from functools import partial

from agent.model.aws.fleet import InstanceState
from agent.model.decision.advice import Do
from agent.model.decision.reasons import Reason
from agent.summary.values import Health
from tests.simulation.scenes.scenarios import alert_of
from tests.simulation.simulator.boots import Fate
from tests.simulation.simulator.fakes.fake_bucket import ledger
from tests.simulation.simulator.fakes.fake_services import Faults
from tests.simulation.simulator.health import BOOT_SECONDS, IMPAIRED_AFTER
from tests.simulation.simulator.kept import KeptSim
from tests.simulation.simulator.machines import Broken, Machine
from tests.simulation.simulator.operators.follower import Follower
from tests.simulation.simulator.operators.repairs import Repairs
from tests.simulation.simulator.second_faults import RARELY, Pause, SecondFault
from tests.simulation.simulator.sim import Sim
from tests.simulation.simulator.walks.walk import WITHIN, Walk

LAST_MOMENT = 540
"""Seconds from the fault until an operator brings back a disk that may not be lost. Its hook waits for 600."""

FATES = (Fate.CURES, Fate.CURES, *Fate)
WEATHERS = (
    Faults,
    partial(Faults, lost_replies=0.4),
    partial(Faults, lost_replies=0.2, late=0.2, storms=0.1),
    partial(Faults, flaky=0.03, slow=1.0),
)

SHORT_HOOK = timedelta(seconds=150)
SECOND_FAULT_LASTS = (100, 450)
"""Seconds, at least and at most. With the usual hook, a fault that outlasts it would triple the cost of a seed."""

LOOKS_EVERY = 30
"""Seconds, at most, between two looks at status."""

NOTICED_WITHIN = timedelta(seconds=20)
"""An agent that has lost the quorum has tried to write its report by then."""


def outlasts_a_second_fault(walk: Walk) -> None:
    """Stop or hang most instances of a whole cluster, while S3 or the boot calls fail. No write may be lost.

    Meanwhile reads may fail rarely, and an operator may pause the agents for longer than a hook waits.
    """
    sim, chance = walk.sim, random.Random(f"second fault {walk.sim.seed}")
    # A scale-in must be over. Else more kept volumes than instances remain, and the agents ask an operator for one.
    if _has_a_leaving_member(sim):
        sim.run_until(lambda: not _has_a_leaving_member(sim) and sim.whole(), WITHIN)
    # The agents boot no instance that may have a replaced generation's data. The next snapshot ends that doubt.
    if _has_a_member_in_doubt(sim):
        sim.run_until(lambda: not _has_a_member_in_doubt(sim), WITHIN)
    lost_earlier = sim.acknowledged() - sim.kept()
    there = walk.counted()
    # The walk scales in by healthy instances alone. Unlike AWS, it would keep such a surplus, which blocks each launch.
    if sum(each.exists and each.group is not None and not each.ending for each in sim.machines.values()) > sim.desired:
        return
    victims = chance.sample(there, chance.randint(len(there) // 2 + 1, len(there)))
    stops = chance.random() < 0.6
    fault = chance.choice(list(SecondFault) if stops else SecondFault.of_reboots())
    walk.met.add(f"most instances {'stop' if stops else 'hang'}, and {fault}")

    pause = chance.choice((None, Pause.HOLD, Pause.HOLD, Pause.SUSPENSION)) if stops else None
    flaky = chance.choice((0.0, RARELY))
    if pause is not None:
        walk.met.add(f"most instances stop, and an operator sets {pause}")
    if flaky:
        walk.met.add("most instances are down, and reads fail rarely")

    # While S3 fails, the disks get writes that no backup has.
    sim.health.timeouts["Terminating:Wait"] = SHORT_HOOK
    fault.begin(sim, flaky)
    sim.run(chance.uniform(0, 20))
    for machine in victims:
        _strike(sim, machine, stops=stops)
    _watch_advice(sim, fault, chance.uniform(*SECOND_FAULT_LASTS))

    # The pause begins while the agents keep the disks, and outlasts the fault.
    if pause is not None:
        pause.begin(sim)
        _watch_advice(sim, fault, chance.uniform(0, 60))
    fault.end(sim, flaky)
    if pause is not None:
        _watch_advice(sim, None, SHORT_HOOK.total_seconds() + 30)
        pause.end(sim)

    heals_without(walk, victims)
    if lost := sim.acknowledged() - sim.kept() - lost_earlier:
        raise Broken(f"{len(lost)} acknowledged writes are lost, although only a passing fault delayed the boots")
    fault.end(sim)


def _watch_advice(sim: Sim, fault: SecondFault | None, seconds: float) -> None:
    """Let this time pass. Status must advise no termination that a recovery cannot follow, nor hide its loss."""
    looks = math.ceil(seconds / LOOKS_EVERY)
    for _ in range(looks):
        sim.run(seconds / looks)
        agent = next((each for _, each in sorted(sim.agents.items()) if each.status and each.last), None)
        summary = agent and agent.summary()
        if not summary or summary.health is not Health.NO_QUORUM:
            continue
        since = agent.memory.cluster.no_quorum_since
        has_tried_s3 = since is not None and agent.clients.clock.now() - since > NOTICED_WITHIN
        for step in (step for problem in summary.problems for step in problem.advice if step.do is Do.TERMINATE):
            if fault is not None and fault.is_of_s3 and has_tried_s3:
                raise Broken(f"status advises `{step}`, although {fault}")
            machines = (sim.machines[name] for name in step.instances if name in sim.machines)
            if not step.may_lose_writes and any(each.data is not None and not each.volume for each in machines):
                raise Broken(f"`{step}` deletes a disk of the lost quorum, and does not say that writes may be lost")


def heals_without(walk: Walk, victims: list[Machine]) -> None:
    """Run until the cluster is whole, and the victims have ended. Only a launch into a zone may need an operator."""
    sim = walk.sim

    def has_healed() -> bool:
        return sim.whole() and not any(each.exists for each in victims)

    sim.run_until(lambda: has_healed() or _rightly_asks_for_a_launch(sim), 3 * WITHIN)
    if not has_healed():
        walk.met.add("after a second fault, the group has no instance in a volume's zone")
        Follower(sim, Repairs(walk, beyond_repair=0), walk.met).follows(has_healed)
        sim.run_until(has_healed, WITHIN)


def _rightly_asks_for_a_launch(sim: Sim) -> bool:
    """Return whether an agent alerts about a kept volume, and a zone truly has more of those than instances.

    A group launches into any of its emptiest zones. If its size is no multiple of their number, or it was unbalanced,
    that may not be the volume's. No agent can launch an instance, or move a volume to another zone. Nor can it take
    a second volume, if it has taken a copy that an operator had offered.
    """
    if not isinstance(sim, KeptSim) or Reason.VOLUME_MISSING not in map(alert_of, sim.agents.values()):
        return False
    in_use = {each.volume for each in ledger(sim, sim.objects) if each.is_in_use(max(sim.records))}
    volumes = Counter(sim.machine_of[volume].zone for volume in in_use if volume in sim.machine_of)
    in_the_group = (each for each in sim.machines.values() if each.exists and each.group is not None)
    instances = Counter(each.zone for each in in_the_group if each.volume not in set(sim.provided) - in_use)
    return bool(volumes - instances)


def _has_a_leaving_member(sim: Sim) -> bool:
    return any(each.ending for each in sim.serving(sim.current()).values())


def _has_a_member_in_doubt(sim: Sim) -> bool:
    """Return whether a member's instance is older than the record, and neither that nor the snapshot names it."""
    record = sim.newest()
    named = {*record.founders}
    if any(name.generation == record.generation for name, _ in sim.sound_snapshots()):
        named |= {member.name for member in sim.newest_manifest().members}
    older = (each for each in sim.serving(sim.current()).values() if each.launched_at <= record.created_at)
    return any(each.id not in named for each in older)


def _strike(sim: Sim, machine: Machine, *, stops: bool) -> None:
    if stops:
        sim.stop(machine.id)
        sim.health.replace_now(machine)
    else:
        sim.hang(machine.id)


class BootFaults(Walk):
    adds_each = ("lose_a_majority",)

    def lose_a_majority(self) -> None:
        """Stop or hang most instances. Boots cure some, replies get lost, and an operator acts at the same time."""
        there = [each for each in self.counted() if each.up and each.lifecycle == "InService"]
        if not there or not self.sim.records:
            return
        victims = self.random.sample(there, self.random.randint(len(there) // 2 + 1, len(there)))
        self._draw_fates(victims)
        self._draw_weather()

        stops = self.random.random() < 0.6
        calls_begin = BOOT_SECONDS if stops else IMPAIRED_AFTER.total_seconds()
        for machine in victims:
            if not self.may_terminate(machine):
                self.sim.after(LAST_MOMENT, partial(self._bring_back, machine))
            _strike(self.sim, machine, stops=stops)
            if self.random.random() < 0.4:
                self.sim.after(calls_begin + self.random.uniform(-20, 90), partial(self._interfere, machine))
        self._last_for(LAST_MOMENT + 1)

    def _draw_fates(self, victims: list[Machine]) -> None:
        for_all = self.random.choice((None, *FATES))
        fates = {each.id: for_all or self.random.choice(FATES) for each in victims}

        def fate(name: str) -> Fate:
            drawn = fates.get(name, Fate.CURES)
            self.met.add(f"an agent's boot: {drawn.name.lower().replace('_', ' ')}")
            return drawn

        self.sim.boots.fate = fate
        if self.random.random() < 0.3:  # the capacity returns, or the role gets the right
            self.for_a_while(fates.clear)

    def _draw_weather(self) -> None:
        """Give all agents the same faults, also those that start later, until the walk ends."""
        self.sim.weather = self.random.choice(WEATHERS)
        for agent in self.sim.agents.values():
            agent.faults.lost_replies = self.sim.weather().lost_replies

    def _interfere(self, machine: Machine) -> None:
        self.met.add("an operator acts while the agents boot instances")
        act = self.random.choice(("boot", "hold", "suspend", "restart the agents"))
        if act == "boot":
            self.sim.boots.power_on(machine) if not machine.up else self._bring_back(machine)
        elif act == "hold":
            self.hold()
        elif act == "suspend":
            self.sim.health.is_suspended = True
            self.for_a_while(lambda: setattr(self.sim.health, "is_suspended", False))
        else:
            for name in sorted(self.sim.agents):
                self.sim.kill_agent(name)

    def _bring_back(self, machine: Machine) -> None:
        is_down = machine.state in (InstanceState.STOPPED, InstanceState.PENDING)
        if is_down or (machine.up and machine.hung_since is not None):
            self.sim.reboot(machine.id)

    def end(self) -> None:
        self.sim.health.is_suspended = False
        super().end()
