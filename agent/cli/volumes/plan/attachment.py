"""Decides the next step of `volumes attach`: which kept volume this instance uses, waits for or creates.

Listings lag and replies get lost, so safety rests on two locks in EC2:

- A volume is attached to one instance only. The loser of a race is refused, and goes on at once.
- A device name holds one volume only. Every attempt of an instance uses the same name, until a listing shows that a
  volume of another kind has it. So a forgotten attachment makes the next one fail, instead of adding a second volume.

An unknown fact leads to another read, never to a new volume.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from enum import IntEnum, StrEnum

from agent.model.aws.ebs import AttachmentState, EbsVolume, Owner, VolumeState
from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED, UNKNOWN_FOR, UP, FleetDescription, InstanceState
from agent.model.aws.lifecycle import IN_WARM_POOL, LifecyclePhase, phase_of
from agent.model.bucket.kept_volumes import SMALLEST_TO_MOVE, Ledger, entry_of
from agent.model.ids import GenerationNumber, InstanceId, VolumeId
from agent.model.known import NOT_ASKED, Unknown

DEVICES = tuple(f"/dev/sd{letter}" for letter in "fghijklmnop")
"""The names that AWS recommends for data volumes."""

MOST_BROKEN = 3
"""How many volumes in the state `error` one instance may leave behind, however often the command is restarted."""

UNHEALTHY_HOOK_WAIT = timedelta(hours=1)
"""How much longer than `volume_wait` an unhealthy instance's terminating hook is awaited: AWS's default timeout.

