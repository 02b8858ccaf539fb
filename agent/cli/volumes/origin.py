"""Reads the history of a data volume, for `new-volume`. From it, `plan.freshness` decides whether the volume is new.

EC2 says when the instance was launched, and when each of its volumes was created and attached. A folder on the root
disk says whether the instance has booted before. No settings are needed, so the clients are built here, not in
`wiring`.

A fact that is missing from a response raises `Unavailable`, on which `new-volume` tries again. EC2 may list a volume
later than the kernel does, so the next response may have the fact.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from agent.aws.ec2_instances import tags_of
from agent.aws.errors import ApiCall
from agent.aws.imds import Imds, endpoint_from
from agent.aws.proxies import imds_without_proxy
from agent.aws.session import Aws
from agent.cli.volumes.plan.freshness import Launch, Volume
from agent.model.addresses import family_of
from agent.model.aws.ebs import CREATED_FOR_TAG
from agent.model.faults import Refused, Unavailable
from agent.model.ids import InstanceId
from agent.model.known import UnknownReason
from agent.model.observation import Me
from agent.system.routes import botocore_environment, routes

BOOTS = Path("/var/lib/etcd-data-volume/boots")
"""One file per boot, named after the boot ID. Written by systemd-tmpfiles (packer/image/root/etc/tmpfiles.d)."""


@dataclass(frozen=True, slots=True)
class AttachedVolume:
    """The requested volume, the instance's other volumes, and the launch to compare their timestamps with."""

    volume: Volume
    others: tuple[Volume, ...]
    launch: Launch


def attached_here(volume_id: str, boots: Path) -> AttachedVolume:
    """Return the facts about a volume of the instance on which this runs.

    This changes `os.environ`: botocore reads from there which endpoints to use, and which to reach without a proxy.
    """
    imds = Imds(endpoint_from(os.environ))
    me = imds.me()
    endpoint_variables = botocore_environment(os.environ, routes(), family_of(me.private_ip))
    os.environ.update(endpoint_variables | imds_without_proxy(os.environ))
    return attached(Aws(os.environ.get("AWS_REGION") or imds.region()), me, volume_id, boots)


def attached(aws: Aws, me: Me, volume_id: str, boots: Path) -> AttachedVolume:
    """Return the facts about the volume and its instance. Raise Unavailable or Refused if any cannot be read."""
    volumes = {listed.id: listed for listed in _volumes(aws, me.instance)}
    volume = volumes.pop(volume_id, None)
    if volume is None:
        raise Unavailable(UnknownReason.MALFORMED, f"EC2 does not list {volume_id} as attached to {me.instance}")

    # A kept volume is judged by its ledger, not by the boots. So a missing folder of boots must not fail its check.
    other_boots = () if volume.is_kept else tuple(_other_boots(boots, me.boot_id))
    launch = Launch(me.instance, _launched_at(aws, me.instance), other_boots)
    return AttachedVolume(volume, tuple(volumes.values()), launch)


def _launched_at(aws: Aws, instance: InstanceId) -> datetime:
    """Return the time of the instance's latest start. EC2 resets it when a stopped instance starts again."""
    request = ApiCall("ec2", "DescribeInstances")
    answer = aws.call(request, InstanceIds=[instance])
    instances = [raw for reservation in answer.get("Reservations", ()) for raw in reservation.get("Instances", ())]
    return _time(request, instances[0] if instances else {}, "LaunchTime")


def _volumes(aws: Aws, instance: InstanceId) -> Iterator[Volume]:
    """Yield all volumes that are attached to the instance, including the root volume."""
    request = ApiCall("ec2", "DescribeVolumes")
    answer = aws.call(request, Filters=[{"Name": "attachment.instance-id", "Values": [instance]}])
    # The check must see every volume. An instance can have far fewer than fit on a page, so a second page is an error.
    if answer.get("NextToken"):
        raise Unavailable(UnknownReason.MALFORMED, f"the answer to {request} has more than one page")

    for raw in answer.get("Volumes", ()):
        attachments = {
            raw_attachment.get("InstanceId"): raw_attachment for raw_attachment in raw.get("Attachments", ())
        }
        attachment = attachments.pop(instance, {})  # those that remain belong to other instances
        yield Volume(
            id=str(raw.get("VolumeId")),
            created_at=_time(request, raw, "CreateTime"),
            attached_at=_time(request, attachment, "AttachTime"),
            copy_of=raw.get("SnapshotId") or raw.get("SourceVolumeId") or "",
            shared_with=tuple(InstanceId(str(other)) for other in attachments),
            is_kept=CREATED_FOR_TAG in tags_of(raw),  # `volumes attach` sets this tag on the volumes that it creates
        )


def _time(request: ApiCall, raw: Mapping[str, Any], name: str) -> datetime:
    """Return the timestamp in the field `name`, in UTC. Raise Unavailable if the response lacks it."""
    moment = raw.get(name)
    if not isinstance(moment, datetime):
        raise Unavailable(UnknownReason.MALFORMED, f"the answer to {request} has no {name}")
    return moment.astimezone(UTC)


def _other_boots(folder: Path, boot_id: str) -> Iterator[datetime]:
    """Yield the times of all boots in `folder` except the present one, which has the ID `boot_id`.

    Raise Refused if the present boot has no file. Boots are then not being noted, and an earlier one could be missing.
    """
    try:
        boots = {path.name: datetime.fromtimestamp(path.stat().st_mtime, UTC) for path in folder.iterdir()}
    except OSError as error:
        raise Refused(f"the record of this instance's boots cannot be read: {error}", UnknownReason.OURS) from error
    # systemd names the file after the boot ID without its hyphens.
    if boots.pop(boot_id.replace("-", ""), None) is None:
        raise Refused(f"{folder} has no record of this boot", UnknownReason.OURS)
    yield from boots.values()
