"""Fault injection for all fake clients, and the small fakes: clock, IMDS, EC2, Route 53 and target groups.

Every request can fail. Every write can be lost, arrive late, lose its reply, or crash the agent.
"""

import re
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.model.aws.dns import RecordSet, RecordType
from agent.model.aws.fleet import Fleet, FleetDescription, Group, Instance, InstanceState, TerminatingHook, Transition
from agent.model.aws.hazards import AwsSettings
from agent.model.aws.partial_listing import NoListing
from agent.model.aws.spot import SpotNotice
from agent.model.aws.targets import TargetGroup
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId, Nonce
from agent.model.known import UnknownReason
from agent.model.observation import Me
from tests.simulation.simulator.machines import Crash, Machine
from tests.simulation.simulator.promises import working_quorum
lazy from tests.simulation.simulator.agents import Agent
lazy from tests.simulation.simulator.sim import Sim


@dataclass
class Faults:
    """The faults of one agent. Sets name services (`Fake.name`). Rates are probabilities per request."""

    refuse: set[str] = field(default_factory=set)  # refuse every request
    read_only: set[str] = field(default_factory=set)  # refuse every write
    fails_writes: set[str] = field(default_factory=set)  # answer every write with a server error
    down: set[str] = field(default_factory=set)  # do not answer
    garbled: set[str] = field(default_factory=set)  # give malformed answers
    throttled: set[str] = field(default_factory=set)  # throttle most requests
    flaky: float = 0.0  # reads that fail, except those of the local disk
    s3_fails: float = 0.0  # single requests that S3 answers with 503; the agent retries them (`s3_requests`)
    lost_replies: float = 0.0  # writes that take effect and lose their reply
    late: float = 0.0  # writes that take effect after their timeout
    storms: float = 0.0  # remote writes that have no effect and an ambiguous error (503, 409)
    crash_after: int | None = None  # effects until the process dies
    crash_before: int | None = None
    die_at_step: int | None = None  # steps of a task until the process dies
    die_in_archive: int | None = None  # moments of the log archive's work: before each call, and after each write
    tasks_fail: float = 0.0  # task steps that fail temporarily
    slow: float = 0.0  # seconds, at most, that a request to AWS takes
    pause_after: int | None = None  # requests, at least, until the process is suspended for `pause`
    pause: float = 0.0  # seconds
    impaired: set[str] = field(default_factory=set)  # zones that EC2 cannot describe; every listing fails then

    def count_down(self, moments: str) -> None:
        """Raise Crash if this field of moments until the process dies has run out."""
        left = getattr(self, moments)
        if left is not None:
            setattr(self, moments, left - 1 if left else None)
            if not left:
                raise Crash

    @property
    def blind(self) -> bool:
        """Whether a healthy member may look silent to this agent for a long time."""
        return self.flaky > 0 or "etcd" in self.throttled


BEHIND_AWS = ("s3", "ec2")

THROTTLED = 0.8
"""The share of requests that a throttled service rejects."""

DEADLINE = 5.0
"""Seconds after which gRPC no longer sends a call, even if the process was suspended meanwhile."""

LATEST = 20.0
"""Seconds after its timeout within which a late write arrives."""

SETTLED = timedelta(hours=1)
"""The age at which an instance is visible in all of the eventually consistent EC2 API."""


