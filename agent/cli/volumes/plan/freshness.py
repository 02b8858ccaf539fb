"""Decides whether a data volume is new: created for this launch of the instance, and not written before this boot.

A new EBS volume may read as random bytes, just like a disk of encrypted data. So its content cannot show that it is
safe to format, and its history must. A wrong "new" destroys data, so any doubt counts against the volume.

- `why_not_new` judges a launch template's volume, by when it was created and attached, and by earlier boots.
- `why_kept_is_not_new` judges a kept volume, by its tags and its ledger, because it is created after the launch.

The boot script itself checks that nothing was written to the volume during this boot.
"""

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

    # A volume from before the launch may have served another instance, or this one before it was stopped.
    launched = f"{launch.instance} was launched at {timestamp(launch.at)}"
    if not _is_at_launch(launch, volume.created_at):
        return f"it was created at {timestamp(volume.created_at)}, and {launched}"

    # Every volume of the instance must have been attached at the launch. A root volume that was attached later is a
    # replacement. It lacks the files of the earlier boots, so the test of the boots below would prove nothing.
    for attached in (volume, *others):
        if not _is_at_launch(launch, attached.attached_at):
            return f"{attached.id} was attached at {timestamp(attached.attached_at)}, and {launched}"

    # A reboot does not change the launch time, so only these files show that an earlier boot may have written data.
    # Boots before the launch are ignored: the volume was created at the launch, so they cannot have used it.
    boots = [boot for boot in launch.other_boots if boot >= launch.at]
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
    # That is wrong if the bucket has lost the ledger, which this check cannot detect.
    entry = entry_of(ledger, volume.id)
    if entry is not None:
        return f"the ledger says that {entry.instance} used it in generation {entry.generation}"

    return None


def _is_at_launch(launch: Launch, moment: datetime) -> bool:
    return EARLIEST <= moment - launch.at <= LATEST
