"""EBS as AWS documents it: volumes and attachments pass through their states, and EC2 refuses what moto accepts.

moto stores the volumes and implements the protocol. `install` replaces its handlers. The delays are in `Pace`, and the
faults are switches of `lab.refusals`. A volume's data is in `lab.aws.ec2.volume_folders`.

The caller holds the cloud's lock. Times are monotonic seconds.
"""

import copy
import time
from collections import deque
from collections.abc import Callable, Mapping
from functools import partialmethod
from typing import Any

from moto.core.responses import ActionResult, EmptyResult
from moto.ec2.exceptions import EC2ClientError
from moto.ec2.models import elastic_block_store as models
from moto.ec2.models.instances import Instance
from moto.ec2.responses.elastic_block_store import ElasticBlockStore
from moto.ec2.utils import generic_filter
from werkzeug.exceptions import ServiceUnavailable

from lab import refusals
from lab.aws.answers import error_body
from lab.aws.ec2 import launch_volumes
from lab.aws.ec2.volume_folders import VolumeFolders
from lab.spec import LabSpec, Pace

_create_volume = ElasticBlockStore.create_volume
_create_snapshot = ElasticBlockStore.create_snapshot


class Attachment(models.VolumeAttachment):
    """An attachment, which is `attaching`, `attached`, `detaching` or `busy`."""

    def __init__(self, volume: Any, instance: Any, device: str, _status: str) -> None:
        super().__init__(volume, instance, device, "attaching")
        self.since = time.monotonic()
        self.forced = False
        self.delete_on_termination = False
        self.terminated_at: float | None = None

    def enter(self, status: str, now: float) -> None:
        self.status, self.since = status, now


class Volume(models.Volume):
    """A volume that can also be `creating`, `deleting` or in `error`."""

    phase = ""
    """Empty: the volume is `available` or `in-use`."""
    since = 0.0

    @property
    def status(self) -> str:
        return self.phase or super().status


