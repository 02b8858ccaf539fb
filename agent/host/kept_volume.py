"""The two files through which the agent and the privileged units of a kept volume talk to each other.

- `volumes attach` writes the volume's ID to `volumes.id_file` before the volume is mounted.
- The agent creates `DATA_ROOT/handover-BOOT`, for which etcd-volume-handover.path waits. BOOT is the kernel's boot ID,
  so the request means nothing to the next instance.
"""

import re
from pathlib import Path

from agent.model.faults import Refused
from agent.model.ids import VOLUME_ID, VolumeId
from agent.model.known import UnknownReason
from agent.model.limits import DOCUMENT
from agent.system import bounded_reads, durable_files


def attached(id_file: Path) -> VolumeId:
    """Return the ID of the attached volume. Raise Refused if it is unknown: etcd must not start on another disk."""
    hint = "volumes.kept is set, so etcd-kept-volume.service must run before the agent"
    try:
        text = bounded_reads.file(id_file, DOCUMENT).decode().strip()
    except (OSError, ValueError) as error:
        raise Refused(f"{id_file} cannot be read ({error}): {hint}", UnknownReason.OURS) from error
    if re.fullmatch(VOLUME_ID, text) is None:
        raise Refused(f"{id_file} does not name a volume: {hint}", UnknownReason.OURS)
    return VolumeId(text)


def request_handover(root: Path, boot: str) -> None:
    """Create this boot's request, and delete those of earlier instances."""
    request = root / f"handover-{boot}"
    with durable_files.refusing(f"creating {request}"):
        for earlier in set(root.glob("handover-*")) - {request}:
            earlier.unlink()
        request.touch()
