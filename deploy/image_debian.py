"""Chooses the version of Debian that an image is built on."""

from collections.abc import Mapping

from deploy.programs import Failed

VARIABLE = "debian_version"
DEFAULT = "13"
EARLIER = "12"
"""Also the Debian of a folder that has an image, but names no version: 0.7.0 records only the default."""

OTHER_SYSTEMS = "On another system, install the agent's package in your own image: docs/tasks/install.md"
STAYS = f"This folder stays on Debian {EARLIER}. To move it to Debian {DEFAULT}, pass --var {VARIABLE}={DEFAULT}."


def chosen(variables: Mapping[str, str | None], *, has_earlier_image: bool) -> str:
    """Return the version for Packer's variables, given or remembered. Raise Failed for one that is not supported."""
    if VARIABLE in variables:
        named = variables[VARIABLE] or ""
        if named not in (DEFAULT, EARLIER):
            raise Failed(f"Nothing was built. {VARIABLE} must be {DEFAULT} or {EARLIER}. {OTHER_SYSTEMS}")
        return named

    # An update must not change a cluster's operating system unasked.
    if has_earlier_image:
        return EARLIER

    # A pinned base image without a version of Debian dates from the time when that was the default.
    return DEFAULT if variables.get("base_image_version", "*") == "*" else EARLIER
