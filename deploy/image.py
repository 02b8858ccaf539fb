"""Checks this machine and the AWS account, and builds the AMI: for `deploy/image` and for the trial."""

import argparse
import json
import os
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from ipaddress import IPv4Network
from pathlib import Path

from deploy import disk, image_variables, package
from deploy.account import Room, account_id, read_room
from deploy.programs import (
    ROOT,
    URL_WITH_A_SECRET,
    Aws,
    Failed,
    doubts_about_aws,
    missing,
    output,
    run,
    say,
    with_credentials,
)

INSTANCE_TYPE = "t3.small"
"""The Free plan allows it."""
CHANGED = "+changes"
SSH_FROM = "the IPv4 address or block that may use SSH (default: this machine's, as checkip.amazonaws.com sees it)"


@dataclass(frozen=True)
class Checked:
    account: str
    room: Room
    ssh_from: Sequence[str]
    debian: str


def own_address() -> str:
    """Return the block of this machine's public address. SSH uses no HTTP proxy, so neither does this request."""
    try:
        found = output("curl", "-4fsS", "--noproxy", "*", "--max-time", "15", "https://checkip.amazonaws.com")
        return str(IPv4Network(found))
    except (Failed, OSError, ValueError) as error:
        raise Failed(f"this machine's public address is unknown: pass it as --ssh-from ({error})") from None


def plugin_space() -> disk.Need:
    """Return the space for Packer's Amazon plugin."""
    return disk.Need(Path(os.environ.get("PACKER_PLUGIN_PATH") or Path.home() / ".config/packer"), 200)


def check(
    aws: Aws,
    instance_type: str,
    ssh_from: IPv4Network | str | None,
    debian: str,
    etcd_line: str | None,
    tools: Sequence[str] = (),
    also: Callable[[Room], None] = lambda _room: None,
    ready_package: Path | None = None,
    space: Sequence[disk.Need] = (),
    further_vcpus: int = 0,
) -> Checked:
    """Check what a build needs, and these further tools and space. Raise Failed with all that is missing."""
    say("Checking tools, disk space, credentials, quota and instance type.")
    for doubt in doubts_about_aws(aws.region):
        say(f"Warning: {doubt}")
    problems = [*missing("aws", "packer", *tools), *image_variables.unchecked_sources()]
    problems += disk.shortages([*package.space(ready_package, etcd_line), plugin_space(), *space])

    @contextmanager
    def collecting() -> Iterator[None]:
        try:
            yield
        except Failed as error:
            problems.append(str(error))

    account, room = "", None
    with collecting():
        ssh_from = ssh_from or own_address()
    with collecting():
        if shutil.which("aws"):
            account = account_id(aws)
            room = replace(read_room(aws, instance_type), further_vcpus=further_vcpus)
            problems += room.obstacles()
            also(room)
    problems += package.obstacles(ready_package, room.architecture if room and room.zones else None)
    if problems or room is None:
        unchecked = [] if room else ["The quota and the instance type could not be checked yet."]
        raise Failed(
            "\n".join(["Nothing was built. Fix these first:", *(f"- {each}" for each in problems), *unchecked])
        )
    say(f"The image gets Debian {debian}.")
    return Checked(account, room, [str(ssh_from)], debian)


def commit() -> str:
    """Return this checkout's commit, for the image's description."""
    with suppress(Failed, OSError):
        if (ROOT / ".git").exists():  # an unpacked archive may lie in another repository
            changes = output("git", "-C", ROOT, "status", "--porcelain")
            return output("git", "-C", ROOT, "rev-parse", "--short=12", "HEAD") + CHANGED * bool(changes)
    return "unknown"


def build(checked: Checked, packages: Path, subnet: str, variables: Sequence[str]) -> str:
    """Build the AMI with the folder that `package.get` returned, and return the AMI's ID."""
    room = checked.room
    with with_credentials() as environment:
        given = [
            f"region={room.region}",
            f"instance_type={room.instance_type}",
            f"subnet_id={subnet}",
            f"ssh_from={json.dumps(checked.ssh_from)}",
            f"debian_version={checked.debian}",
            f"packages={packages}",
            f"commit={commit()}",
            *variables,
        ]
        run("packer", "init", "packer/plugins.pkr.hcl")
        options = [f"-only=*.{room.architecture}"]
        for assignment in given:
            name, _, value = assignment.partition("=")
            if URL_WITH_A_SECRET.search(value):  # the command is printed, and every user of this machine can list it
                environment[f"PKR_VAR_{name}"] = value
            else:
                options.append(f"-var={assignment}")
        run("packer", "build", *options, "packer", environment=environment)
    newest = json.loads((ROOT / "dist/images.json").read_text())["builds"][-1]
    return str(newest["artifact_id"].partition(":")[2])


def path(text: str) -> Path:
    """Return an option's path. The shell leaves the ~ of --into=~/infra as it is, and that would be a new folder."""
    return Path(os.path.expanduser(text))  # noqa: PTH111 (pathlib raises for an unknown user)


def add_options(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("region", help="such as eu-west-1")
    parser.add_argument("--ssh-from", type=IPv4Network, metavar="ADDRESS", help=SSH_FROM)
    parser.add_argument(
        "--instance-type", metavar="TYPE", help=f"it also decides the image's processor (default: {INSTANCE_TYPE})"
    )
    parser.add_argument("--package", type=path, metavar="FILE", help=package.OPTION)
