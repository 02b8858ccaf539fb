"""One zone of EBS in virtual time, for the real steps of `volumes attach` and `volumes detach`.

Each command runs in a thread of its own, and only one thread runs at a time. Every call pauses before and after its
effect, so other instances act in between, and the command may be killed at either point. Listings show a random moment
of the last `lag` seconds, and are not filtered by tag.
"""

import heapq
import itertools
import random
import threading
from bisect import bisect_right
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta

from agent.cli.volumes.clients import VolumeClients
from agent.cli.volumes.plan.attachment import Newcomer
from agent.model.aws.ebs import (
    CREATED_FOR_TAG,
    RETIRED_TAG,
    Attachment,
    AttachmentState,
    DeviceTaken,
    EbsVolume,
    Owner,
    TokenSpent,
    VolumeBusy,
    VolumeSize,
    VolumeState,
)
from agent.model.aws.fleet import Fleet, Group, Instance, InstanceState, Transition
from agent.model.aws.spot import SpotNotice
from agent.model.bucket.generation import GenerationRecord
from agent.model.bucket.kept_volumes import Ledger, VolumeEntry
from agent.model.faults import CallError, Unavailable
from agent.model.ids import GenerationNumber, InstanceId, MemberId, Nonce, VolumeId
from agent.model.known import UnknownReason
from tests.kit.examples.cluster import A, record

START = datetime(2026, 1, 1, tzinfo=UTC)
ZONE, OWNER, SIZE = "eu-west-1a", Owner("prod", "acme/etcd"), VolumeSize("gp3", 20, 3000, 125)
VOLUME_WAIT = timedelta(minutes=10)


class Killed(BaseException):
    """The command's process has died."""


class Scheduler:
    """Runs threads one at a time, in the order of virtual time."""

    def __init__(self) -> None:
        self.now = 0.0
        self.is_over = False
        self._due: list[tuple[float, int, threading.Lock | Callable[[], object]]] = []
        self._order = itertools.count()
        self._threads: list[threading.Thread] = []
        self._errors: list[Exception] = []

    def later(self, seconds: float, change: Callable[[], object]) -> None:
        heapq.heappush(self._due, (self.now + seconds, next(self._order), change))

    def start(self, seconds: float, work: Callable[[], object]) -> None:
        turn = self._turn_in(seconds)

        def run() -> None:
            turn.acquire()
            try:
                work()
            except Killed:
                pass
            except Exception as error:  # noqa: BLE001 - `run` raises it
                self._errors.append(error)
            self._pass_on()

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def sleep(self, seconds: float) -> None:
        if self.is_over:
            raise Killed
        turn = self._turn_in(seconds)
        self._pass_on()
        turn.acquire()

    def run(self, seconds: float) -> None:
        """Let the time pass, end all threads, and raise the first error."""
        self.sleep(seconds)
        self.is_over = True
        self._pass_on()
        for each in self._threads:
            each.join()
        if self._errors:
            raise self._errors[0]

    def _turn_in(self, seconds: float) -> threading.Lock:
        turn = threading.Lock()
        turn.acquire()
        heapq.heappush(self._due, (self.now + seconds, next(self._order), turn))
        return turn

    def _pass_on(self) -> None:
        while self._due:
            self.now, _, what = heapq.heappop(self._due)
            if not callable(what):
                what.release()
                return
            if not self.is_over:
                what()


@dataclass
class Faults:
    """Seconds, and probabilities per call."""

    lag: float = 0
    steady: bool = False  # every listing has the full lag
    failed: float = 0  # without effect
    lost_reply: float = 0
    killed: float = 0
    stuck: float = 0  # an attachment or a detachment
    always: dict[str, CallError] = field(default_factory=dict)  # by the name of the method
    new_volumes_become: VolumeState = VolumeState.AVAILABLE
    hidden_devices: tuple[str, ...] = ()  # taken on every instance by something that is no EBS volume


