"""The options of `deploy/image`, which it keeps beside the image's ID, so that the next image is built alike."""

import json
import re
import shlex
from collections.abc import Mapping
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from deploy import image_debian, image_variables
from deploy.programs import URL_WITH_A_SECRET, Failed, without_secrets
from deploy.user_files import Damaged, not_ascii, record_in, text_of

IMAGE_FILE = "image.auto.tfvars"
OPTIONS_FILE = "image-options.json"
OF_ONE_BUILD = ("packages", "commit", "region", "ssh_from")
VARIABLE_OF_FLAG = frozendict(
    subnet="subnet_id", private="private_subnet", instance_type="instance_type", ssh_from="ssh_from"
)
"""The variable of Packer that each flag sets."""
COMMENT = re.compile(r"(?:#|//)[^\n]*|/\*.*?\*/", re.DOTALL)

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
    variables: dict[str, str | None] = field(default_factory=dict)

    @property
    def assignments(self) -> list[str]:
        variables = dict(self.variables)
        if variables.get("encrypted") == "false":
            variables.pop("kms_key_id", None)  # Packer refuses a key for an unencrypted volume
        return [f"{name}={value}" for name, value in variables.items() if value is not None]

    def __str__(self) -> str:
        flags = {"subnet": self.subnet, "ssh-from": self.ssh_from, "instance-type": self.instance_type}
        words = [f"--{name}={value}" for name, value in flags.items() if value]
        words += ["--private"] * self.private
        words += [f"--var={without_secrets(assignment)}" for assignment in self.assignments]
        return shlex.join(words)


def recorded_in(folder: Path) -> Options | None:
    """Return the options of the folder's last build, or None if it has no record."""
    file = folder / OPTIONS_FILE
    if not file.exists():
        return None
    try:
        options = Options(**record_in(file, Options))
        for name, value in options.variables.items():
            if not isinstance(value, str | None):
                raise Damaged(f'"{name}" must be text in quotes')
    except Damaged as cause:
        raise Failed(
            f"Nothing was built. {file} is damaged ({cause}). "
            "Correct it, restore it, or delete it and pass the options again."
        ) from None
    return options


def chosen(folder: Path, flags: Mapping[str, Any], variables: Mapping[str, str]) -> Options:
    """Return the folder's options, overridden by the flags that are not None. Raise Failed to ask for unknown ones."""
    if variables.get("kms_key_id") and variables.get("encrypted") == "false":
        raise Failed("Nothing was built. An unencrypted image has no KMS key: leave out encrypted or kms_key_id.")
    image_variables.require_valid(variables)
    recorded, has_image = recorded_in(folder), bool(image_in(folder))
    # Without its record, the image would be built with the defaults, and lose its login or its version of etcd.
    if recorded is None and has_image and "session_manager" not in variables:
        raise Failed(NONE_RECORDED.format(folder=folder))
    recorded = recorded or Options()
    given = {name: value for name, value in flags.items() if value is not None}
    for flag, variable in VARIABLE_OF_FLAG.items():
        if flag in given and variable in variables:
            spelled = flag.replace("_", "-")
            raise Failed(f"Nothing was built. --{spelled} and --var {variable} set the same: pass only one of them.")

    forgotten = {VARIABLE_OF_FLAG.get(flag) for flag in given}
    if variables.get("kms_key_id"):
        forgotten.add("encrypted")  # a remembered "false" would override the new key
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
    try:
        image_variables.require_valid(options.variables)
    except Failed as error:
        raise Failed(f"{error} It comes from {folder / OPTIONS_FILE}: correct it there.") from None
    return _with_variables_as_flags(options)


def _with_variables_as_flags(options: Options) -> Options:
    """Return the same options with flags in place of their variables, because the checks read only the flags."""
    variables = dict(options.variables)
    return replace(
        options,
        subnet=variables.pop("subnet_id", options.subnet) or "",
        private=variables.pop("private_subnet", str(options.private).lower()) == "true",
        instance_type=variables.pop("instance_type", options.instance_type) or "",
        variables=variables,
    )


def image_in(folder: Path) -> str:
    """Return the ID of the folder's image, or "" if it has none."""
    file = folder / IMAGE_FILE
    settings = COMMENT.sub("", text_of(file)) if file.exists() else ""
    if found := re.search(r'^\s*image_id\s*=\s*"([^"\n]*)"', settings, re.MULTILINE):
        return found[1]

    # To take this for a folder without an image would give its cluster the defaults.
    if settings.strip():
        lacks = f'{file} has no line image_id = "ami-…"{not_ascii(settings)}'
        raise Failed(f"Nothing was built. {lacks}. Correct it, and save it as UTF-8.")
    return ""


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
