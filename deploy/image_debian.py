"""Chooses the version of Debian that an image is built on."""

from collections.abc import Mapping
from pathlib import Path

from deploy import package
from deploy.programs import ROOT, Failed

VARIABLE = "debian_version"
DEFAULT = "13"
EARLIER = "12"
"""Also the Debian of a folder that has an image, but names no version: 0.7.0 records only the default."""

OTHER_SYSTEMS = "On another system, install the agent's package in your own image: docs/tasks/install.md"
STAYS = f"This folder stays on Debian {EARLIER}. To move it to Debian {DEFAULT}, pass --var {VARIABLE}={DEFAULT}."


def chosen(variables: Mapping[str, str | None], ready_package: Path | None, *, has_earlier_image: bool) -> str:
    """Return the version for Packer's variables, given or remembered. Raise Failed for one that is not supported."""
    if VARIABLE in variables:
        named = variables[VARIABLE] or ""
        if named not in (DEFAULT, EARLIER):
            raise Failed(f"Nothing was built. {VARIABLE} must be {DEFAULT} or {EARLIER}. {OTHER_SYSTEMS}")
        return named

    # An update must not change a cluster's operating system unasked.
    if has_earlier_image:
        return EARLIER

    # The same rule as in packer/etcd.pkr.hcl: the packages decide, and then the base image's version.
    has_base_version = variables.get("base_image_version", "*") != "*"
    preferred = (EARLIER, DEFAULT) if has_base_version else (DEFAULT, EARLIER)
    folder = variables.get("packages")
    packaged = [version for version in preferred if _is_packaged(version, folder, ready_package)]
    current = [version for version in packaged if folder and any((ROOT / folder).glob(package.pattern(version)))]
    return (current or packaged or preferred)[0]


def _is_packaged(version: str, folder: str | None, ready_package: Path | None) -> bool:
    if folder:
        return any((ROOT / folder).glob(f"*debian{version}_*.deb"))
    return ready_package is not None and package.debian_of(ready_package) == version
