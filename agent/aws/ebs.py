"""The EBS client: lists, creates, attaches, detaches, tags and deletes one cluster's kept volumes.

- A listing is used with all of its pages or not at all.
- What a filter has selected is compared again here, because EC2's filters take `*` as a wildcard.
- A detachment is never forced. It names the instance, so it fails if the volume has passed to another instance.
"""

import hashlib
from collections.abc import Mapping, Sequence
from datetime import UTC
from itertools import batched
from typing import Any

from agent.aws.ec2_instances import IDS_PER_CALL, tags_of
from agent.aws.errors import ApiCall
from agent.aws.pages import items
from agent.aws.session import Aws
from agent.model.aws import ebs
from agent.model.faults import Unavailable
from agent.model.ids import InstanceId, VolumeId
from agent.model.known import UnknownReason

DESCRIBE = ApiCall("ec2", "DescribeVolumes")
PAGE_SIZE = 500


class Ebs:
    """Implements `agent.cli.volumes.clients.Volumes` and `agent.interfaces.VolumeTags` on AWS.

    `owner` is the cluster. Its tags mark a volume as one of that cluster's kept volumes.
    """

    def __init__(self, aws: Aws, owner: ebs.Owner, kms_key_id: str = "") -> None:
        self._aws = aws
        self.owner = owner
        self._kms_key_id = kms_key_id

    def listed(self, zone: str | None = None) -> tuple[ebs.EbsVolume, ...]:
        """Return the volumes that have the cluster's tags, in one zone or in all, sorted by ID."""
        filters = {f"tag:{key}": [value] for key, value in self.owner.tags.items()}
        matching = described(self._aws, filters | ({} if zone is None else {"availability-zone": [zone]}))
        return tuple(volume for volume in matching if self.owner.owns(volume) and zone in (None, volume.zone))

    def attached_to(self, instance: InstanceId) -> tuple[ebs.EbsVolume, ...]:
        """Return all volumes of the instance, whatever their tags."""
        matching = described(self._aws, {"attachment.instance-id": [instance]})
        return tuple(volume for volume in matching if volume.attachment_to(instance) is not None)

    def known(self, volumes: Sequence[VolumeId]) -> tuple[ebs.EbsVolume, ...]:
        """Return those of the volumes that EC2 lists, whatever their tags. An unknown ID does not fail the call."""
        chunks = batched(volumes, IDS_PER_CALL, strict=False)
        return tuple(
            volume for ids in chunks for volume in described(self._aws, {"volume-id": ids}) if volume.id in ids
        )

    def create(
        self, instance: InstanceId, zone: str, size: ebs.VolumeSize, number: int, user_tags: Mapping[str, str]
    ) -> VolumeId:
        """Create a volume for the instance, with the agent's tags and `user_tags`, and return its ID.

        `number` counts the instance's requests, and is part of EC2's client token. A repeated call with the same number
        and tags returns the same volume, so a lost reply creates no second one. If that volume was deleted or has other
        settings, the call raises `TokenSpent`. The caller then passes another number.
        """
        request = ApiCall("ec2", "CreateVolume", f"a {size.type} volume of {size.gib} GiB in {zone}")
        tags = {**user_tags, **self.owner.tags_of_new_volume(instance)}
        optional = {"Iops": size.iops, "Throughput": size.throughput_mib_s, "KmsKeyId": self._kms_key_id}

        # EC2 limits the client token to 64 characters. So it names the bucket and the cluster only by a digest.
        cluster_digest = hashlib.sha256(f"{self.owner.bucket}/{self.owner.cluster}".encode()).hexdigest()[:16]

        # A request without the user's tags may follow a refused one with them. AWS does not say whether a refusal
        # spends a token, so the two never share one.
        token = f"{instance}-{cluster_digest}-{number}{'-tagged' if user_tags else ''}"

        answer = self._aws.call(
            request,
            ClientToken=token,
            AvailabilityZone=zone,
            VolumeType=size.type,
            Size=size.gib,
            Encrypted=True,
            TagSpecifications=[{"ResourceType": "volume", "Tags": [{"Key": k, "Value": v} for k, v in tags.items()]}],
            **{name: value for name, value in optional.items() if value},
        )

        if not answer.get("VolumeId"):
            raise Unavailable(UnknownReason.MALFORMED, f"the answer to {request} names no volume: is this AWS?")
        return VolumeId(answer["VolumeId"])

    def attach(self, volume: VolumeId, instance: InstanceId, device: str) -> None:
        """Start the attachment. EC2 keeps a volume that was attached this way when the instance is terminated."""
        self._aws.call(ApiCall("ec2", "AttachVolume", volume), VolumeId=volume, InstanceId=instance, Device=device)

    def detach(self, volume: VolumeId, instance: InstanceId) -> None:
        self._aws.call(ApiCall("ec2", "DetachVolume", volume), VolumeId=volume, InstanceId=instance)

    def show_retired(self, volume: VolumeId, retired: bool) -> None:
        """Set or delete the tag that shows a volume as retired. Only the ledger decides whether it is."""
        operation, value = ("CreateTags", {"Value": "true"}) if retired else ("DeleteTags", {})
        self._aws.call(ApiCall("ec2", operation, volume), Resources=[volume], Tags=[{"Key": ebs.RETIRED_TAG, **value}])

    def add_tags(self, volume: VolumeId, tags: Mapping[str, str]) -> None:
        listed = [{"Key": key, "Value": value} for key, value in tags.items()]
        self._aws.call(ApiCall("ec2", "CreateTags", volume), Resources=[volume], Tags=listed)

    def delete(self, volume: VolumeId) -> None:
        """Delete a volume that is not attached. The instance role does not allow this."""
        self._aws.call(ApiCall("ec2", "DeleteVolume", volume), VolumeId=volume)