class Zone:
    """The truth about the volumes, the instances and the ledger."""

    def __init__(self, seed: int, faults: Faults) -> None:
        self.random, self.faults, self.time = random.Random(seed), faults, Scheduler()
        self.volumes: dict[VolumeId, EbsVolume] = {}
        self.instances: dict[InstanceId, Instance] = {}
        self.ledger: dict[VolumeId, VolumeEntry] = {}
        self.generation: int | None = 1
        self.tokens: dict[tuple[InstanceId, int], VolumeId] = {}
        self.calls: list[tuple[float, InstanceId, str]] = []  # without reads
        self.said: list[str] = []
        self.on_attach: Callable[[EbsVolume, InstanceId], None] = lambda *_: None
        self._past: list[tuple[float, tuple[EbsVolume, ...]]] = [(-1e9, ())]

    def put(self, volume: EbsVolume) -> None:
        self.volumes[volume.id] = volume
        self._past.append((self.time.now or -1e9, tuple(self.volumes.values())))

    def change(self, volume: VolumeId, state: VolumeState, *attachments: Attachment) -> None:
        self.put(replace(self.volumes[volume], state=state, attachments=attachments))

    def listing(self) -> tuple[EbsVolume, ...]:
        moment = self.time.now - self.faults.lag * (1 if self.faults.steady else self.random.random())
        return self._past[bisect_right(self._past, moment, key=lambda each: each[0]) - 1][1]

    def add_volume(self, owner: Owner = OWNER, created_for: str = "", multi_attach: bool = False) -> VolumeId:
        name = VolumeId(f"vol-{self.random.getrandbits(32):08x}")
        tags = owner.tags | ({CREATED_FOR_TAG: created_for} if created_for else {})
        self.put(EbsVolume(name, ZONE, VolumeState.AVAILABLE, SIZE, START, tags, multi_attach=multi_attach))
        return name

    def add_instance(self, lifecycle: str = "Pending:Wait") -> InstanceId:
        name, at = InstanceId(f"i-{len(self.instances):08x}"), START + timedelta(seconds=self.time.now)
        self.instances[name] = Instance(name, InstanceState.RUNNING, at, "10.0.0.1", ZONE, "etcd", lifecycle)
        return name

    def add_member(self) -> tuple[InstanceId, VolumeId]:
        """Return an instance in service, and its volume."""
        instance = self.add_instance("InService")
        volume = self.add_volume(created_for=instance)
        self.change(volume, VolumeState.IN_USE, Attachment(instance, "/dev/sdf"))
        self.record_use(volume, instance)
        return instance, volume

    def record_use(self, volume: VolumeId, instance: InstanceId) -> None:
        number = self.ledger[volume].number + 1 if volume in self.ledger else 1
        self.ledger[volume] = VolumeEntry(volume, number, ZONE, GenerationNumber(1), instance, MemberId(1), START)

    def retire(self, volume: VolumeId) -> None:
        self.ledger[volume] = self.ledger[volume].retirement("it found no instance", START)

    def set_lifecycle(self, instance: InstanceId, state: str) -> None:
        self.instances[instance] = replace(self.instances[instance], lifecycle=state)

    def terminate(self, instance: InstanceId, released_after: float = 0) -> None:
        self.instances[instance] = replace(self.instances[instance], state=InstanceState.TERMINATED, lifecycle=None)

        def release() -> None:
            for each in self.attached_to(instance):
                self.change(each.id, VolumeState.AVAILABLE)

        self.time.later(released_after, release) if released_after else release()

    def attached_to(self, instance: InstanceId) -> list[EbsVolume]:
        return [each for each in self.volumes.values() if each.attachment_to(instance)]

    def times_of(self, instance: InstanceId, call: str) -> list[float]:
        return [at for at, caller, what in self.calls if caller == instance and what.startswith(call)]


