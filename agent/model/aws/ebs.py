"""EBS volumes as EC2 describes them, and the tags by which a cluster finds its kept volumes.

Tags can change and listings lag, so neither proves what a volume holds. The ledger does (`bucket.kept_volumes`).
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime
from enum import StrEnum

from agent.model.faults import Refused
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import UnknownReason

# The tags of a kept volume.
CLUSTER_TAG = "etcd-asg-agent:cluster"  # `Owner.cluster`
BUCKET_TAG = "etcd-asg-agent:bucket"  # `Owner.bucket`
CREATED_FOR_TAG = "etcd-asg-agent:created-for"  # the ID of the instance that created the volume
RETIRED_TAG = "etcd-asg-agent:retired"  # only its presence counts
NAME_TAG = "Name"

OWN_PREFIX = "etcd-asg-agent:"
RESERVED = ("aws:", OWN_PREFIX)  # the prefixes of tags that are never copied to a kept volume
MOST_TAGS = 50
"""EC2's limit for one volume."""


class VolumeState(StrEnum):
    """EC2's `status` of a volume."""

    CREATING = "creating"
    AVAILABLE = "available"
    IN_USE = "in-use"
    DELETING = "deleting"
    DELETED = "deleted"
    ERROR = "error"


class AttachmentState(StrEnum):
    """EC2's `status` of an attachment."""

    ATTACHING = "attaching"
    ATTACHED = "attached"
    DETACHING = "detaching"
    DETACHED = "detached"
    BUSY = "busy"  # detaching, and the instance has not released the device


@dataclass(frozen=True, slots=True)
class Attachment:
    """The link between a volume and an instance."""

    instance: InstanceId
    device: str
    state: AttachmentState = AttachmentState.ATTACHED
    deleted_with_instance: bool = False  # DeleteOnTermination

    @property
    def is_ending(self) -> bool:
        return self.state in (AttachmentState.DETACHING, AttachmentState.BUSY)


@dataclass(frozen=True, slots=True)
class VolumeSize:
    """What a volume is billed for. A value that its type does not have is 0."""

    type: str
    gib: int
    iops: int = 0
    throughput_mib_s: int = 0


@dataclass(frozen=True, slots=True)
class EbsVolume:
    """A volume as EC2 describes it."""

    id: VolumeId
    zone: str
    state: VolumeState
    size: VolumeSize
    created_at: datetime
    tags: Mapping[str, str] = frozendict()
    attachments: tuple[Attachment, ...] = ()  # without those that have ended
    copy_of: str = ""  # the EBS snapshot or the volume that it was created from; "": it was created empty
    multi_attach: bool = False  # several instances can attach it at the same time
    encrypted: bool = True

    @property
    def created_for(self) -> InstanceId | None:
        """The instance whose `volumes attach` created it. None if an operator did."""
        return InstanceId(self.tags[CREATED_FOR_TAG]) if CREATED_FOR_TAG in self.tags else None

    @property
    def shown_retired(self) -> bool:
        """Whether it has the tag of a retired volume. Only the ledger decides whether it is retired."""
        return RETIRED_TAG in self.tags

    def attachment_to(self, instance: InstanceId) -> Attachment | None:
        return next((attachment for attachment in self.attachments if attachment.instance == instance), None)


def missing_user_tags(present: Mapping[str, str], instance: InstanceId, listed: Sequence[EbsVolume]) -> dict[str, str]:
    """Return the tags to give to a kept volume, so that it has the same tags as the instance's other volumes.

    An operator sets tags for volumes in the launch template. The template does not create a kept volume, so it does not
    tag it either. The result has each such tag that the kept volume's tags, `present`, lack or have with another value.
    `listed` are the volumes that are attached to `instance`.
    """
    # Find the template's tags on the volumes that it has created: those that are deleted with the instance, which is
    # usually only the root volume. A tag counts only if all these volumes have it.
    launched = [
        volume
        for volume in listed
        if (attachment := volume.attachment_to(instance)) and attachment.deleted_with_instance
    ]
    shared = (
        tag
        for volume in launched
        for tag in volume.tags.items()
        if all(tag in other.tags.items() for other in launched)
    )
    # A kept volume has a `Name` of its own.
    wanted = {key: value for key, value in shared if key != NAME_TAG and not key.lower().startswith(RESERVED)}

    # Stay within EC2's limit, and leave room for the tag of a retirement. A changed value takes no room.
    room = max(0, MOST_TAGS - len({*present, RETIRED_TAG}))
    new_keys = sorted(wanted.keys() - present.keys())[:room]
    existing_keys = (key for key in wanted if key in present)
    return {key: wanted[key] for key in (*new_keys, *existing_keys) if present.get(key) != wanted[key]}


@dataclass(frozen=True, slots=True)
class Owner:
    """The cluster that kept volumes belong to.

    The name alone does not identify it, because two clusters may have the same name in different buckets.
    """

    cluster: str
    bucket: str  # BUCKET/PREFIX, or BUCKET

    @classmethod
    def of(cls, cluster: str, bucket: str, prefix: str) -> Owner:
        return cls(cluster, f"{bucket}/{prefix}" if prefix else bucket)

    @property
    def tags(self) -> dict[str, str]:
        return {CLUSTER_TAG: self.cluster, BUCKET_TAG: self.bucket}

    def tags_of_new_volume(self, instance: InstanceId) -> dict[str, str]:
        """Return the agent's own tags for a volume that this instance creates."""
        return {**self.tags, CREATED_FOR_TAG: instance, NAME_TAG: f"{self.cluster}-etcd-data"}

    def owns(self, volume: EbsVolume) -> bool:
        """Return whether the volume has both of this cluster's tags."""
        return self.tags.items() <= volume.tags.items()


class VolumeRefused(Refused):
    """EC2 refused a call because of a volume, a device name or a quota, and not for lack of a permission."""

    def __init__(self, detail: str) -> None:
        super().__init__(detail, UnknownReason.OURS)


class VolumeBusy(VolumeRefused):
    """The volume is not in the state that the call needs: it is attached, being created, or not known to EC2."""


class DeviceTaken(VolumeRefused):
    """The instance has another volume under this device name."""


class TokenSpent(VolumeRefused):
    """CreateVolume cannot use this ClientToken again: its volume was deleted, or was created with other settings."""


class OverQuota(VolumeRefused):
    """The account, or the instance type, allows no further volume."""
