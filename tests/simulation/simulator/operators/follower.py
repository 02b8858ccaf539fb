"""An operator who knows only `status`, and the checks of its advice. They share no code with the summary.

- "Wait": with no further fault and no operator, the cluster is whole within the time named.
- "Do this": the operator does exactly that. The cluster heals, or the next advice leads on. No step loses a write that
  it could have kept, unless it says so.

The operator sees the world only to repair what a step names, and to judge a step's condition (`repairs`).
A wait need not heal the cluster in two cases, which are counted: its facts are older than the last fault or step, or
a machine or volume has a fault that neither EC2 nor an agent's port shows. It must then give way by the time named.
"""

import random
import shlex
from collections.abc import Callable, Collection
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.cli.status.screen import verdict_lines
from agent.model.aws.fleet import InstanceState
from agent.model.commands import Options
from agent.model.decision.advice import Do, Step
from agent.summary.values import Health, Summary
from tests.simulation.simulator.logs import acknowledged
from tests.simulation.simulator.machines import Broken
from tests.simulation.simulator.operators.commands import type_command
from tests.simulation.simulator.operators.repairs import Repairs
from tests.simulation.simulator.promises.claims import Claims
from tests.simulation.simulator.sim import Sim

LOOKS_EVERY = 10
"""Seconds."""

AGE_OF_FACTS = timedelta(seconds=45)
"""Status reads EC2 every 15 s, and the agents judge a lost quorum after 30 s."""

TAKES_EFFECT = timedelta(minutes=11)
"""After a step. An idle agent reads the bucket every five minutes, and a foreign report counts for five more."""

LONGEST = timedelta(minutes=90)


@dataclass(frozen=True, slots=True)
class Promise:
    text: str
    until: datetime