class Machine:
    """All clients of one instance."""

    def __init__(self, zone: Zone, instance: InstanceId) -> None:
        self.zone, self.instance = zone, instance
        self.me = Newcomer(instance, ZONE, OWNER, VOLUME_WAIT)
        self.clients = VolumeClients(self, self, self, self, self, lambda line: zone.said.append(f"{instance} {line}"))
        self.spot: SpotNotice | None = None

    @contextmanager
    def call(self, name: str, noted: str | None = None) -> Iterator[None]:
        zone, chance = self.zone, self.zone.random.random
        self._travel()
        if name in zone.faults.always:
            raise zone.faults.always[name]
        if chance() < zone.faults.failed:
            raise Unavailable(UnknownReason.FAILED, f"{name} failed")
        if noted is not None:
            zone.calls.append((zone.time.now, self.instance, f"{name} {noted}"))
        try:
            yield
        finally:
            self._travel()
            if chance() < zone.faults.lost_reply:
                raise Unavailable(UnknownReason.TIMEOUT, f"{name} got no reply")

    def _travel(self) -> None:
        self.zone.time.sleep(self.zone.random.uniform(0.01, 0.1))
        if not self.zone.instances[self.instance].live or self.zone.random.random() < self.zone.faults.killed:
            raise Killed

    # ---- the clock ---------------------------------------------------------------------------------------------------

    def now(self) -> datetime:
        return START + timedelta(seconds=self.zone.time.now)

    def wall(self) -> datetime:
        return self.now()

    def sleep(self, duration: timedelta) -> None:
        self.zone.time.sleep(duration.total_seconds())

    def nonce(self) -> Nonce:
        raise NotImplementedError

    def jitter(self) -> float:
        return self.zone.random.random()

    # ---- EBS ---------------------------------------------------------------------------------------------------------

    def listed(self, zone: str) -> tuple[EbsVolume, ...]:
        with self.call("listed"):
            return self.zone.listing()

    def attached_to(self, instance: InstanceId) -> tuple[EbsVolume, ...]:
        with self.call("attached_to"):
            return tuple(each for each in self.zone.listing() if each.attachment_to(instance))

    def create(
        self, instance: InstanceId, zone: str, size: VolumeSize, number: int, user_tags: Mapping[str, str]
    ) -> VolumeId:
        z = self.zone
        with self.call("create", str(number)):
            if (instance, number) not in z.tokens:
                name = z.tokens[instance, number] = VolumeId(f"vol-{z.random.getrandbits(32):08x}")
                tags = {**user_tags, **OWNER.tags, CREATED_FOR_TAG: instance}
                z.put(EbsVolume(name, zone, VolumeState.CREATING, size, self.now(), tags))
                z.time.later(z.random.uniform(1, 6), lambda: z.change(name, z.faults.new_volumes_become))
            elif z.volumes[z.tokens[instance, number]].state is VolumeState.DELETED:
                raise TokenSpent("IdempotentParameterMismatch")
            return z.tokens[instance, number]

    def attach(self, volume: VolumeId, instance: InstanceId, device: str) -> None:
        z = self.zone
        with self.call("attach", f"{volume} {device}"):
            found = z.volumes[volume]
            z.on_attach(found, instance)
            taken = {*z.faults.hidden_devices, *(each.attachments[0].device for each in z.attached_to(instance))}
            refusals = [
                *([VolumeBusy("VolumeInUse")] if found.state is not VolumeState.AVAILABLE else []),
                *([DeviceTaken("InvalidParameterValue")] if device in taken else []),
            ]
            if refusals:
                raise z.random.choice(refusals)
            self._begin(volume, Attachment(instance, device, AttachmentState.ATTACHING), Attachment(instance, device))

    def detach(self, volume: VolumeId, instance: InstanceId) -> None:
        with self.call("detach", volume):
            attachment = self.zone.volumes[volume].attachment_to(instance)
            if attachment is None or attachment.is_ending:
                raise VolumeBusy("IncorrectState")
            self._begin(volume, replace(attachment, state=AttachmentState.DETACHING))

    def _begin(self, volume: VolumeId, meanwhile: Attachment, *result: Attachment) -> None:
        z = self.zone
        z.change(volume, VolumeState.IN_USE, meanwhile)

        def finish() -> None:
            if z.volumes[volume].attachments == (meanwhile,):
                z.change(volume, VolumeState.IN_USE if result else VolumeState.AVAILABLE, *result)

        if z.random.random() >= z.faults.stuck:
            z.time.later(z.random.uniform(1, 6), finish)

    def show_retired(self, volume: VolumeId, retired: bool) -> None:
        with self.call("show_retired", volume):
            tags = {key: value for key, value in self.zone.volumes[volume].tags.items() if key != RETIRED_TAG}
            self.zone.put(replace(self.zone.volumes[volume], tags=tags | ({RETIRED_TAG: "true"} if retired else {})))

    # ---- the bucket, Auto Scaling and IMDS ---------------------------------------------------------------------------

    def volumes(self) -> Ledger:
        with self.call("volumes"):
            return tuple(self.zone.ledger.values())

    def head(self, after: GenerationRecord | None = None) -> GenerationRecord | None:
        with self.call("head"):
            return None if self.zone.generation is None else record(A, generation=self.zone.generation)

    def fleet(self, also: frozenset[InstanceId] = frozenset(), *, read_groups_again: bool = False) -> Fleet:
        with self.call("fleet"):
            return Fleet(tuple(self.zone.instances.values()), (Group("etcd", 3),))

    def complete_hook(self, transition: Transition) -> None:
        with self.call("complete_hook", transition.name):
            pass

    def heartbeat_hook(self, transition: Transition) -> None:
        with self.call("heartbeat_hook", transition.name):
            pass

    def target_lifecycle_state(self) -> str | None:
        with self.call("target_lifecycle_state"):
            state = self.zone.instances[self.instance].lifecycle or ""
            return {"Terminating": "Terminated", "Warmed": "Warmed:Stopped"}.get(state.partition(":")[0], "InService")

    def spot_notice(self) -> SpotNotice | None:
        with self.call("spot_notice"):
            return self.spot