A hung instance cannot complete its hook. A newcomer that gave up just before the timeout would miss the volume, and
its agent would start too late to see that it should make way.
"""

TERMINATING = (LifecyclePhase.TERMINATING, LifecyclePhase.WARMED_TERMINATING)

KEY_ADVICE = (
    "check that the KMS key (volumes.kms_key_id, or the account's key for EBS) is enabled, and that the instance role "
    "may use it"
)


class Topic(StrEnum):
    """What a step waits for. Each has its own timer."""

    ANSWER = "answer"  # a fact to become known
    ATTACHMENT = "attachment"  # EC2 to finish or to show an attachment
    CREATION = "creation"  # EC2 to finish or to show this instance's new volume
    DEVICE = "device"  # a listing that shows what has the device name
    HOOK = "holder"  # another instance's terminating hook to end; that of a dead instance has to time out
    VOLUME = "volume"  # EC2 to release another instance's volume


@dataclass(frozen=True, slots=True)
class Use:
    """The volume is attached: name it in the ID file."""

    volume: EbsVolume
    others: tuple[VolumeId, ...] = ()  # further volumes of the cluster on this instance


@dataclass(frozen=True, slots=True)
class Attach:
    volume: VolumeId
    device: str
    why: str


@dataclass(frozen=True, slots=True)
class Create:
    number: int  # part of the client token
    why: str


@dataclass(frozen=True, slots=True)
class SkipDevice:
    """The name is taken, and no listing has shown by what: go on with the next."""

    device: str


@dataclass(frozen=True, slots=True)
class Wait:
    topic: Topic
    why: str


@dataclass(frozen=True, slots=True)
class ReadMore:
    """The volumes alone do not decide: read the bucket, the fleet and the lifecycle target, too."""


@dataclass(frozen=True, slots=True)
class Leave:
    """This instance is terminating and has no volume: complete its hook."""


@dataclass(frozen=True, slots=True)
class Fail:
    message: str


Step = Use | Attach | Create | SkipDevice | Wait | ReadMore | Leave | Fail


@dataclass(frozen=True, slots=True)
class Newcomer:
    """The instance that needs a volume."""

    instance: InstanceId
    zone: str
    owner: Owner
    volume_wait: timedelta

    @property
    def ec2_timeout(self) -> timedelta:
        """How long EC2 may take to finish a change, or to show it."""
        return min(self.volume_wait, UNKNOWN_FOR)


@dataclass(frozen=True, slots=True)
class Records:
    """What the bucket says. It is read after the volumes, so it covers every use that their listing reflects."""

    ledger: Ledger
    newest: GenerationNumber | None  # None: the bucket has no generation


@dataclass(frozen=True, slots=True)
class Facts:
    """What one step has read."""

    volumes: tuple[EbsVolume, ...] | Unknown  # the cluster's in this zone, and all that are attached to this instance
    records: Records | Unknown = NOT_ASKED
    fleet: FleetDescription | Unknown = NOT_ASKED
    target: str | Unknown | None = NOT_ASKED  # the target lifecycle state in IMDS
    remembered: VolumeId | None = None  # this instance used it in an earlier run, and the kernel still has it


@dataclass(frozen=True, slots=True)
class Progress:
    """What this run has tried. A new run starts without it, and is still safe."""

    requested: VolumeId | None = None  # EC2 has accepted the request to attach it, or may have
    accepted: bool = False  # EC2's reply to that request has arrived
    created: VolumeId | None = None
    spent_tokens: int = 0
    refused: frozenset[VolumeId] = frozenset()  # EC2 has just refused to attach these
    taken_device: str | None = None  # EC2 has refused this name
    skipped_devices: frozenset[str] = frozenset()
    waited: Mapping[Topic, timedelta] = field(default_factory=dict)

    def has_waited(self, topic: Topic, limit: timedelta) -> bool:
        return self.waited.get(topic, timedelta(0)) >= limit


class Claim(IntEnum):
    """Why an instance may take a volume. The lowest goes first."""

    USED_HERE = 0
    MEMBER = 1
    NEWEST_GENERATION = 2
    OLDER_GENERATION = 3
    UNRECORDED = 4
    PROVIDED = 5
    CREATED_HERE = 6


REASONS = {
    Claim.USED_HERE: "this instance has used it before",
    Claim.MEMBER: "it holds a member of the newest generation",
    Claim.NEWEST_GENERATION: "it was in use in the newest generation",
    Claim.OLDER_GENERATION: "it was in use in an older generation",
    Claim.UNRECORDED: "the bucket has no generation, so it may hold data whose records are lost",
    Claim.PROVIDED: "an operator has provided it",
    Claim.CREATED_HERE: "it was created for this instance",
}


def next_step(me: Newcomer, facts: Facts, progress: Progress) -> Step:
    """Return the one thing to do now."""
    if isinstance(facts.volumes, Unknown):
        return _unless_terminating(me, facts, _unknown("the cluster's volumes", facts.volumes))
    step = _own_volume(me, facts, facts.volumes, progress) or _request(me, facts.volumes, progress)
    if isinstance(step, Use):
        return step
    return _unless_terminating(me, facts, step or _without_a_volume(me, facts, facts.volumes, progress))


def is_terminating(instance: InstanceId, target: str | Unknown | None, fleet: FleetDescription | Unknown) -> bool:
    """Return whether the instance is being terminated. The group decides: IMDS may mean only the root volume."""
    listed = None if isinstance(fleet, Unknown) else fleet.lifecycle_of(instance)
    return phase_of(listed or target) in TERMINATING


def _unless_terminating(me: Newcomer, facts: Facts, step: Step) -> Step:
    if facts.target == NOT_ASKED:
        return ReadMore()
    return Leave() if is_terminating(me.instance, facts.target, facts.fleet) else step


def _unknown(what: str, why: Unknown) -> Wait:
    return Wait(Topic.ANSWER, f"cannot read {what}: {why.detail}")


# ---- a volume that this instance has, or has asked for ---------------------------------------------------------------


def _own_volume(me: Newcomer, facts: Facts, volumes: tuple[EbsVolume, ...], progress: Progress) -> Step | None:
    """Return the step for a volume that is attached here. A volume that has lost its tags is known by the records."""
    ledger = () if isinstance(facts.records, Unknown) else facts.records.ledger
    recorded = {entry.volume for entry in ledger if entry.instance == me.instance and not entry.retired}
    here = [
        (each, attachment)
        for each in volumes
        if (attachment := each.attachment_to(me.instance)) is not None
        and (me.owner.owns(each) or each.id in recorded or each.id == facts.remembered)
    ]
    if not here:
        return None

    volume, attachment = min(here, key=lambda x: (x[0].id != facts.remembered, x[0].id not in recorded, x[1].device))
    if len(here) > 1 and volume.id != facts.remembered and isinstance(facts.records, Unknown):
        return _unknown("the ledger, which says which of several attached volumes is in use", facts.records)
    if volume.multi_attach:
        return Fail(
            f"{volume.id} is attached to this instance, but allows Multi-Attach. Two instances could write to it, so "
            "etcd does not start on it. Detach it, and remove the cluster's tags from it"
        )
    if attachment.state is AttachmentState.ATTACHED:
        return Use(volume, tuple(each.id for each, _ in here if each is not volume))
    if progress.has_waited(Topic.ATTACHMENT, me.ec2_timeout):
        return Fail(
            f"{volume.id} is stuck in the state {attachment.state} on this instance, so etcd has no disk. Terminate "
            "this instance: that releases the volume for the next one"
        )

    return Wait(Topic.ATTACHMENT, f"{volume.id} is {attachment.state}")


def _request(me: Newcomer, volumes: tuple[EbsVolume, ...], progress: Progress) -> Step | None:
    """Return the step for an attachment that was requested and that the listing does not show."""
    requested = progress.requested
    is_overdue = progress.has_waited(Topic.ATTACHMENT, me.ec2_timeout)
    if requested is None:
        return None
    if progress.accepted and is_overdue:
        return Fail(
            f"EC2 accepted the request to attach {requested}, but has not attached it, so etcd has no disk. "
            f"The usual cause is a key that EC2 cannot use: {KEY_ADVICE}"
        )
    # After a lost reply the request is repeated. A refusal may then mean that the first one took effect.
    looks_free = any(volume.id == requested and volume.state is VolumeState.AVAILABLE for volume in volumes)
    if progress.accepted or (looks_free and requested in progress.refused and not is_overdue):
        return Wait(Topic.ATTACHMENT, f"EC2 does not show yet that {requested} is attached")
    return None


# ---- choosing a volume -----------------------------------------------------------------------------------------------


def _without_a_volume(me: Newcomer, facts: Facts, volumes: tuple[EbsVolume, ...], progress: Progress) -> Step:
    """Attach the available volume with the best claim. Otherwise wait for one that is coming, or create one."""
    records = facts.records
    fleet = facts.fleet
    if isinstance(records, Unknown):
        return _unknown("the bucket", records)
    if isinstance(facts.target, Unknown):
        return _unknown("this instance's lifecycle state", facts.target)

    device = _device(me, volumes, progress)
    if not isinstance(device, str):
        return device

    listed_state = None if isinstance(fleet, Unknown) else fleet.lifecycle_of(me.instance)
    is_warm = phase_of(facts.target or listed_state) in IN_WARM_POOL
    ours = [volume for volume in volumes if me.owner.owns(volume) and volume.zone == me.zone]
    claims = {
        volume.id: claim
        for volume in ours
        if (claim := _claim(me, volume, records, fleet)) is not None
        and (not is_warm or claim in (Claim.USED_HERE, Claim.CREATED_HERE))
    }
    usable = sorted((volume for volume in ours if volume.id in claims), key=lambda each: _rank(each, claims[each.id]))
    for each in usable:
        if each.state is VolumeState.AVAILABLE and each.id not in progress.refused:
            return Attach(each.id, device, REASONS[claims[each.id]])

    return (
        _new_volume(me, ours, usable, progress)
        or (None if is_warm else _coming_volume(me, records, fleet, ours, usable, progress))
        or _create(me, ours, progress)
    )


def _rank(volume: EbsVolume, claim: Claim) -> tuple[Claim, bool, VolumeId]:
    """Return a sort key. Without a ledger, only the tag tells a retired volume from a member's."""
    return claim, claim is Claim.UNRECORDED and volume.shown_retired, volume.id


