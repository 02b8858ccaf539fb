"""Decides whether a data volume is new: created for this launch of the instance, and not written before this boot.

A new EBS volume may read as random bytes, just like a disk of encrypted data. So its content cannot show that it is
safe to format, and its history must. For a launch template's volume, that is when it was created and attached. A kept
volume is created after the launch, so its tags and its ledger count instead.
"""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.aws.ebs import EbsVolume, Owner
from agent.model.bucket.kept_volumes import Ledger, entry_of
from agent.model.ids import InstanceId
from agent.model.units import timestamp

EARLIEST = timedelta(seconds=-10)
"""How long before the launch a new volume may date from: launch times are whole seconds, and AWS's clocks differ."""

LATEST = timedelta(minutes=1)
"""EC2 creates and attaches the volumes of a launch template within seconds of the launch."""


@dataclass(frozen=True, slots=True)
class Volume:
    """An EBS volume that is attached to this instance."""

    id: str
    created_at: datetime
    attached_at: datetime
    copy_of: str = ""  # the snapshot or the volume that it was created from
    shared_with: tuple[InstanceId, ...] = ()  # the other instances that it is attached to
    is_kept: bool = False  # its tags say that `volumes attach` created it


@dataclass(frozen=True, slots=True)
class Launch:
    """The instance's latest start: its first launch, or a start from the state `stopped`."""

    instance: InstanceId
    at: datetime
    other_boots: tuple[datetime, ...]  # the earlier boots that the root volume has recorded


def why_not_new(volume: Volume, others: tuple[Volume, ...], launch: Launch) -> str | None:
    """Return the first reason why the volume might hold data, or None if it is new.

    `others` are the instance's other volumes, including the root volume.
    """
    if volume.copy_of:
        return f"it was created from {volume.copy_of}"
    if volume.shared_with:
        return f"it is attached to {', '.join(volume.shared_with)}, too"

    launched = f"{launch.instance} was launched at {timestamp(launch.at)}"
    if not _is_at_launch(launch, volume.created_at):
        return f"it was created at {timestamp(volume.created_at)}, and {launched}"

    # The other volumes count too: a root volume that was attached later is a replacement, and has no record of the
    # earlier boots.
    for attached in (volume, *others):
        if not _is_at_launch(launch, attached.attached_at):
            return f"{attached.id} was attached at {timestamp(attached.attached_at)}, and {launched}"

    boots = [boot for boot in launch.other_boots if boot >= launch.at]  # earlier ones cannot have used this volume
    if boots:
        return f"{launch.instance} has booted before, at {timestamp(min(boots))}"

    return None


def why_kept_is_not_new(volume: EbsVolume, owner: Owner, ledger: Ledger) -> str | None:
    """Return the first reason why a kept volume might hold data, or None if it is new."""
    if not owner.owns(volume):
        return f"its tags do not name the cluster {owner.cluster} in {owner.bucket}"
    if volume.created_for is None:
        return "`volumes attach` did not create it"
    if volume.copy_of:
        return f"it was created from {volume.copy_of}"
    if volume.multi_attach:
        return "it allows Multi-Attach"

    # An agent writes the ledger's entry before it starts etcd on a volume. So without an entry, etcd never ran on it.
    entry = entry_of(ledger, volume.id)
    if entry is not None:
        return f"the ledger says that {entry.instance} used it in generation {entry.generation}"

    return None


def _is_at_launch(launch: Launch, moment: datetime) -> bool:
    return EARLIEST <= moment - launch.at <= LATEST
