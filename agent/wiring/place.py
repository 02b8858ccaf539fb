"""Tells without the network whether a command may be running on an instance of its cluster."""

import os
import sys
from collections.abc import Mapping
from pathlib import Path

from agent.settings.schema import Settings

VENDOR = Path("/sys/class/dmi/id/sys_vendor")
VENDORS_OF_EC2 = ("Amazon EC2", "Xen", "")
"""The makers that an EC2 instance's firmware may name. "" is a firmware that names none."""


def may_be_an_instance(settings: Settings) -> bool:
    """Return False if the cluster was named, or this machine is visibly not EC2."""
    return settings.named is None and may_be_ec2()


def may_be_ec2(environ: Mapping[str, str] = os.environ, vendor: Path = VENDOR, platform: str = sys.platform) -> bool:
    """Return whether a metadata service may answer. It may, if the firmware does not name the machine's maker."""
    if environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT"):
        return True
    try:
        return platform == "linux" and vendor.read_text(errors="replace").strip() in VENDORS_OF_EC2
    except OSError:
        return True