def _device(me: Newcomer, volumes: tuple[EbsVolume, ...], progress: Progress) -> str | Step:
    """Return the first device name that no other volume is known to have, or what to do first."""
    attachments = (volume.attachment_to(me.instance) for volume in volumes)
    in_use = {attachment.device.replace("/dev/xvd", "/dev/sd") for attachment in attachments if attachment is not None}
    device = next((each for each in DEVICES if each not in in_use | progress.skipped_devices), None)
    if device is None:
        return Fail(
            f"all device names from {DEVICES[0]} to {DEVICES[-1]} are taken, so no data volume can be attached. "
            "Free one of them in the launch template"
        )
    if device != progress.taken_device:
        return device
    if progress.has_waited(Topic.DEVICE, me.ec2_timeout):
        return SkipDevice(device)
    return Wait(Topic.DEVICE, f"{device} is taken, perhaps by a volume of the cluster that EC2 does not show yet")


def _claim(me: Newcomer, volume: EbsVolume, records: Records, fleet: FleetDescription | Unknown) -> Claim | None:
    """Return why this instance may take the volume once it is free, or None if it never may."""
    if volume.multi_attach or volume.state not in (VolumeState.CREATING, VolumeState.AVAILABLE, VolumeState.IN_USE):
        return None

    entry = entry_of(records.ledger, volume.id)
    if entry is not None:
        if entry.retired:
            return None
        if entry.instance == me.instance:
            return Claim.USED_HERE
        if entry.generation != records.newest:
            return Claim.OLDER_GENERATION
        return Claim.NEWEST_GENERATION if entry.member_id is None else Claim.MEMBER
    if volume.created_for is None:
        return Claim.PROVIDED
    if volume.created_for == me.instance:
        return Claim.CREATED_HERE

    creator = None if isinstance(fleet, Unknown) else fleet.find(volume.created_for)
    is_awaited = creator is not None and creator.live and not creator.terminating_or_in_warm_pool
    return Claim.UNRECORDED if records.newest is None and not is_awaited else None