class Fake:
    """The base of the fake clients. It injects faults, and lets other events happen between requests."""

    name = ""

    def __init__(self, agent: Agent, *, for_archive: bool = False) -> None:
        self.agent = agent
        self.sim: Sim = agent.sim
        self.for_archive = for_archive  # it serves the shipper, a replay or an expiry, and not a round
        self.lands_late = False  # the current effect arrives after its timeout

    @property
    def machine(self) -> Machine:
        return self.agent.machine

    def begin_request(self) -> float:
        """Begin a request: let other events happen, and return the seconds taken. Raise Crash if the agent died."""
        began = self.sim.now
        self.sim.meanwhile()
        self._delay()
        self.agent.calls[self.name] += 1
        if not self.agent.alive:
            raise Crash
        if self.for_archive:
            self.agent.faults.count_down("die_in_archive")
        return (self.sim.now - began).total_seconds()

    def _delay(self) -> None:
        """Let time pass while this request is slow or the agent's process is suspended."""
        faults = self.agent.faults
        if faults.pause_after is not None:
            faults.pause_after -= 1
            if faults.pause_after < 0 and self.sim.can_go_on:
                faults.pause_after = None
                self.sim.tell(f"the agent of {self.agent.name} is stopped for {faults.pause:.0f} s, before {self.name}")
                self.sim.go_on_without(self.agent, faults.pause)
        if faults.slow and self.name in BEHIND_AWS:
            self.sim.go_on_without(self.agent, self.sim.random.uniform(0, faults.slow))

    def read(self) -> None:
        self.begin_request()
        self.weather()
        flaky = 0.0 if self.name == "host" else self.agent.faults.flaky
        if flaky and self.sim.random.random() < flaky:
            raise Unavailable(UnknownReason.FAILED, f"{self.name}: internal error")

    def weather(self) -> None:
        faults = self.agent.faults
        if self.name in faults.down:
            raise Unavailable(UnknownReason.TIMEOUT, f"{self.name} does not answer")
        if self.name in faults.refuse:
            raise Refused(f"{self.name} denies access")
        if self.name in faults.garbled:
            raise Unavailable(UnknownReason.MALFORMED, f"{self.name} gives a malformed answer")
        if self.name in faults.throttled and self.sim.random.random() < THROTTLED:
            raise Unavailable(UnknownReason.THROTTLED, f"{self.name}: slow down")

    def write(self, effect: Callable[[], None], *, is_counted: bool = True) -> None:
        """Apply one effect. It may be lost or late, lose its reply, or crash the agent before or after.

        A write that is not counted is a further part of the round's effect.
        """
        waited = self.begin_request()
        self.weather()
        if self.name == "etcd" and waited > DEADLINE:
            raise Unavailable(UnknownReason.TIMEOUT, "etcd: deadline exceeded")
        faults = self.agent.faults
        if self.name in faults.read_only:
            raise Refused(f"{self.name} denies writes")
        if self.name in faults.fails_writes:
            raise Unavailable(UnknownReason.FAILED, f"{self.name}: service unavailable")
        if is_counted and not self.for_archive:
            self.sim.promises.at_effect(self.agent, self.name)
            faults.count_down("crash_before")
        if self.name not in ("host", "tasks") and faults.storms and self.sim.random.random() < faults.storms:
            raise Unavailable(UnknownReason.THROTTLED, f"{self.name}: slow down")
        if self.name in ("s3", "etcd") and faults.late and self.sim.random.random() < faults.late:
            self.sim.after(self.sim.random.uniform(0.1, LATEST), lambda: self._land(effect))
            raise Unavailable(UnknownReason.TIMEOUT, f"{self.name}: no answer")
        with working_quorum.kept_by(self.agent):
            effect()
        if is_counted or self.for_archive:
            faults.count_down("die_in_archive" if self.for_archive else "crash_after")
        if self.name != "tasks" and faults.lost_replies and self.sim.random.random() < faults.lost_replies:
            raise Unavailable(UnknownReason.TIMEOUT, f"{self.name}: no answer")

    def _land(self, effect: Callable[[], None]) -> None:
        self.sim.tell(f"a write of {self.agent.name} to {self.name} lands late")
        self.lands_late = True
        with suppress(Refused, Unavailable):
            effect()
        self.lands_late = False


class SimClock(Fake):
    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self._skew_at_start: timedelta | None = None

    def now(self) -> datetime:
        if self._skew_at_start is None:
            self._skew_at_start = self.machine.skew
        return self.sim.now + self._skew_at_start

    def wall(self) -> datetime:
        return self.sim.now + self.machine.skew

    def sleep(self, duration: timedelta) -> None:
        raise AssertionError("rounds are scheduled, they do not sleep")

    def nonce(self) -> Nonce:
        return Nonce(f"{self.sim.random.getrandbits(64):016x}")

    def jitter(self) -> float:
        return self.sim.random.random()


class SimMetadata(Fake):
    name = "imds"

    def me(self) -> Me:
        machine = self.machine
        return Me(machine.id, machine.ip, machine.peer_url, str(machine.boot), machine.zone, self.sim.location)

    def target_lifecycle_state(self) -> str | None:
        self.read()
        if self.machine.target is not None:
            return self.machine.target()
        if self.machine.lifecycle is None:
            return None
        if self.machine.lifecycle.startswith("Warmed:"):
            return "Warmed:Stopped"
        return "Terminated" if self.machine.lifecycle.startswith("Terminating") else "InService"

    def spot_notice(self) -> SpotNotice | None:
        """Return the notice. It is read together with the lifecycle state, so nothing happens in between."""
        self.weather()
        return self.machine.notice

    def rebalance_recommended(self) -> datetime | None:
        """Return None: no decision depends on it."""
        self.weather()
        return None


