"""Remembers which kept volume this instance uses, so that a reboot works while EC2 does not answer.

The note is a one-line file on the instance's root volume. `volumes attach` writes it, and reads it at the next boot.
`volumes detach` deletes it.

The note names the volume, the instance and the cluster, so a copy of the file on another instance has no effect. It
also counts only while the kernel has a disk whose serial number is that volume's ID. Ignoring a note is always safe:
`volumes attach` then waits for EC2's answer.
"""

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
    """The note in the file `path`. It is valid only if it names this `instance`, and `owner` as the cluster."""

    path: Path
    instance: InstanceId
    owner: Owner
    block_devices: Path = BLOCK_DEVICES

    def volume(self) -> VolumeId | None:
        """Return the noted volume if the note is valid and the kernel still has that disk, or else None."""
        noted = _text(self.path)

        # On Nitro, vol-0abc has the serial number vol0abc. A serial number that has the hyphen is accepted too.
        serials = (_text(path).strip() for path in self.block_devices.glob("*/device/serial"))
        present = (VolumeId(f"vol-{serial.removeprefix('vol').lstrip('-')}") for serial in serials)
        # The note is not parsed. It must equal the line that `write` would produce for one of the present disks.
        return next((volume_id for volume_id in present if noted == self._line(volume_id)), None)

    def write(self, volume: VolumeId) -> None:
        durable_files.write(self.path, self._line(volume))

    def delete(self) -> None:
        with suppress(OSError):  # a stale note is harmless once the kernel has lost the disk
            self.path.unlink()

    def _line(self, volume: VolumeId) -> str:
        return f"{volume} {self.instance} {self.owner.bucket}/{self.owner.cluster}\n"


def _text(path: Path) -> str:
    """Return the file's text. An unreadable file gives "", which matches no volume."""
    try:
        return bounded_reads.file(path, DOCUMENT).decode()
    except OSError, ValueError:
        return ""