def _new_volume(me: Newcomer, ours: list[EbsVolume], usable: list[EbsVolume], progress: Progress) -> Step | None:
    """Return the step for a volume that was created for this instance and cannot be attached yet."""
    created = next((volume for volume in ours if volume.id == progress.created), None)
    if created is not None and created.state in (VolumeState.ERROR, VolumeState.DELETING, VolumeState.DELETED):
        return _creation_failed(f"{created.id} went to the state {created.state} after it was created")
    pending = [
        volume.id for volume in usable if volume.created_for == me.instance and volume.state is not VolumeState.IN_USE
    ]
    awaited = progress.created if created is None and progress.created is not None else next(iter(pending), None)
    if awaited is None:
        return None
    if progress.has_waited(Topic.CREATION, me.ec2_timeout):
        return _creation_failed(f"{awaited} was created, but has vanished or has not become available")
    return Wait(Topic.CREATION, f"{awaited} is being created")


def _creation_failed(what: str) -> Fail:
    return Fail(f"{what}, so etcd has no disk. The usual cause is a key that EC2 cannot use: {KEY_ADVICE}")


def _create(me: Newcomer, ours: list[EbsVolume], progress: Progress) -> Step:
    earlier = [volume for volume in ours if volume.created_for == me.instance]
    broken = [volume.id for volume in earlier if volume.state is VolumeState.ERROR]
    if len(broken) >= MOST_BROKEN:
        return _creation_failed(f"{', '.join(broken)} were created for this instance and are in the state error")
    return Create(len(earlier) + progress.spent_tokens, f"no volume of the cluster is free in {me.zone}")


# ---- waiting for another instance's volume ---------------------------------------------------------------------------