INSTANCE_ID = re.compile(r"i-[0-9a-f]{4,17}")
"""EC2 answers nothing about other names, such as that of a member that an operator added."""


AFTER_LAUNCH_HOOK = {"Warmed:Pending:Wait": "Warmed:Running", "Pending:Wait": "InService"}
"""The states in which a launching hook waits, and the state that follows each."""


class SimCloud(Fake):
    """One agent's view of EC2 and Auto Scaling, with the kinds of wrong answer that AWS is known to give."""

    name = "ec2"

    def __init__(self, agent: Agent) -> None:
        super().__init__(agent)
        self.unlisted: set[InstanceId] = set()  # missing from listings, but described by ID
        self.hidden: set[InstanceId] = set()  # missing from all of EC2's answers; only their group lists them
        self.denied: set[InstanceId] = set()  # reported as not found, even to the instance itself
        self.groups_unseen = False  # Auto Scaling knows no group of these instances
        self.frozen: Fleet | None = None  # an old answer that is repeated
        self.lag = 0.0  # seconds for which an answer is given again
        self.partial = 0.0  # the probability that an answer omits an instance; a young one is also denied
        self._last: Fleet | None = None
        self._read_at = self.sim.now

    def fleet(self, also: frozenset[InstanceId] = frozenset(), *, read_groups_again: bool = False) -> Fleet:
        self.read()
        if self.agent.faults.impaired:
            raise self._without_a_listing(also)
        if self.frozen is not None:
            return self.frozen
        if self._last is None or (self.sim.now - self._read_at).total_seconds() >= self.lag:
            self._last, self._read_at = self._answer(also), self.sim.now
        if self.agent.name in self.hidden | self.unlisted:
            raise Unavailable(
                UnknownReason.MALFORMED, f"EC2's listing does not contain this instance ({self.agent.name})"
            )
        return self._last

    def complete_hook(self, transition: Transition) -> None:
        def effect() -> None:
            in_warm_pool = self.machine.lifecycle == "Warmed:Pending:Wait"
            if transition is Transition.TERMINATING and not in_warm_pool:
                self.sim.complete_hook(self.agent.name)
            elif self.machine.lifecycle in AFTER_LAUNCH_HOOK and (not in_warm_pool or transition is self.machine.hook):
                self.sim.promises.at_completing_launch(self.machine)
                self.machine.lifecycle = AFTER_LAUNCH_HOOK[self.machine.lifecycle]

        self.write(effect)

    def complete_hook_of(self, instance: InstanceId, group: str) -> None:
        def effect() -> None:
            machine = self.sim.machines[instance]
            if machine.exists and (machine.group, machine.lifecycle) == (group, "Terminating:Wait"):
                working_quorum.remains_without(machine, self.agent)
                self.sim.let_go(machine)

        self.write(effect)

    def abandon_launch(self) -> None:
        self.write(lambda: self.sim.abandon_launch(self.agent.name))

    def heartbeat_hook(self, transition: Transition) -> None:
        self.write(lambda: setattr(self.machine, "beaten_at", self.sim.now))

    def heartbeat_hook_of(self, instance: InstanceId, group: str) -> None:
        self.write(lambda: self.sim.boots.heartbeat(self.sim.machines[instance], group, self.agent))

    def start_instance(self, instance: InstanceId) -> None:
        self.write(lambda: self.sim.boots.start(self.sim.machines[instance], self.agent))

    def reboot_instance(self, instance: InstanceId) -> None:
        self.write(lambda: self.sim.boots.reboot(self.sim.machines[instance], self.agent))

    def protect(self, protected: bool) -> None:
        self.write(lambda: self.sim.protect(self.agent.name, protected))

    def set_unhealthy(self, instance: InstanceId) -> None:
        self.write(lambda: self.sim.set_unhealthy(instance))

    def look(self, groups: Collection[Group]) -> AwsSettings:
        self.read()
        return self.sim.health.settings()

    def see_clearly(self) -> None:
        """Make the answers complete and current again."""
        self.unlisted, self.hidden, self.denied, self.frozen = set(), set(), set(), None
        self.groups_unseen, self.lag, self.partial = False, 0.0, 0.0

    def _answer(self, also: frozenset[InstanceId]) -> Fleet:
        known = {name: each for name, each in sorted(self.sim.machines.items()) if self.sim.ec2_knows(name)}
        missing = {name for name in known if self._is_missed(name)}
        denied = self.denied | {name for name in missing if self.sim.now - known[name].launched_at < SETTLED}
        unlisted = missing | self.unlisted | self.sim.untagged
        found_by_id = (also & unlisted) - denied - self.hidden
        left_out = (self.hidden | denied | unlisted) - found_by_id
        shown = [each for name, each in known.items() if name not in left_out]
        groups = () if self.groups_unseen else self.sim.groups()
        unheard_of = frozenset(filter(INSTANCE_ID.fullmatch, (also - set(known)) | (also & denied)))
        hidden = [self._instance(each) for name, each in known.items() if name in self.hidden - denied]
        states = tuple((each.id, each.lifecycle) for each in hidden if each.live and each.lifecycle)
        ended = frozenset(filter(self.sim.activities_name, unheard_of))
        return Fleet(tuple(map(self._instance, shown)), groups, unheard_of, ended, undescribed=states)

    def _without_a_listing(self, also: frozenset[InstanceId]) -> Unavailable:
        """Return the error of a failed listing. It describes by ID the known instances in the other zones."""
        seen = frozenset[InstanceId]() if self._last is None else {each.id for each in self._last.instances}
        impaired, told = self.agent.faults.impaired, self._answer(also)
        elsewhere = [each for each in told.instances if each.zone not in impaired]
        found = [each for each in elsewhere if each.id in also | seen or each.state is not InstanceState.TERMINATED]
        there = [each for each in told.instances if each.zone in impaired and each.live]
        states = tuple((each.id, each.lifecycle) for each in there if each.lifecycle)
        described = FleetDescription(tuple(found), told.groups, undescribed=states)
        return NoListing(UnknownReason.FAILED, "EC2 lists no instances", described)

    def _is_missed(self, name: InstanceId) -> bool:
        if not self.partial or name == self.agent.name:
            return False
        return self.sim.random.random() < self.partial

    def _instance(self, machine: Machine) -> Instance:
        return Instance(
            id=machine.id,
            state=machine.state,
            launched_at=machine.launched_at,
            private_ip=machine.ip if machine.state is not InstanceState.TERMINATED else None,
            zone=machine.zone,
            group=None if self.groups_unseen else machine.group,
            lifecycle=None if self.groups_unseen else machine.lifecycle,
            protected=None if self.groups_unseen or machine.group is None else machine.protected,
            outsider=machine.id in self.sim.untagged,
            healthy=None if self.groups_unseen or machine.group is None else not machine.unhealthy,
            hook=None if self.groups_unseen else _hook_of(machine, self.sim.health.timeouts["Terminating:Wait"]),
        )