def described(aws: Aws, filters: Mapping[str, Sequence[str]]) -> list[ebs.EbsVolume]:
    """Return the volumes that match the filters, each once, sorted by ID."""
    asked = [{"Name": name, "Values": list(values)} for name, values in filters.items()]
    by_id = {
        volume.id: volume
        for volume in map(_volume, items(aws, DESCRIBE, "Volumes", Filters=asked, MaxResults=PAGE_SIZE))
    }
    return [by_id[volume_id] for volume_id in sorted(by_id)]


def _volume(raw: Mapping[str, Any]) -> ebs.EbsVolume:
    """Parse EC2's description of a volume, without its ended attachments. Raise Unavailable if it is malformed."""
    try:
        attachments = map(_attachment, raw.get("Attachments", ()))
        return ebs.EbsVolume(
            id=VolumeId(raw["VolumeId"]),
            zone=raw["AvailabilityZone"],
            state=ebs.VolumeState(raw["State"]),
            size=ebs.VolumeSize(raw["VolumeType"], raw["Size"], raw.get("Iops") or 0, raw.get("Throughput") or 0),
            created_at=raw["CreateTime"].astimezone(UTC),
            tags=tags_of(raw),
            attachments=tuple(
                attachment for attachment in attachments if attachment.state is not ebs.AttachmentState.DETACHED
            ),
            copy_of=raw.get("SnapshotId") or raw.get("SourceVolumeId") or "",
            multi_attach=bool(raw.get("MultiAttachEnabled")),
            encrypted=bool(raw.get("Encrypted")),
        )
    except (KeyError, ValueError) as error:
        message = f"EC2 describes {raw.get('VolumeId', 'a volume')} in an unexpected format: {error!r}"
        raise Unavailable(UnknownReason.MALFORMED, message) from error


def _attachment(raw: Mapping[str, Any]) -> ebs.Attachment:
    """Parse an attachment. For a resource that AWS manages, the instance and the device are ""."""
    return ebs.Attachment(
        InstanceId(raw.get("InstanceId") or ""),
        raw.get("Device") or "",
        ebs.AttachmentState(raw["State"]),
        bool(raw.get("DeleteOnTermination")),
    )
