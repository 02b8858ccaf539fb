"""Reads which EBS volume has the data root, and the units that kept volumes need."""

from __future__ import annotations

import os
import re
from functools import partial
from pathlib import Path

from agent.cli.doctor.judging.kept_volumes import ATTACH_UNITS, HANDOVER_UNITS
from agent.cli.doctor.judging.units import Unit
from agent.cli.doctor.looking.installation import SearchPaths, unit
from agent.cli.doctor.looking.known import known
from agent.model.faults import Refused
from agent.model.ids import VolumeId
from agent.model.known import Unknown, UnknownReason

DEVICES = Path("/sys/dev/block")


def units(places: SearchPaths | None = None) -> dict[str, Unit | Unknown | None]:
    folders = (places or SearchPaths()).units
    return {name: known(partial(unit, name, folders)) for name in (*ATTACH_UNITS, *HANDOVER_UNITS)}


def volume_under(path: Path, devices: Path = DEVICES) -> VolumeId:
    """Return the volume that has this path. On Nitro, a disk's serial number is its ID without the hyphen."""
    number = path.stat().st_dev
    device = (devices / f"{os.major(number)}:{os.minor(number)}").resolve()
    serial = (device.parent if (device / "partition").exists() else device) / "device" / "serial"
    text = serial.read_text(errors="replace").strip() if serial.exists() else ""
    found = re.fullmatch(r"vol-?([0-9a-f]{8,17})", text)
    if found is None:
        raise Refused(f"the disk that has {path} shows no volume ID", UnknownReason.OURS)
    return VolumeId(f"vol-{found[1]}")