def _hook_of(machine: Machine, timeout: timedelta) -> TerminatingHook | None:
    is_silent = machine.unhealthy or machine.state is InstanceState.STOPPED
    if not is_silent or not machine.awaited or machine.lifecycle not in ("Terminating", "Terminating:Wait"):
        return None
    return TerminatingHook("terminating", timeout.seconds, machine.told_at + timeout)


class SimDns(Fake):
    """One hosted zone, shared by all agents."""

    name = "route53"

    def records(self, wanted: Sequence[tuple[str, RecordType]]) -> frozenset[RecordSet]:
        self.read()
        return frozenset(self.sim.zone[each] for each in wanted if each in self.sim.zone)

    def upsert(self, records: Collection[RecordSet]) -> None:
        def effect() -> None:
            self.sim.promises.at_publishing(records)
            self.sim.zone.update({(each.name, each.type): each for each in records})

        self.write(effect)


class SimTargets(Fake):
    """The target groups of one load balancer."""

    name = "elbv2"

    def groups(self) -> tuple[TargetGroup, ...]:
        self.read()
        return tuple(
            TargetGroup(arn, frozenset(registered), frozenset(filter(self.sim.answers_health_checks, registered)))
            for arn, registered in self.sim.targets.items()
        )

    def register(self, arn: str) -> None:
        def effect() -> None:
            self.sim.promises.at_registering(self.machine)
            self.sim.targets[arn].add(self.agent.name)

        self.write(effect)

    def deregister(self, arn: str) -> None:
        def effect() -> None:
            self.sim.promises.at_deregistering(self.machine, arn)
            self.sim.targets[arn].discard(self.agent.name)

        self.write(effect)
