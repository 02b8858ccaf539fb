"""The options of `deploy/image`, which it keeps beside the image's ID, so that the next image is built alike."""

import json
import re
import shlex
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from deploy import image_debian
from deploy.programs import Failed

IMAGE_FILE = "image.auto.tfvars"
OPTIONS_FILE = "image-options.json"
URL_WITH_A_SECRET = re.compile(r"://[^\s/]*@|://\S*\?")
"""A password, or the query of a signed URL."""
OF_ONE_BUILD = ("packages", "commit", "region", "ssh_from")
OVERRIDDEN_BY = {
    "subnet": "subnet_id",
    "private": "private_subnet",
    "instance_type": "instance_type",
    "kms_key_id": "encrypted",
}
"""For an option, the variable that would override it. To give the option is to forget that variable."""
FALSE = ("false", "0")

NONE_RECORDED = """\
Nothing was built. {folder} has an image, but no image-options.json with the options of that image's build.
Restore that file, or repeat your command with those options. They are remembered from then on.
- Pass --var session_manager=true, or the new instances have no login by Session Manager. If you want none, pass false.
- If that image has Debian 13, as its description says, pass --var debian_version=13. Otherwise you get Debian 12.
- Pass --var etcd='--etcd X.Y', with the line of etcd that `etcd-asg-agent members` shows.
- Also pass --subnet, --instance-type and each other --var, if that build had them."""


@dataclass(frozen=True)
class Options:
    """The command's flags. `variables` has each --var, and None for one whose value could not be kept."""

    subnet: str = ""
    private: bool = False
    ssh_from: str = ""
    instance_type: str = ""
    variables: Mapping[str, str | None] = field(default_factory=dict)

    @property
    def assignments(self) -> list[str]:
        variables = dict(self.variables)
        if variables.get("encrypted") in FALSE:
            variables.pop("kms_key_id", None)  # Packer refuses a key for an unencrypted volume
        return [f"{name}={value}" for name, value in variables.items() if value is not None]

    def __str__(self) -> str:
        flags = {"subnet": self.subnet, "ssh-from": self.ssh_from, "instance-type": self.instance_type}
        words = [f"--{name}={value}" for name, value in flags.items() if value]
        words += ["--private"] * self.private
        words += [f"--var={assignment}" for assignment in self.assignments]
        return shlex.join(words)


def recorded_in(folder: Path) -> Options | None:
    """Return the options of the folder's last build, or None if it has no record."""
    file = folder / OPTIONS_FILE
    if not file.exists():
        return None
    with suppress(ValueError, TypeError):
        options = Options(**json.loads(file.read_text()))
        if _has_valid_types(options):
            return options
    raise Failed(f"Nothing was built. {file} is damaged: restore it, or delete it and pass the options again.")


def _has_valid_types(options: Options) -> bool:
    if any(type(value) is not type(getattr(Options(), name)) for name, value in asdict(options).items()):
        return False
    return all(value is None or isinstance(value, str) for value in options.variables.values())


def chosen(folder: Path, flags: Mapping[str, Any], variables: Mapping[str, str]) -> Options:
    """Return the folder's options, overridden by the flags that are not None. Raise Failed to ask for unknown ones."""
    if variables.get("kms_key_id") and variables.get("encrypted") in FALSE:
        raise Failed("Nothing was built. An unencrypted image has no KMS key: leave out encrypted or kms_key_id.")
    recorded = recorded_in(folder)
    # Without its record, the image would be built with the defaults, and lose its login or its version of etcd.
    if recorded is None and image_in(folder) and "session_manager" not in variables:
        raise Failed(NONE_RECORDED.format(folder=folder))
    recorded = recorded or Options()
    given = {name: value for name, value in flags.items() if value is not None}
    forgotten = {OVERRIDDEN_BY.get(name) for name, value in {**variables, **given}.items() if value != ""}
    former_debian = recorded.variables.get(image_debian.VARIABLE, image_debian.EARLIER)
    if variables.get(image_debian.VARIABLE, former_debian) != former_debian:
        forgotten.add("base_image_version")  # it names an image of the former Debian
    remembered = {name: value for name, value in recorded.variables.items() if name not in forgotten}
    options = replace(recorded, **given, variables={**remembered, **variables})
    for name, value in options.variables.items():
        if value is None:
            raise Failed(
                f"Nothing was built. Pass --var {name}=… again: its URL may hold a secret, so it was not kept."
            )
    return options


def image_in(folder: Path) -> str:
    """Return the ID of the folder's image, or an empty string."""
    file = folder / IMAGE_FILE
    found = re.search(r'^\s*image_id\s*=\s*"(.*)"', file.read_text(), re.MULTILINE) if file.exists() else None
    return found[1] if found else ""


def record(folder: Path, image_id: str, options: Options, debian: str) -> None:
    """Write both files, which users commit. The ID comes last, so that it never lacks its options."""
    kept = {
        name: None if URL_WITH_A_SECRET.search(value or "") else value
        for name, value in options.variables.items()
        if name not in OF_ONE_BUILD
    }
    kept[image_debian.VARIABLE] = debian
    shared = asdict(replace(options, variables=kept))
    del shared["ssh_from"]  # a colleague's machine has another address
    (folder / OPTIONS_FILE).write_text(json.dumps(shared, indent=2) + "\n")
    (folder / IMAGE_FILE).write_text(f'image_id = "{image_id}"\n')