class Ebs:
    """The volumes of a lab."""

    def __init__(self, ec2: Any, spec: Callable[[], LabSpec], folders: VolumeFolders) -> None:
        self._ec2 = ec2
        self._spec = spec
        self._folders = folders
        self._tokens: dict[str, tuple[Mapping[str, Any], Volume]] = {}
        """The request and the volume of each ClientToken."""
        self._taken: dict[str, str] = {}
        """With `device-taken`: the device name that each instance cannot use."""
        self._history: dict[str, deque[tuple[float, Any]]] = {}
        """What each volume looked like from a time on; None: deleted. DescribeVolumes answers from this."""

    def install(self) -> None:
        """Replace moto's classes and handlers. Call this before the first request; it affects the whole process."""
        vars(models).update(Volume=Volume, VolumeAttachment=Attachment)
        handlers = (self.create_volume, self.attach_volume, self.detach_volume, self.delete_volume)
        for handler in (*handlers, self.describe_volumes, self.create_snapshot):
            setattr(ElasticBlockStore, handler.__name__, partialmethod(_handle, handler))
        Instance.teardown_defaults = _delete_on_termination  # type: ignore[assignment, method-assign]

    @property
    def _refusals(self) -> Mapping[str, str]:
        return refusals.read(self._spec().refusals)

    def attached_to(self, volume_id: str) -> str | None:
        """Return the instance that has the volume's block device, or None."""
        attachment = getattr(self._ec2.volumes.get(volume_id), "attachment", None)
        return None if attachment is None or attachment.status == "attaching" else str(attachment.instance.id)

    # ---- the passing of time -----------------------------------------------------------------------------------------

    def settle(self, now: float) -> None:
        """Advance every volume and attachment that is due."""
        pace = self._spec().pace
        on = self._refusals
        for volume in list(self._ec2.volumes.values()):
            if volume.snapshot_id is None:  # as on AWS, it is empty for none
                is_root = volume.attachment is not None and volume.attachment.device == launch_volumes.ROOT
                volume.snapshot_id = launch_volumes.IMAGE_SNAPSHOT if is_root else ""
            if not _is_down(volume, on):
                self._settle_volume(volume, now, pace, on)
                if volume.attachment is not None:
                    self._settle_attachment(volume.attachment, now, pace, on)

        self._record(now, pace.volume_lag_s)

    def _settle_volume(self, volume: Volume, now: float, pace: Pace, on: Mapping[str, str]) -> None:
        if volume.phase == "creating" and now >= volume.since + pace.creating_s and "stuck-creating" not in on:
            volume.phase = "error" if "volume-error" in on else ""
        if volume.phase == "deleting" and now >= volume.since + pace.deleting_s:
            del self._ec2.volumes[volume.id]
            self._folders.erase(volume.id)

    def _settle_attachment(self, attachment: Attachment, now: float, pace: Pace, on: Mapping[str, str]) -> None:
        """Advance an attachment whose delay has passed. A terminated instance releases it after `pace.releasing_s`."""
        instance = attachment.instance
        attachment.delete_on_termination = instance.block_device_mapping[attachment.device].delete_on_termination
        if instance.state == "terminated" and attachment.terminated_at is None:
            attachment.terminated_at = now

        is_released = attachment.terminated_at is not None and now >= attachment.terminated_at + pace.releasing_s
        if is_released and attachment.status in ("attaching", "attached"):
            attachment.enter("detaching", now)
        if attachment.status == "attaching":
            is_stuck = "stuck-attaching" in on and not attachment.delete_on_termination
            if now >= attachment.since + pace.attaching_s and not is_stuck:
                attachment.enter("attached", now)
        elif attachment.status != "attached":
            self._settle_detaching(attachment, now, pace, on)
        if attachment.volume.attachment is attachment:
            instance.block_device_mapping[attachment.device].status = attachment.status.replace("busy", "detaching")

    def _settle_detaching(self, attachment: Attachment, now: float, pace: Pace, on: Mapping[str, str]) -> None:
        is_mounted = self._folders.mounted_by(attachment.volume.id) == attachment.instance.id
        is_busy = is_mounted and attachment.terminated_at is None and not attachment.forced
        attachment.status = "busy" if is_busy else "detaching"
        is_stuck = is_busy or ("stuck-detaching" in on and not attachment.forced)
        if now >= attachment.since + pace.detaching_s and not is_stuck:
            del attachment.instance.block_device_mapping[attachment.device]
            attachment.volume.attachment = None

    def _record(self, now: float, lag_s: float) -> None:
        for volume_id in [*self._history, *(each for each in self._ec2.volumes if each not in self._history)]:
            volume = self._ec2.volumes.get(volume_id)
            history = self._history.setdefault(volume_id, deque())
            if not history or _states(history[-1][1]) != _states(volume):
                history.append((now, _frozen(volume)))
            while len(history) > 1 and history[1][0] <= now - lag_s:
                history.popleft()
            if history[0][1] is None:
                del self._history[volume_id]

    def _as_of(self, moment: float) -> list[Any]:
        seen = ([volume for at, volume in history if at <= moment] for history in self._history.values())
        return [each[-1] for each in seen if each and each[-1] is not None]

    # ---- the protocol ------------------------------------------------------------------------------------------------

    def create_volume(self, response: Any, sent: Mapping[str, Any]) -> ActionResult:
        """Create a volume, or return the one that an equal request with the same token created."""
        token = sent.get("ClientToken", "")
        if token in self._tokens:
            before, volume = self._tokens[token]
            # EC2 gives the same error for the token of a volume that was deleted.
            if before != sent or volume.phase == "deleting" or volume.id not in self._ec2.volumes:
                raise EC2ClientError("IdempotentParameterMismatch", "The client token was used with other parameters.")
            return ActionResult(volume)

        _refuse_in_lost_zone(sent.get("AvailabilityZone", ""), self._refusals)
        if "volume-limit" in self._refusals:
            raise EC2ClientError("VolumeLimitExceeded", "You have exceeded your maximum storage limit in this region.")

        known = set(self._ec2.volumes)
        result: ActionResult = _create_volume(response)
        (volume,) = (each for name, each in self._ec2.volumes.items() if name not in known)
        volume.phase, volume.since = "creating", time.monotonic()
        if volume.snapshot_id:
            self._folders.copy(volume.snapshot_id, volume.id)
        if token:
            self._tokens[token] = (sent, volume)

        return result

    def attach_volume(self, response: Any, sent: Mapping[str, Any]) -> ActionResult:
        """Begin to attach a volume. The lab attaches even a Multi-Attach volume to one instance only."""
        volume = self._ec2.get_volume(sent["VolumeId"])
        instance = self._ec2.get_instance(sent["InstanceId"])
        device = sent["Device"]
        response.error_on_dryrun()
        _refuse_in_lost_zone(volume.availability_zone, self._refusals)
        if volume.availability_zone != instance.placement.zone:
            text = f"The volume '{volume.id}' is not in the same availability zone as instance '{instance.id}'"
            raise EC2ClientError("InvalidVolume.ZoneMismatch", text)
        if volume.attachment is not None:
            raise EC2ClientError("VolumeInUse", f"{volume.id} is already attached to an instance")
        if volume.phase:
            raise EC2ClientError("IncorrectState", f"{volume.id} is not 'available'.")
        if instance.state not in ("running", "stopped"):
            raise EC2ClientError("IncorrectState", f"Instance '{instance.id}' is not 'running'.")
        if "attachment-limit" in self._refusals:
            raise EC2ClientError("AttachmentLimitExceeded", f"{instance.id} has reached its limit of attachments.")

        taken = [*instance.block_device_mapping]
        if "device-taken" in self._refusals:
            taken.append(self._taken.setdefault(instance.id, device))  # the first name requested stays taken
        if _device_suffix(device) in map(_device_suffix, taken):
            text = f"Invalid value '{device}' for unixDevice. Attachment point {device} is already in use"
            raise EC2ClientError("InvalidParameterValue", text)

        return _described(self._ec2.attach_volume(volume.id, instance.id, device))

    def detach_volume(self, response: Any, sent: Mapping[str, Any]) -> ActionResult:
        """Begin to detach a volume. While it is mounted it stays `busy`, unless the request forces it."""
        volume = self._ec2.get_volume(sent["VolumeId"])
        attachment = volume.attachment
        response.error_on_dryrun()
        _refuse_in_lost_zone(volume.availability_zone, self._refusals)
        if attachment is None:
            raise EC2ClientError("IncorrectState", f"Volume '{volume.id}' is in the '{volume.status}' state.")

        instance = sent.get("InstanceId", attachment.instance.id)
        device = sent.get("Device", attachment.device)
        if (instance, device) != (attachment.instance.id, attachment.device):
            raise EC2ClientError("InvalidAttachment.NotFound", f"{volume.id} is not attached to {instance} at {device}")
        if device == launch_volumes.ROOT and attachment.instance.state != "stopped":
            raise EC2ClientError("IncorrectState", f"Unable to detach root volume '{volume.id}' from '{instance}'")

        attachment.forced |= bool(sent.get("Force"))
        if attachment.status in ("attaching", "attached"):
            attachment.enter("detaching", time.monotonic())

        return _described(attachment)

    def delete_volume(self, response: Any, sent: Mapping[str, Any]) -> ActionResult:
        """Begin to delete a volume that is not attached."""
        volume = self._ec2.get_volume(sent["VolumeId"])
        response.error_on_dryrun()
        _refuse_in_lost_zone(volume.availability_zone, self._refusals)
        if volume.attachment is not None:
            text = f"Volume {volume.id} is currently attached to {volume.attachment.instance.id}"
            raise EC2ClientError("VolumeInUse", text)
        if volume.phase != "deleting":
            volume.phase, volume.since = "deleting", time.monotonic()
        return EmptyResult()

    def describe_volumes(self, _response: Any, sent: Mapping[str, Any]) -> ActionResult:
        """List the volumes as they were `volume_lag_s` ago, with the tags that they have now."""
        lag_s = self._spec().pace.volume_lag_s
        wanted = sent.get("VolumeIds", ())
        found = self._as_of(time.monotonic() - lag_s) if lag_s else list(self._ec2.volumes.values())
        if unknown := sorted(set(wanted) - {each.id for each in found}):
            raise EC2ClientError("InvalidVolume.NotFound", f"The volume '{unknown[0]}' does not exist.")
        filters = {each["Name"]: each.get("Values", []) for each in sent.get("Filters", ())}
        named = [each for each in found if not wanted or each.id in wanted]
        return ActionResult({"Volumes": generic_filter(filters, named)})

    def create_snapshot(self, response: Any, sent: Mapping[str, Any]) -> ActionResult:
        """Take an EBS snapshot, which holds the volume's data as of this call."""
        known = set(self._ec2.snapshots)
        result: ActionResult = _create_snapshot(response)
        (snapshot,) = set(self._ec2.snapshots) - known
        self._folders.copy(sent["VolumeId"], snapshot)
        return result


