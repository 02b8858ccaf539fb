"""A random walk: a sequence of faults, applied to one simulated fleet.

- A step is a value (fault, time and random seed), so a walk can be replayed with any step left out.
- Many faults end by themselves after a while, so faults overlap.
- Steps also happen while agents are in the middle of a round.
- A permanent loss (a terminated instance, a wiped disk, deleted data) leaves a quorum of the voters' disks. In a
  `fatal` walk it may leave only one surviving member or a snapshot.
- When the walk ends, the faults of requests end. An operator who follows `status` must then make the cluster whole.
"""

import random
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, ClassVar

from agent.model.aws.fleet import InstanceState
from agent.model.aws.lifecycle import LifecyclePhase, phase_of
from agent.model.etcd.cluster import STOP_ALARM, Alarm, AlarmKind
from agent.model.host.disk import Stage, StartFailure, StartFailureKind
from agent.model.ids import InstanceId
from tests.kit.examples.memories import memory_with
from tests.simulation.simulator import rollbacks
from tests.simulation.simulator.agents import Agent
from tests.simulation.simulator.boots import Fate
from tests.simulation.simulator.fakes.fake_services import SETTLED, Faults
from tests.simulation.simulator.logs import Lineage, keeps_a_quorum
from tests.simulation.simulator.machines import Machine
from tests.simulation.simulator.second_fleet import SecondFleet
from tests.simulation.simulator.sim import Sim

SERVICES = ("s3", "ec2", "imds", "etcd")

SERVICES_FAIL = ("down", "refuse", "garbled", "throttled")
SET_VALUED = (*SERVICES_FAIL, "impaired")  # "impaired" takes a zone, not a service
REQUESTS_FAIL = ("flaky", "storms", "lost_replies", "late", "tasks_fail", "s3_fails")
LISTINGS_LACK = ("hidden", "unlisted", "denied")

FAULTS = {
    "reboot": 2,
    "reboot_all": 1,
    "move": 2,
    "kill_etcd": 2,
    "freeze_etcd": 2,
    "hang_disk": 3,
    "slow_disks": 1,
    "fail_disk": 2,
    "crash_a_learner": 2,
    "go_idle": 2,
    "damage": 2,
    "obstruct": 2,
    "fill_up": 1,
    "kill_agent": 1,
    "pause_agent": 3,
    "crash": 4,
    "stop": 2,
    "isolate": 3,
    "partition": 1,
    "lose": 3,
    "wipe": 3,
    "delete_data": 3,
    "delete_agents_files": 2,
    "disaster": 2,
    "move_volume": 1,
    "put_back_together": 2,
    "put_back_alone": 3,
    "set_clock": 2,
    "bad_weather": 5,
    "odd_listings": 3,
    "scale": 2,
    "refresh": 2,
    "replace_roots": 2,
    "leave": 3,
    "leave_all": 1,
    "interrupt": 2,
    "detach": 1,
    "launch": 2,
    "take_an_old_address": 1,
    "forget": 1,
    "rot": 1,
    "hold": 1,
    "trouble_one_agent": 4,
    "lose_an_initial_member": 4,
    "miss_a_member_twice": 1,
    "copy_the_settings": 1,
    "hang": 1,
}
"""Every fault is a method of `Walk`; the number is its weight."""

MOMENTS = (
    "start-as-founder",
    "join",
    "promote-myself",
    "remove-departed",
    "restart-in-place",
    "tell-of-move",
    "fence-older-generation",
    "fence-removed-member",
    "quarantine-fenced",
    "recover",
    "give-up-seat",
    "take-first-snapshot",
    "take-snapshot",
)
"""The rules after which a fault is most dangerous."""

WITHIN = 900
"""Seconds to become whole after a walk: two join timeouts, etcd's back-off, a recovery and the agents' waits."""

HOOK_TIMEOUT = 600
"""Seconds without a heartbeat, as in the Terraform module."""

PAUSES = {0.2: 100, 2: 100, 20: 100, 200: 100, 5000: 1}
WHILES = (3, 30, 120, 600)
"""Upper limits in seconds: between two steps (`PAUSES`, with weights), and until a fault ends (`WHILES`)."""


@dataclass(frozen=True, slots=True)
class Step:
    """One fault, `pause` seconds after the previous one, or as soon as an agent applies the rule `moment`."""

    fault: str
    chance: int
    pause: float
    moment: str = ""

    def __str__(self) -> str:
        sooner = f", or at the first {self.moment!r}" if self.moment else ""
        return f"after {self.pause:.1f} s{sooner}: {self.fault} ({self.chance})"


