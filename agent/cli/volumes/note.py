"""A note on the root volume of the kept volume that this instance uses, so that a reboot needs no answer from EC2.

The note counts only for the same instance and cluster, and only while the kernel has a disk with that serial number.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from agent.model.aws.ebs import Owner
from agent.model.ids import InstanceId, VolumeId
from agent.model.limits import DOCUMENT
from agent.system import bounded_reads, durable_files

BLOCK_DEVICES = Path("/sys/block")


@dataclass(frozen=True, slots=True)
class Note:
    """The note in one file."""

    path: Path
    instance: InstanceId
    owner: Owner
    block_devices: Path = BLOCK_DEVICES

    def volume(self) -> VolumeId | None:
        """Return the noted volume if it is still attached. On Nitro, the serial number is the ID without its hyphen."""
        noted = _text(self.path)
        serials = (_text(path).strip() for path in self.block_devices.glob("*/device/serial"))
        present = (VolumeId(f"vol-{serial.removeprefix('vol').lstrip('-')}") for serial in serials)
        return next((volume_id for volume_id in present if noted == self._line(volume_id)), None)

    def write(self, volume: VolumeId) -> None:
        durable_files.write(self.path, self._line(volume))

    def delete(self) -> None:
        with suppress(OSError):  # a stale note is harmless once the kernel has lost the disk
            self.path.unlink()

    def _line(self, volume: VolumeId) -> str:
        return f"{volume} {self.instance} {self.owner.bucket}/{self.owner.cluster}\n"


def _text(path: Path) -> str:
    try:
        return bounded_reads.file(path, DOCUMENT).decode()
    except (OSError, ValueError):
        return ""