def _coming_volume(
    me: Newcomer,
    records: Records,
    fleet: FleetDescription | Unknown,
    ours: list[EbsVolume],
    usable: list[EbsVolume],
    progress: Progress,
) -> Wait | None:
    """Return the wait for a volume that is about to be free, unless enough other newcomers wait."""
    listed = {volume.id for volume in ours}
    in_use = (entry for entry in records.ledger if entry.zone == me.zone and entry.generation == records.newest)
    unlisted = [entry for entry in in_use if not entry.retired and entry.volume not in listed]
    occupied = [volume for volume in usable if volume.state is not VolumeState.AVAILABLE]
    if not unlisted and not occupied:
        return None
    if isinstance(fleet, Unknown):
        return _unknown("the fleet", fleet)

    coming = [f"{volume.id} ({why})" for volume in occupied if (why := _why_soon_free(volume, fleet))]
    coming += [
        f"{entry.volume} (EC2 does not list it)"
        for entry in unlisted
        if entry.instance == me.instance or not _is_live(entry.instance, fleet)
    ]
    awaits_hook = len(coming) == sum(_awaits_its_hook(volume, fleet) for volume in occupied)
    topic = Topic.HOOK if awaits_hook else Topic.VOLUME
    awaits_timeout = awaits_hook and any(_is_on_unhealthy_and_ending(volume, fleet) for volume in occupied)
    if not coming or progress.has_waited(topic, me.volume_wait + awaits_timeout * UNHEALTHY_HOOK_WAIT):
        return None

    just_taken = len(usable) - len(occupied)  # by newcomers that the listing still shows without a volume
    if _newcomers_ahead(me, fleet, ours) >= len(coming) + just_taken:
        return None

    return Wait(topic, f"a volume is about to be free: {', '.join(coming)}")


def _why_soon_free(volume: EbsVolume, fleet: FleetDescription) -> str | None:
    if not volume.attachments:
        return f"it is {volume.state}, and attached to no instance"
    attachment = volume.attachments[0]
    if attachment.is_ending:
        return f"it is {attachment.state} on {attachment.instance}"
    attached_to = fleet.find(attachment.instance)
    if attached_to is not None and attached_to.state in SHUTTING_DOWN_OR_TERMINATED:
        return f"{attached_to.id} is {attached_to.state}"
    if _awaits_its_hook(volume, fleet):
        return f"{attachment.instance} is in {fleet.lifecycle_of(attachment.instance)}"
    return None


def _awaits_its_hook(volume: EbsVolume, fleet: FleetDescription) -> bool:
    """Return whether the volume's instance is terminating, and does not wait for a new member to replace its own."""
    attachment = next((each for each in volume.attachments if not each.is_ending), None)
    if attachment is None or phase_of(fleet.lifecycle_of(attachment.instance)) is not LifecyclePhase.TERMINATING:
        return False
    attached_to = fleet.find(attachment.instance)
    state = InstanceState.RUNNING if attached_to is None else attached_to.state
    is_stopped = state in (InstanceState.STOPPING, InstanceState.STOPPED)
    return is_stopped or (state in UP and fleet.desired_capacity >= SMALLEST_TO_MOVE)


def _is_on_unhealthy_and_ending(volume: EbsVolume, fleet: FleetDescription) -> bool:
    """A retained instance waits for an operator, not for a timeout."""
    holders = (instance for instance in fleet.instances if volume.attachment_to(instance.id) is not None)
    return any(
        instance.healthy is False and instance.lifecycle in ("Terminating:Wait", "Terminating:Proceed")
        for instance in holders
    )


def _is_live(instance: InstanceId, fleet: FleetDescription) -> bool:
    found = fleet.find(instance)
    return fleet.mentions(instance) if found is None else found.live


def _newcomers_ahead(me: Newcomer, fleet: FleetDescription, ours: list[EbsVolume]) -> int:
    """Return how many instances of this zone need a volume and were launched after this one.

    The youngest go first: an older instance without a kept volume may use the launch template's, or may be broken.
    """
    own = fleet.find(me.instance)
    if own is None:
        return 0
    served = {volume.created_for for volume in ours} | {one.instance for volume in ours for one in volume.attachments}
    return sum(
        (instance.launched_at, instance.id) > (own.launched_at, own.id)
        for instance in fleet.staying_with_agent
        if instance.zone == me.zone and instance.id not in served
    )