class Follower:
    def __init__(self, sim: Sim, repairs: Repairs, met: set[str]) -> None:
        self.sim, self.repairs, self.met = sim, repairs, met
        self.random = random.Random(sim.elapsed)
        self.has_given_up = False  # writes, in a step that said so
        self.has_helped = False
        self._looks = self.random.randrange(100)
        self._calm_since = sim.now
        self._promise: Promise | None = None
        self._ends: dict[object, datetime] = {}  # of each instance's waits, as it first named them
        self._since: dict[object, datetime] = {}  # when each advice was first followed

    def follows(self, is_whole: Callable[[], bool]) -> None:
        """Follow status until it says Healthy, which must be true. Without a fault, the cluster must be whole then."""
        sim = self.sim
        self._calm_since, self._promise, ends = self._end_of_reboots(), None, sim.now + LONGEST
        self._since.clear()
        self._ends.clear()
        while sim.now < ends:
            sim.run(LOOKS_EVERY)
            if is_whole():
                self._promise = None
            summary, skew = self._look()
            if summary is None:
                if self._without_status(is_whole):
                    return
            elif summary.health is not Health.HEALTHY and not summary.stands_aside:
                self._obey(summary, skew)
            elif is_whole() or summary.stands_aside or self.repairs.lasting() or self.repairs.hidden():
                Claims(sim, self.met).look(summary.instance, recovers=False)
                return
            elif self._is_fruitless("Healthy", 2 * TAKES_EFFECT):
                raise Broken(f"status says `{summary.verdict}`, and the cluster does not become whole")
        raise Broken("the advice leads in a circle")

    def _end_of_reboots(self) -> datetime:
        """Return now, or when the last rebooted instance is back. Until then no agent knows what its disk has."""
        booting = (each for each in self.sim.agents.values() if each.last is None and each.machine.data is not None)
        return max([self.sim.now, *(each.wakes_at for each in booting if not each.machine.running)])

    def _look(self) -> tuple[Summary | None, timedelta]:
        """Return the status of any instance that has one, and the error of its clock."""
        agents = [each for _, each in sorted(self.sim.agents.items()) if each.status and each.last]
        agents = [each for each in agents if not each.machine.ending] or agents
        if not agents:
            return None, timedelta(0)
        self._looks += 1  # in turn, because an agent refreshes its summary only then
        agent = agents[self._looks % len(agents)]
        return agent.summary(), agent.machine.skew

    def _without_status(self, is_whole: Callable[[], bool]) -> bool:
        """Do what needs no status: start the instances and agents, or upgrade them. Return whether all is well."""
        if is_whole() and not self.repairs.lasting():
            return True
        if self._is_fruitless("no status", AGE_OF_FACTS * 2):
            self.met.add("no instance has a status")
            self.repairs.provide_status()
            self._since.clear()
            self._calm_since = self.sim.now
        return False

    def _is_fruitless(self, advice: object, after: timedelta = TAKES_EFFECT) -> bool:
        return self.sim.now - self._since.setdefault(advice, self.sim.now) > after

    def _obey(self, summary: Summary, skew: timedelta) -> None:
        said = f"{summary.verdict} {summary.todo}"
        self.sim.tell(f"status on {summary.instance}: {said}")
        if not summary.advice:
            raise Broken(f"status gives no advice: {said}")
        if self._promise is not None and self.sim.now > self._promise.until:
            raise Broken(f"status said `{self._promise.text}`, and the cluster is not whole")
        first = [each for each in summary.advice if not each.only_if]
        has_tried = self.sim.now - self._since.get(_key(summary, first), self.sim.now) > AGE_OF_FACTS
        steps = [each for each in summary.advice if each.only_if and self.repairs.holds(each, has_tried)][:1] or first
        if steps and all(each.do is Do.WAIT for each in steps):
            self._wait(summary, steps[0], skew)
        elif self._promise is None:
            self._ends.clear()
            self._take(steps, summary)

    def _wait(self, summary: Summary, wait: Step, skew: timedelta) -> None:
        if wait.until is None or not wait.seconds or not wait.who or not wait.what:
            raise Broken(f"a wait lacks who, what or when: {summary.todo}")
        end = self._ends.setdefault((summary.instance, wait.what, wait.instances), wait.until - skew)
        if self.sim.now > end + AGE_OF_FACTS:
            raise Broken(f"status still says to wait, past the time that it has named: {summary.todo}")
        if self._promise is not None:
            return
        if self.sim.now - self._calm_since < AGE_OF_FACTS:
            self.met.add("a wait rests on facts from before the last fault or step")
        elif self.repairs.hidden() or self.repairs.only_seems_to_boot(summary):
            self.met.add("a wait meets a fault that no read has shown")
        else:
            self.met.add("advice: wait")
            earliest = self._calm_since + timedelta(seconds=wait.seconds)  # faults have used up some of its time
            self._promise = Promise(f"{summary.verdict} {summary.todo}", max(wait.until - skew, earliest))

    def _take(self, steps: list[Step], summary: Summary) -> None:
        entry, is_new = summary.problems[0].entry, _key(summary, steps) not in self._since
        if self._is_fruitless(_key(summary, steps)):
            raise Broken(f"the advice does not help: {summary.verdict} {summary.todo}")
        for step in steps:
            _check_screen(summary, step)
            if (is_new or step.do is not Do.LAUNCH) and self._do(step, entry):
                self.met.add(f"advice: {step.do}")
                self.has_helped, self._calm_since = True, self.sim.now

    def _do(self, step: Step, entry: str | None) -> bool:
        """Take the step, and return whether it has changed anything."""
        sim = self.sim
        machines = [sim.machines[each] for each in step.instances if each in sim.machines]
        held = {name for name, each in sim.agents.items() if each.machine.awaited and not each.machine.may_go}
        before = self._writes_within_reach(held)
        match step.do:
            case Do.START:
                changed = [each for each in machines if each.state is InstanceState.STOPPED]
                for each in changed:
                    sim.reboot(each.id, after=self.random.uniform(0, 30))
            case Do.TERMINATE:
                changed = [each for each in machines if each.exists and not (step.by_group and each.ending)]
                for each in changed:
                    self.repairs.terminate(each, by_group=step.by_group)
            case Do.LAUNCH:
                changed = self.repairs.launch(step.zone)
            case Do.RUN:
                changed = 0 in [self._run(step, entry, on) for on in step.instances or (None,)]
            case Do.REPAIR:
                changed = self.repairs.repair(entry, machines, step)
            case Do.WAIT:
                changed = False
        lost = before - self._writes_within_reach(held) if changed else ()
        self.has_given_up |= bool(lost)
        if lost and not step.may_lose_writes:
            raise Broken(f"`{step}` loses {len(lost)} acknowledged writes, and does not say so")
        if lost and not step.only_if and not self.repairs.walk.fatal:
            raise Broken(f"`{step}` loses {len(lost)} acknowledged writes, although a majority of the disks survived")
        return bool(changed)

    def _run(self, step: Step, entry: str | None, on: str | None) -> int:
        if step.command[1] in ("adopt", "release"):
            self.repairs.walk.operators[0].begin(" ".join(step.command[1:]))
            return 0
        if step.command[0] == "aws" or step.command[1] == "tls" or _makes_room(step, entry):
            return int(not self.repairs.repair(entry, [], step))
        if step.command[1:3] == ("recover", "--exclude") and entry == "EtcdNoQuorum" and step.command[3] != "unmanaged":
            self.sim.promises.waits_rightly(step.command[3])
        is_judged = step.only_if or "unmanaged" in step.command  # the operator knows what no agent can see
        confirms = ("--replace-living-cluster",) if is_judged and step.command[1] == "recover" else ()
        words = (self.repairs.newest_data_directory() if word == "SOURCE" else word for word in step.command)
        return type_command(self.sim, (*words, *confirms), on)

    def _writes_within_reach(self, held: Collection[str]) -> set[object]:
        """Return the newest generation's acknowledged writes that the bucket has, or an intact disk that stays.

        A terminating instance counts if it is `held`: its agent keeps the hook until the data is safe.
        """
        sim = self.sim
        if not sim.records:
            return set()
        record = sim.newest()
        staying = (each for each in sim.promises.disks(record) if each.volume or not each.ending or each.id in held)
        logs = [each.data.appended for each in staying if not each.data.unfit]
        logs += [log for name, log in sim.sound_snapshots() if name.generation == record.generation]
        logs += [sim.contents.get(record.seed.sha256)] if record.seed else []
        return set(sim.archive_promises.restorable(record.generation)).union(*map(acknowledged, set(logs)))


def _makes_room(step: Step, entry: str | None) -> bool:
    """A simulated database has no keys or pages for these commands to work on."""
    return entry == "database-full" and step.command[1] in ("etcdctl", "space", "snapshot")


def _check_screen(summary: Summary, step: Step) -> None:
    """The screen must offer the step that the operator takes. Only one that loses nothing may be ready to paste."""
    lines = verdict_lines(summary, Options())
    text = "\n".join(line.text for line in lines)
    script = "\n".join(line.text for line in lines if line.is_script)
    command = shlex.join(step.command)
    if step.only_if not in text or command not in text:
        raise Broken(f"the screen lacks `{step}`:\n{text}")
    if step.do is Do.START and not all(name in script for name in step.instances):
        raise Broken(f"the screen has no command for `{step}`:\n{text}")
    if step.may_lose_writes and command and command in script:
        raise Broken(f"`{step}` is ready to paste:\n{text}")


def _key(summary: Summary, steps: list[Step]) -> object:
    return summary.problems[0].entry, tuple((each.do, each.instances, each.zone, each.command) for each in steps)
