"""Checks a company's own base image before the build, and reads what Packer must know of its root disk.

EC2 does not know an image's operating system. So only an image that is evidently no Debian is refused here, and
packer/image/check-base decides on the build instance.
"""

import re
from collections.abc import Mapping
from typing import Any

from deploy.image_debian import OTHER_SYSTEMS
from deploy.programs import Aws, Failed

VARIABLE = "base_image_id"
USUAL_ROOT_GIB = 8
"""The default of the template's root_volume_gib."""
FREE_LINUX = "Linux/UNIX"
"""What EC2 bills Debian as. Windows, Red Hat, SUSE and Ubuntu Pro have their own values."""
OTHER_LINUX = re.compile(r"(?<![a-z])(ubuntu|amzn|al2023|amazon.?linux|rhel|centos|rocky|almalinux|fedora|(open)?suse)")
DEBIAN = re.compile(r"debian|deb1[23]|bookworm|trixie")
ARCHITECTURES = {"x86_64": "amd64"}


def require_usable(aws: Aws, variables: Mapping[str, str | None], architecture: str) -> None:
    """Raise Failed if Packer's variables name a base image on which the build cannot work."""
    if image_id := variables.get(VARIABLE):
        require_fit(_described(aws, image_id), architecture)


def require_fit(base: Any, architecture: str) -> None:
    """Raise Failed unless this entry of DescribeImages may be a Debian for that processor."""
    name = f"the base image {base['ImageId']} ({base.get('Name', 'without a name')})"

    # Another system has another SSH user, so Packer would only time out, and never reach check-base.
    words = f"{base.get('Name', '')} {base.get('Description', '')}".lower()
    names_another_linux = OTHER_LINUX.search(words) and not DEBIAN.search(words)
    if names_another_linux or base.get("PlatformDetails", FREE_LINUX) != FREE_LINUX:
        raise Failed(f"{name} is not Debian 12 or 13. {OTHER_SYSTEMS}")

    its_architecture = ARCHITECTURES.get(base["Architecture"], base["Architecture"])
    if its_architecture != architecture:
        raise Failed(
            f"{name} is for {its_architecture}, but the build for {architecture}: pass another --instance-type"
        )


def assignments(aws: Aws, variables: Mapping[str, str | None]) -> list[str]:
    """Return Packer's variables for the base image's root disk. Debian's own image needs none."""
    image_id = variables.get(VARIABLE)
    return of_root_disk(_described(aws, image_id)) if image_id else []


def of_root_disk(base: Any) -> list[str]:
    device = base["RootDeviceName"]
    disks = (disk for disk in base["BlockDeviceMappings"] if disk["DeviceName"] == device)
    size_gib = max([USUAL_ROOT_GIB, *(disk["Ebs"]["VolumeSize"] for disk in disks)])
    return [f"root_device={device}", f"root_volume_gib={size_gib}"]


def _described(aws: Aws, image_id: str) -> Any:
    advice = "check its ID and region, that it is shared with this account, and that Allowed AMIs does not hide it"
    try:
        base = aws("ec2", "describe-images", "--image-ids", image_id, query="Images[0]")
    except Failed as error:
        raise Failed(f"the base image {image_id} cannot be read: {advice} ({error})") from None
    if not base:
        raise Failed(f"{aws.region} does not list the base image {image_id}: {advice}")
    return base