def draw(chance: random.Random, length: int, weights: Mapping[str, int] = FAULTS) -> tuple[Step, ...]:
    faults = chance.choices(list(weights), weights=list(weights.values()), k=length)
    return tuple(
        Step(
            fault,
            chance.getrandbits(32),
            chance.choices(list(PAUSES), weights=list(PAUSES.values()))[0] * chance.random(),
            chance.choice(MOMENTS) if chance.random() < 0.3 else "",
        )
        for fault in faults
    )


class Walk:
    """The faults of every fleet. A feature is a subclass with further faults; `seeds` combines those of a trial."""

    adds: ClassVar[Mapping[str, int]] = {}  # the further faults, with their weights
    adds_if_fatal: ClassVar[Mapping[str, int]] = {}
    adds_each: ClassVar[tuple[str, ...]] = ()  # further faults that every walk has once
    leaves_out: ClassVar[tuple[str, ...]] = ()  # faults that cannot happen with the feature
    leaves_out_unless_fatal: ClassVar[tuple[str, ...]] = ()

    def __init__(self, sim: Sim, steps: tuple[Step, ...], fatal: float = 0.0) -> None:
        self.sim = sim
        self.steps = steps
        self.fatal = fatal  # the probability of allowing a fault that destroys the quorum
        self.taken = 0
        self.to_zero = False  # the fleet was empty at some time, so a restore is expected
        self.took_a_quorum = False  # a quorum of the disks is gone, so writes may be lost
        self.random = random.Random(sim.random.getrandbits(32))
        self.met: set[str] = set()  # the rare faults that took place; a step may find no target
        self.corrupted: set[str] = set()  # snapshots
        self.lasts_until = 0.0  # seconds: the walk waits for the second part of a step
        self.loses_an_initial_member_of = 0  # a generation
        sim.promises.no_other_faults = False
        sim.health.end = self._ends

    def begin(self) -> None:
        """Bring the fleet to where its feature is in use."""

    def play(self) -> None:
        """Take one step after another, and then end all faults."""
        self.begin()
        self.sim.after_round = self._notice
        self._plan()
        while self.taken < len(self.steps):
            self.sim.run(60, until=lambda: self.taken >= len(self.steps))
        self.sim.run(max(0.0, self.lasts_until - self.sim.elapsed))
        self.end()

    def _plan(self) -> None:
        if self.taken < len(self.steps):
            number = self.taken
            self.sim.after(self.steps[number].pause, lambda: self._take(number))

    def _notice(self, rule: str) -> None:
        number = self.taken
        if self.loses_an_initial_member_of in self.sim.records:
            self.loses_an_initial_member_of = 0
            self.sim.after(0, self._end_an_initial_member)
        if number < len(self.steps) and self.steps[number].moment == rule:
            self.sim.after(0, lambda: self._take(number))

    def _take(self, number: int) -> None:
        """Apply a step. It reseeds the simulator, so leaving out one step changes the others as little as possible."""
        if number != self.taken:
            return
        step = self.steps[number]
        self.taken += 1
        self.random = random.Random(step.chance)
        self.sim.random.seed(step.chance + 1)
        self.sim.tell(f"step {number + 1}: {step.fault}")
        if self.machines() or step.fault in ("scale", *self.adds_each):
            getattr(self, step.fault)()
        elif self.sim.desired:
            self._launch()  # the group replaces its instances
        self._plan()

    def end(self) -> None:
        """End the faults of requests, and fill the group. The others last until an operator ends them."""
        self.sim.weather, self.sim.agenda, self.sim.raft.idle = Faults, [], False
        self.sim.boots.always(Fate.CURES)
        self.loses_an_initial_member_of = 0
        for _, machine in sorted(self.sim.machines.items()):
            self._go_on(machine)
        for agent in self.sim.agents.values():
            agent.faults, agent.at_crash = Faults(), lambda: None
            agent.cloud.see_clearly()
        self.sim.ended_by_group.update(self._ended())
        self.sim.desired = self.sim.desired or 3
        self.fill()
        self.sim.tell("the passing faults have ended")

    def mend(self, machine: Machine) -> None:
        """End the faults of the machine itself: of its disk, its network and its processes."""
        if machine.start_failure is not None:
            machine.start_failure = None
            self.sim.tell(f"etcd can run on {machine.id} again")
        if machine.side:
            self.sim.heal(machine.id)
        if machine.lacks_its_identity and machine.lost_identity is not None:
            machine.identity, machine.lost_identity = machine.lost_identity, None
            self.sim.tell(f"the identity file of {machine.id} is restored")
        self.sim.thaw_etcd(machine.id)
        self.sim.mend_disk(machine.id)
        self.sim.wake(machine.id)
        self._cure(machine)

    def mend_all(self) -> None:
        """End all lasting faults."""
        self.sim.release()
        for lineage in self.sim.lineages.values():
            _make_room(lineage)
        for name, machine in sorted(self.sim.machines.items()):
            self.mend(machine)
            self._boot(name)
            self._start_agent(machine)

    def may_have_lost_writes(self) -> bool:
        return self.took_a_quorum or bool(self.sim.promises.excluded_ids)  # an exclusion gives up a disk, too

    def may_have_recovered(self) -> bool:
        return self.may_have_lost_writes() or self.to_zero

    def _go_on(self, machine: Machine) -> None:
        """Finish what AWS or etcd has begun."""
        machine.blocked = False
        if machine.state is InstanceState.PENDING:
            self.sim.reboot(machine.id)
        if machine.ending and machine.exists and (machine.may_go or not machine.awaited):
            self._ends(machine.id)
        elif machine.exists and machine.ending:
            self.sim.time_out(machine.id, HOOK_TIMEOUT, self._ends)
        self.sim.go_on_replacing(machine.id)
        self.sim.plan_crash(machine)

    # ---- choosing a target

    def machines(self) -> list[Machine]:
        """Return the instances that exist, are not terminating, and are not about to be replaced for a hang."""
        there = (each for _, each in sorted(self.sim.machines.items()) if each.exists and not each.ending)
        in_fleet = (each for each in there if each not in self.sim.unmanaged)
        return [each for each in in_fleet if not each.unhealthy and each.hung_since is None]

    def counted(self) -> list[Machine]:
        """Return those of `machines` that belong to a group."""
        return [each for each in self.machines() if each.group is not None]

    def any_machine(self) -> Machine:
        return self.random.choice(self.machines())

    def some_agent(self) -> Agent | None:
        return self.sim.agents.get(self.any_machine().id)

    def for_a_while(self, end: Callable[[], None]) -> None:
        self.sim.after(self.random.choice(WHILES) * self.random.random(), end)

    def may_terminate(self, machine: Machine) -> bool:
        return self.may_lose(machine)

    def may_lose(self, machine: Machine) -> bool:
        """Return whether its disk may be lost: a quorum of the voters' disks remains, or a fatal walk allows it.

        A fatal loss still leaves another disk with data or a sound snapshot, unless nothing was ever written.
        """
        if not self.sim.records:
            return False
        if self._leaves_a_quorum(machine):
            return True
        is_fatal = self.random.random() < self.fatal and self._leaves_something(machine)
        self.took_a_quorum |= is_fatal
        return is_fatal

    def _leaves_a_quorum(self, machine: Machine) -> bool:
        lineage = self.sim.lineage_of(self.sim.newest())
        if lineage is None or not lineage.writes:
            return False
        return keeps_a_quorum(lineage, [each.data for each in self._with_data(lineage) if each is not machine])

    def _leaves_something(self, machine: Machine) -> bool:
        record = self.sim.newest()
        lineage = self.sim.lineage_of(record)
        names = [name for name, _ in self.sim.sound_snapshots()]
        if any(name.generation == record.generation for name in names):
            return True
        if record.seed is not None and any(name.manifest_key == record.seed.manifest for name in names):
            return lineage is None or not lineage.writes
        if lineage is None or not lineage.writes:
            return record.seed is None and not self.sim.formed(record.generation)
        there = [each.data for each in self._with_data(lineage) if each.data is not None and each is not machine]
        return any(each.applied is not None and not each.unfit for each in there)

    def _with_data(self, lineage: Lineage) -> list[Machine]:
        return [each for each in self.machines() if each.data is not None and each.data.lineage is lineage]

    # ---- instances, agents and etcd

    def reboot(self) -> None:
        self.sim.reboot(self.any_machine().id, after=self.random.uniform(0, 30))

    def reboot_all(self) -> None:
        for machine in self.machines():
            self.sim.reboot(machine.id, after=self.random.uniform(0, 30))

    def move(self) -> None:
        taken = len(self.sim.story)
        self.sim.reboot(self.any_machine().id, ip=f"10.{1 + taken // 65536}.{taken // 256 % 256}.{taken % 256}")

    def kill_etcd(self) -> None:
        self.sim.kill_etcd(self.any_machine().id)

    def freeze_etcd(self) -> None:
        name = self.any_machine().id
        self.sim.freeze_etcd(name)
        self.for_a_while(lambda: self.sim.thaw_etcd(name))

    def hang_disk(self) -> None:
        """Hang a disk for a while. The agent may hang on it too, and another instance may be terminated meanwhile."""
        machine = self.any_machine()
        raft_log, database = self.random.choice(((True, False), (True, False), (True, True), (False, True)))
        self.met.add("a disk hangs" + " in an idle cluster" * self.sim.raft.idle)
        self.sim.hang_disk(machine.id, raft_log=raft_log, database=database)
        if self.random.random() < 0.5:
            self.sim.stop_agent(machine.id)
        self.for_a_while(lambda: (self.sim.mend_disk(machine.id), self._start_agent(machine)))
        if self.random.random() < 0.5:
            self.leave()

    def slow_disks(self) -> None:
        there = self.machines()
        for machine in self.random.sample(there, self.random.randint(1, len(there))):
            self.sim.slow_disk(machine.id)
            self.for_a_while(partial(self.sim.mend_disk, machine.id))

    def fail_disk(self) -> None:
        """Let a disk refuse writes for a while, if the others hold a quorum: its instance may be replaced."""
        machine = self.any_machine()
        if machine.up and self.sim.records and self._leaves_a_quorum(machine):
            self.met.add("a disk refuses writes")
            self.sim.fail_disk(machine.id)
            self.for_a_while(self.sim.repair_disks)

    def crash_a_learner(self) -> None:
        """Let the learners of one instance crash for a while. If every instance votes, one is replaced first."""
        if all(map(_votes, self.machines())):
            self._replace(self.any_machine(), promptly=True)
        for machine in [each for each in self.machines() if not _votes(each)][:1]:
            self.met.add("a learner crashes")
            self.sim.keep_crashing(machine.id, after=self.random.uniform(0.1, 5), serves=self.random.random() < 0.5)
            self.for_a_while(partial(self._cure, machine))

    def _cure(self, machine: Machine) -> None:
        """End the crashes, and restart the agent as its alert says."""
        if machine.crashing is not None:
            self.sim.cure(machine.id)
            if machine.id in self.sim.agents:
                self.sim.kill_agent(machine.id)

    def go_idle(self) -> None:
        """Let the clients write nothing for a while, once they have written at all."""
        self.sim.raft.idle = self.sim.writes() > 0
        self.for_a_while(lambda: setattr(self.sim.raft, "idle", False))

    def hang(self) -> None:
        """Let some instances hang. One whose disk may not be lost wakes up before its group notices."""
        there = [each for each in self.counted() if each.up and each.lifecycle == "InService"]
        seconds = self.random.choice((300, 600, 1500))
        for machine in self.random.sample(there, min(len(there), self.random.choice((1, 2, 2, 3)))):
            lasts = self.random.uniform(0.5, 1) * (seconds if self.may_terminate(machine) else 100)
            self.sim.hang(machine.id)
            self.sim.after(lasts, partial(self.sim.wake, machine.id))
            self._last_for(lasts)

    def damage(self) -> None:
        """Damage a member's data, unless this disk has already quarantined damaged data."""
        machine = self.any_machine()
        if machine.data is not None and not machine.broken_at and machine.up and self._leaves_a_quorum(machine):
            self.sim.damage(machine.id, visibly=self.random.random() < 0.7)

    def obstruct(self) -> None:
        """Keep etcd from starting for a while: the disk is full, or the port is in use."""
        machine, kind = self.any_machine(), self.random.choice((StartFailureKind.FULL, StartFailureKind.PORT))
        machine.start_failure = StartFailure(kind, "a test")
        self.sim.tell(f"etcd cannot run on {machine.id}: {kind}")
        self.sim.kill_etcd(machine.id)
        self.for_a_while(lambda: setattr(machine, "start_failure", None))

    def fill_up(self) -> None:
        """Raise NOSPACE for a while: etcd accepts no writes until an operator makes room."""
        lineage = self.sim.lineage_of(self.sim.newest()) if self.sim.records else None
        if lineage is not None and lineage.voters:
            lineage.alarms.add(Alarm(self.random.choice(lineage.voters).id, AlarmKind.NOSPACE))
            self.sim.tell("a database is full")
            self.for_a_while(partial(_make_room, lineage))

    def kill_agent(self) -> None:
        machine = self.any_machine()
        if machine.up:
            self.sim.kill_agent(machine.id)

    def trouble_one_agent(self) -> None:
        """One agent is stopped or cut off from one service, and another instance is lost meanwhile."""
        agent, service = self.some_agent(), self.random.choice((None, *SERVICES))
        if agent is None:
            return
        self.met.add(f"one agent without {service}" if service else "one agent stopped")
        if service is None:
            self.sim.stop_agent(agent.name)
            self.for_a_while(lambda: self._start_agent(agent.machine))
        else:
            agent.faults.down.add(service)
            self.sim.tell(f"{service} does not answer {agent.name}")
            self.for_a_while(lambda: agent.faults.down.discard(service))
        self.lose()

    def _start_agent(self, machine: Machine) -> None:
        if machine.up and machine.id not in self.sim.agents and machine not in self.sim.unmanaged:
            self.sim.kill_agent(machine.id)

    def pause_agent(self) -> None:
        """Suspend an agent between two requests. It then continues with old facts."""
        agent = self.some_agent()
        if agent is not None:
            agent.faults.pause_after, agent.faults.pause = self.random.randrange(30), self.random.uniform(5, 400)

    def crash(self) -> None:
        """Crash an agent at one of its next effects, perhaps with a reboot or the loss of its disk."""
        agent = self.some_agent()
        if agent is not None:
            moment = self.random.choice(("crash_before", "crash_after", "die_at_step"))
            self._crash(agent, moment, self.random.randrange(4))

    def _crash(self, agent: Agent, moment: str, count: int) -> None:
        machine = agent.machine
        setattr(agent.faults, moment, count)
        then = self.random.choice(("agent", "instance", "disk"))

        def at_crash() -> None:
            if then == "instance" or (then == "disk" and not self.may_lose(machine)):
                self.sim.reboot(machine.id)
            elif then == "disk":
                self.sim.reboot(machine.id, wipe=True)

        agent.at_crash = at_crash

    def stop(self) -> None:
        name = self.any_machine().id
        if self.sim.machines[name].up:
            self.sim.stop(name)
            self.for_a_while(lambda: self._boot(name))

    def _boot(self, name: InstanceId) -> None:
        if self.sim.machines[name].state is InstanceState.STOPPED:
            self.sim.reboot(name)

    def isolate(self) -> None:
        name = self.any_machine().id
        self.sim.isolate(name)
        self.for_a_while(lambda: self.sim.heal(name))

    def partition(self) -> None:
        """Cut some instances off, together or each alone, and later reconnect them all at once."""
        there = self.machines()
        cut = sorted(each.id for each in self.random.sample(there, self.random.randint(1, len(there))))

        def reconnect() -> None:
            for name in cut:
                self.sim.heal(name)

        if self.random.random() < 0.5:
            self.sim.isolate(*cut)
        else:
            for name in cut:
                self.sim.isolate(name)
        self.for_a_while(reconnect)

    def lose(self) -> None:
        self._replace(self.any_machine(), promptly=self.random.random() < 0.8)

    def _replace(self, machine: Machine, *, promptly: bool) -> None:
        """Terminate the instance, abruptly or slowly. If `promptly`, launch its replacement now."""
        if not self.may_terminate(machine):
            return
        if self.random.random() < 0.5:
            self.sim.terminate(machine.id)
        else:
            self._terminate_slowly(machine.id)
        if promptly:
            self.launch()

    def _terminate_slowly(self, name: InstanceId) -> None:
        waits, shuts = self.random.uniform(0, 60), self.random.uniform(0, 60)
        self.sim.begin_to_terminate(name)
        self.sim.after(waits, lambda: self._unless_ended(name, self.sim.shut_down))
        self.sim.after(waits + shuts, lambda: self._unless_ended(name, self._ends))

    def _ends(self, name: InstanceId) -> None:
        """Terminate the instance. It may be needed by now, because other voters may have left meanwhile."""
        self.took_a_quorum |= self._is_needed(self.sim.machines[name])
        self.sim.terminate(name)

    def _is_needed(self, machine: Machine) -> bool:
        lineage = None if machine.data is None else machine.data.lineage
        others = [each.data for each in self.sim.machines.values() if each.exists and each is not machine]
        return lineage is not None and not keeps_a_quorum(lineage, others)

    def _unless_ended(self, name: InstanceId, happen: Callable[[InstanceId], None]) -> None:
        if self.sim.machines[name].exists:
            happen(name)

    def wipe(self) -> None:
        machine = self.any_machine()
        if self.may_lose(machine):
            self.sim.reboot(machine.id, wipe=True, after=self.random.uniform(0, 30))

    def delete_data(self) -> None:
        """Delete etcd's data on one instance or on all, as a script would.

        The prepared folders stay only once the identity file says that etcd has run. Before that, no agent could tell.
        """
        keeps_directory = self.random.random() < 0.7
        for machine in self._one_or_all_machines():
            if machine.data is not None and self.may_lose(machine):
                self.met.add("only etcd's data is lost")
                has_run = machine.identity is not None and machine.identity.stage in (Stage.MEMBER, Stage.FENCED)
                self.sim.delete_data(machine.id, keep_directory=keeps_directory and has_run)

    def delete_agents_files(self) -> None:
        """Delete the agent's files on one instance or on all. Sometimes etcd restarts too."""
        for machine in self._one_or_all_machines():
            self.met.add("only the agent's files are lost")
            self.sim.delete_agents_files(machine.id)
            if self.random.random() < 0.5:
                self.sim.kill_etcd(machine.id)

    def _one_or_all_machines(self) -> list[Machine]:
        return self.machines() if self.random.random() < 0.5 else [self.any_machine()]

    def disaster(self) -> None:
        """Hit several instances at once: each is terminated, wiped or rebooted."""
        there = self.machines()
        for machine in self.random.sample(there, self.random.randint(1, len(there))):
            if not self.may_lose(machine):
                self.sim.reboot(machine.id, after=self.random.uniform(0, 60))
            elif self.random.random() < 0.3:
                self.sim.reboot(machine.id, wipe=True, after=self.random.uniform(0, 60))
            else:
                self.sim.terminate(machine.id)
        self.sim.after(self.random.uniform(0, 60), self.fill)

    def lose_all(self) -> bool:
        """Lose all instances with their disks, if the walk is fatal and the generation has a snapshot."""
        generation = max(self.sim.records, default=0)
        if not self.fatal or not any(name.generation == generation for name, _ in self.sim.sound_snapshots()):
            return False
        self._lose_every_disk()
        self.fill()
        return True

    def _lose_every_disk(self) -> None:
        self.took_a_quorum = True
        for machine in self.machines():
            self.sim.terminate(machine.id)

    def lose_an_initial_member(self) -> None:
        """All instances end. So does an initial member of the restored cluster, before its first start."""
        if self.lose_all():
            self.loses_an_initial_member_of = max(self.sim.records) + 1
            self._last_for(60)

    def _end_an_initial_member(self) -> None:
        unstarted = [each for each in self.machines() if each.id in self.sim.newest().founders and each.data is None]
        if unstarted:
            self.met.add("an initial member ends without a name")
            self.sim.terminate(self.random.choice(unstarted).id)
            self.launch()

    def _last_for(self, seconds: float) -> None:
        self.lasts_until = max(self.lasts_until, self.sim.elapsed + seconds)

    def put_back_together(self) -> None:
        if rollbacks.together(self.sim, self.random):
            self.met.add("disks put back together")

    def put_back_alone(self) -> None:
        if rollbacks.alone(self.sim, self.random, self.any_machine()):
            self.met.add("disks put back alone")

    def move_volume(self) -> None:
        """Terminate an instance, and attach its disk to a new one."""
        machine = self.any_machine()
        self.sim.move_volume(machine.id, self._launch(after=self.random.uniform(1, 10)))

    def set_clock(self) -> None:
        """Step a clock by up to an hour, or correct it, sometimes with a reboot."""
        name, seconds = self.any_machine().id, self.random.choice((-3600, -60, 0, 60, 3600))
        step = seconds - self.sim.machines[name].skew.total_seconds()
        if abs(step) > 30:
            self.met.add(f"a clock steps {'forward' if step > 0 else 'back'}")
        self.sim.set_clock(name, seconds)
        if self.random.random() < 0.3:
            self.sim.reboot(name)

    # ---- faults of services

    def bad_weather(self) -> None:
        """Make requests fail for a while, for one agent or for all, including those that start later."""
        kind, service = (
            self.random.choice((*SERVICES_FAIL, *REQUESTS_FAIL, "slow", "impaired")),
            self.random.choice(SERVICES),
        )
        self._bad_weather(kind, service)

    def _bad_weather(self, kind: str, service: str) -> None:
        service = self.any_machine().zone if kind == "impaired" else service
        rate = self.random.uniform(1, 10) if kind == "slow" else self.random.choice((0.1, 0.5, 0.9))
        for_all = self.random.random() < 0.3
        agents = list(self.sim.agents.values()) if for_all else [each for each in (self.some_agent(),) if each]

        def set_in(faults: Faults) -> Faults:
            if kind in SET_VALUED:
                getattr(faults, kind).add(service)
            else:
                setattr(faults, kind, rate)
            return faults

        def clear_up() -> None:
            self.sim.weather = Faults if for_all else self.sim.weather
            for agent in agents:
                if kind in SET_VALUED:
                    getattr(agent.faults, kind).discard(service)
                else:
                    setattr(agent.faults, kind, 0.0)
            self.sim.tell(f"the fault ends: {kind}")

        if for_all:
            self.sim.weather = lambda: set_in(Faults())
        for agent in agents:
            set_in(agent.faults)
        affected = "all agents" if for_all else ", ".join(each.name for each in agents)
        self.sim.tell(f"fault for {affected}: {kind} {service if kind in SET_VALUED else f'{rate:.1f}'}")
        self.for_a_while(clear_up)

    def odd_listings(self) -> None:
        """Make EC2's answers stale or incomplete, for one agent or for all."""
        machine = self.any_machine()
        name, kind = machine.id, self.random.choice((*LISTINGS_LACK, "groups_unseen", "lag", "partial"))
        if kind == "denied" and self.sim.now - machine.launched_at > SETTLED / 2:
            kind = "unlisted"  # EC2 never denies an old instance
        lag, partial = self.random.choice((10.0, 60.0, 300.0, 3600.0)), self.random.choice((0.1, 0.5))
        agents = self._one_or_all()
        for agent in agents:
            if kind in LISTINGS_LACK:
                getattr(agent.cloud, kind).add(name)
            elif kind == "groups_unseen":
                agent.cloud.groups_unseen = True
            elif kind == "lag":
                agent.cloud.lag = lag
            else:
                agent.cloud.partial = partial
            self.for_a_while(agent.cloud.see_clearly)
        names = ", ".join(each.name for each in agents)
        self.sim.tell(f"EC2's listings for {names}: {kind} {name if kind in LISTINGS_LACK else ''}")

    def miss_a_member_twice(self) -> None:
        """Let EC2 deny an old, stopped instance for 25 s, fail for five minutes, and deny it again."""
        machine, agents = self.any_machine(), list(self.sim.agents.values())
        if machine.data is None or not machine.up or any(each.cloud.denied for each in agents):
            return
        machine.launched_at -= SETTLED
        for agent in agents:
            older = {**agent.memory.cluster.seen_since, machine.data.member: agent.clients.clock.now() - SETTLED}
            agent.memory = memory_with(agent.memory, seen_since=older)

        def answer(*denied: InstanceId) -> None:
            for each in agents:
                each.faults.down.discard("ec2")
                each.cloud.see_clearly()
                each.cloud.denied.update(denied)

        def fall_silent() -> None:
            answer()
            for each in agents:
                each.faults.down.add("ec2")

        self.met.add("EC2 misses a member twice, with no answer between")
        self.sim.stop(machine.id)
        answer(machine.id)
        self.sim.after(25, fall_silent)
        self.sim.after(310, lambda: answer(machine.id))
        self.sim.after(335, answer)
        self.sim.after(335, lambda: self._boot(machine.id))
        self._last_for(335)

    def copy_the_settings(self) -> None:
        """Run a group with the same settings in another region, for long enough that it trusts its EC2."""
        if self.sim.records:
            self.met.add("a second group has copied settings")
            SecondFleet(self.sim, 360)
            self._last_for(360)

    def _one_or_all(self) -> list[Agent]:
        if self.random.random() < 0.3:
            return list(self.sim.agents.values())
        return [each for each in (self.some_agent(),) if each is not None]

    def forget(self) -> None:
        """Let EC2 forget the terminated instances. The group's activities usually still name them."""
        self.sim.forgotten.update(self._ended())
        if self.random.random() < 0.7:
            self.sim.ended_by_group.update(self._ended())

    def _ended(self) -> list[InstanceId]:
        return [name for name, each in self.sim.machines.items() if each.state is InstanceState.TERMINATED]

    def rot(self) -> None:
        """Corrupt a snapshot that no recovery depends on."""
        if self.sim.command_promises.is_stopping():
            return  # `recover` has checked its source and its way back, and no record names them yet
        seed = self.sim.newest().seed if self.sim.records else None
        names = [name for name, _ in self.sim.sound_snapshots() if seed is None or name.manifest_key != seed.manifest]
        if names and any(map(self._leaves_a_quorum, self.machines())):
            name = self.random.choice(names)
            self.sim.versions[name.data_key] = self.sim.objects[name.data_key]
            self.sim.objects[name.data_key] = ("rotten", self.sim.objects[name.data_key][1])
            self.corrupted.add(str(name))
            self.sim.tell(f"{name} is corrupted")

    def hold(self) -> None:
        self.sim.hold()
        self.for_a_while(self.sim.release)

    # ---- the group

    def scale(self) -> None:
        """Change the desired capacity, even to zero. Scale-in terminates only what `may_terminate` allows."""
        self.sim.desired = self.random.choice((0, 1, 2, 3, 3, 4, 5, 5, 7))
        self.sim.tell(f"{self.sim.desired} instances are wanted")
        self.fill()
        while len(self.counted()) > self.sim.desired:
            there = self.random.sample(self.counted(), len(self.counted()))
            unneeded = next((each for each in there if not each.protected and self.may_terminate(each)), None)
            if unneeded is None:
                self.sim.desired = len(there)
                return
            self.sim.terminate(unneeded.id)
        self.to_zero |= self.sim.desired == 0  # a terminating voter has no successor

    def refresh(self) -> None:
        """Replace every instance in turn. The group does not check the cluster's health."""
        old, warm_up = [each.id for each in self.counted()], self.random.uniform(20, 200)
        launches_first = self.random.random() < 0.5
        self.sim.tell(f"an instance refresh begins, {warm_up:.0f} s each")

        def replace(number: int) -> None:
            machine = self.sim.machines[old[number]]
            if machine in self.machines():
                if launches_first:
                    self._launch(after=self.random.uniform(0, 10))
                self._replace(machine, promptly=True)
            if number + 1 < len(old):
                self.sim.after(warm_up, lambda: replace(number + 1))

        if old:
            replace(0)

    def replace_roots(self) -> None:
        """Replace some root volumes. AWS does not document what IMDS answers meanwhile, so the answer is drawn."""
        said = self.random.choice(("Terminated", "InService", None))
        self.to_zero |= self.sim.on_root  # a single voter loses its data with the volume
        there = [each for each in self.counted() if each.lifecycle == "InService"]
        for machine in self.random.sample(there, self.random.randint(min(1, len(there)), len(there))):
            self.sim.replace_root(machine.id, partial(_target_of, machine, said))

    def leave(self) -> None:
        """Terminate any instance, with a hook that waits. Its replacement is launched now or later."""
        self.sim.terminate_with_hook(self.any_machine().id)
        if self.random.random() < 0.5:
            self.launch()

    def leave_all(self) -> None:
        """Terminate all instances at once, with hooks: to replace them, or to scale to zero for a while."""
        terminating = self.machines()
        if self.random.random() < 0.5:
            self.sim.desired, self.to_zero = 0, True
            self.sim.tell("0 instances are wanted")
            self.sim.after(self.random.uniform(0, 900), self._want_some)
        other_hook = self.random.choice((0, 0, 300))
        for each in terminating:
            self.sim.terminate_with_hook(each.id, other_hook=other_hook)
        if self.random.random() < 0.5:
            self.fill()

    def interrupt(self) -> None:
        """Let AWS reclaim a spot instance, with or without enough notice to leave the cluster."""
        machine = self.any_machine()
        if self.may_terminate(machine):
            seconds = self.random.choice((1, 5, 30, 120))
            self.sim.after(seconds, lambda: self._unless_ended(machine.id, self._ends))  # others may have left by then
            self.sim.interrupt(machine.id, seconds)
            if self.random.random() < 0.5:
                self.launch()

    def _want_some(self) -> None:
        self.sim.desired = self.sim.desired or 3
        self.fill()

    def detach(self) -> None:
        """Detach an instance and launch a replacement. AWS detaches only instances in service."""
        machine = self.any_machine()
        if machine.group is not None and machine.lifecycle == "InService":
            self.sim.detach(machine.id)
            self.launch()

    def fill(self) -> None:
        while self._lacks_instances():
            self.launch()

    def _lacks_instances(self) -> bool:
        return len(self.counted()) + self.sim.health.launches_due < self.sim.desired

    def launch(self) -> None:
        if self._lacks_instances():
            self._launch(after=self.random.uniform(0, 10))

    def _launch(self, **choices: Any) -> InstanceId:
        return self.sim.launch(**choices)

    def take_an_old_address(self) -> None:
        """Launch an instance with the address of a terminated one."""
        taken = {each.ip for each in self.sim.machines.values() if each.exists}
        free = sorted({each.ip for each in self.sim.machines.values()} - taken)
        if free and len(self.counted()) < self.sim.desired:
            self._launch(ip=self.random.choice(free))


def _make_room(lineage: Lineage) -> None:
    """End the alarms of a full database. The agents must end that of `recover --at`."""
    lineage.alarms &= {STOP_ALARM}


def _votes(machine: Machine) -> bool:
    return machine.data is not None and machine.data.member in {each.id for each in machine.data.lineage.voters}


def _target_of(machine: Machine, meanwhile: str | None) -> str | None:
    """Return the target state in IMDS during and after a root volume replacement."""
    if phase_of(machine.lifecycle) in (LifecyclePhase.REPLACING, LifecyclePhase.LAUNCHING):
        return meanwhile
    return "Terminated" if phase_of(machine.lifecycle) is LifecyclePhase.TERMINATING else "InService"