def _handle(response: Any, handler: Callable[[Any, Mapping[str, Any]], ActionResult]) -> ActionResult:
    return handler(response, dict(response.params))


def _delete_on_termination(instance: Any) -> None:
    """Delete the volumes that end with their instance. The others stay attached until `settle` releases them."""
    for device, mapped in list(instance.block_device_mapping.items()):
        if mapped.delete_on_termination:
            instance.ec2_backend.detach_volume(mapped.volume_id, instance.id, device)
            instance.ec2_backend.delete_volume(mapped.volume_id)


def _described(attachment: Any) -> ActionResult:
    names = {"VolumeId": attachment.volume.id, "InstanceId": attachment.instance.id, "Device": attachment.device}
    return ActionResult({**names, "State": attachment.status, "AttachTime": attachment.attach_time})


def _device_suffix(device: str) -> str:
    """Return what identifies an attachment point: /dev/sdf and xvdf are the same."""
    return device.removeprefix("/dev/").removeprefix("sd").removeprefix("xvd")


def _is_down(volume: Volume, on: Mapping[str, str]) -> bool:
    return refusals.is_zone_down(volume.availability_zone or "", on)


def _refuse_in_lost_zone(zone: str, on: Mapping[str, str]) -> None:
    """Fail the call. AWS names no error code for a zone that is down, so use the general `Unavailable`."""
    if refusals.is_zone_down(zone, on):
        body = error_body("ec2", 503, "Unavailable", "The service is unavailable. Please try again shortly.")
        raise ServiceUnavailable(body.decode())


def _states(volume: Any) -> object:
    return volume and (
        volume.status,
        [(attachment.instance.id, attachment.status) for attachment in volume.attachments],
    )


def _frozen(volume: Any) -> Any:
    """Return a copy of the volume that keeps its present states."""
    frozen = copy.copy(volume)
    if frozen is not None:
        frozen.attachment = copy.copy(volume.attachment)
    return frozen
