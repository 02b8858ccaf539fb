"""The reader of docs/tasks/install.md: an administrator who types its AWS steps, against the emulated AWS.

The account has only what the page asks for at its top: a VPC, three security groups and an image.
"""

import json
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from lab.client import Lab
from tests.delivery.account import strict_account
from tests.kit.etcd import versions
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.own_machine import OwnMachine, own_machine
from tests.kit.manual.pages import Block, aws_cli
from tests.kit.terraform import network_of

AWS_STEPS = tuple(
    f"install.md#{heading}"
    for heading in (
        "3-open-the-ports",
        "4-create-the-bucket-and-the-key",
        "5-create-the-client-endpoint",
        "6-write-the-settings",
        "7-create-the-instance-role",
        "8-mount-the-data-volume-at-boot",
        "9-create-the-launch-template",
        "10-set-up-the-group",
        "tags",
        "lifecycle-hooks",
        "size-and-maintenance-policy",
    )
)
"""The sections from an empty account to launched instances. The first has two blocks."""

NO_AGENT = (sys.executable, "-c", "import signal; signal.pause()")
"""An `agent_command` for a lab whose machines stay idle."""

KEEPS_ITS_VARIABLES = "set -a; [ ! -e .variables ] || . ./.variables; trap 'export -p >.variables' EXIT"
"""Makes one shell of several: each begins with the variables that the last one had."""

OF_THIS_COMPUTER = {"disk-latency", "etcd-fsync", "etcd-files", "etcd-version", "clock-service", "data-volume"}
"""Doctor's checks that depend on the computer. A booted machine's data volume is a file, which may lie on any disk."""
BEYOND_THE_ROLE = {"bucket-versioning", "bucket-encryption", "bucket-public-access", "permissions-untried"}
"""The checks of which the page says that they stay unknown."""


@dataclass(frozen=True)
class Reader:
    """One shell on the operators' machine."""

    lab: Lab
    machine: OwnMachine

    def attempts(self, script: str, *answers: str) -> subprocess.CompletedProcess[str]:
        command = ["bash", "-euo", "pipefail", "-c", f"exec 2>&1; {KEEPS_ITS_VARIABLES}\n{script}"]
        done = self.machine.execute(command, answers=answers, timeout=600)
        assert "Traceback" not in done.stdout, done.stdout
        return done

    def types(self, script: str, *answers: str) -> str:
        """Run commands, which must all succeed, and return their output."""
        done = self.attempts(script, *answers)
        assert done.returncode == 0, f"{script}\n{done.stdout}"
        return done.stdout

    def sets_up(self, steps: Iterable[Block]) -> None:
        """Type the blocks of `AWS_STEPS`. Only the first is changed: it gets the account's own IDs."""
        values, *others = steps
        self.types(values.filled(self._prerequisites()).script)
        for step in others:
            self.types(step.script)

    def _prerequisites(self) -> dict[str, str]:
        """Create what the page asks for, and return the real ID for each of its examples."""
        network = network_of(self.lab)
        examples = {"ami-0abc": network["image_id"], "vpc-0abc": network["vpc_id"]}
        for zone, subnet in network["subnets"].items():
            examples[f"subnet-0{zone[-1]}"] = subnet
        for name in ("app", "prom", "ops"):
            made = self.lab.aws("ec2").create_security_group(GroupName=name, Description=name, VpcId=network["vpc_id"])
            examples[f"sg-0{name}"] = made["GroupId"]

        # A real ID may begin like an example that is replaced later, so replace all three subnets at once.
        subnets = sorted(each for each in examples if each.startswith("subnet-"))
        examples[",".join(subnets)] = ",".join([examples.pop(each) for each in subnets])
        return examples


@contextmanager
def reader_in(folder: Path, **changes: Any) -> Iterator[Reader]:
    """Yield the reader beside a new lab. `changes` are fields of `LabSpec`. Skips the test without the AWS CLI."""
    spec = replace(strict_account(), prefix="", **changes)  # the lab would add its own prefix to the page's settings
    tools = [str(aws_cli().parent), str(versions.default().folder)]
    with checked_lab(spec, folder) as lab, own_machine(lab) as machine:
        yield Reader(lab, machine.having(PATH=os.pathsep.join([*tools, machine.environment["PATH"]])))


def not_ok(doctors_json: str) -> dict[str, dict[str, Any]]:
    """Return the findings of `doctor --json` that are neither OK nor expected, by check."""
    return {
        each["check"]: each
        for each in json.loads(doctors_json)["findings"]
        if each["level"] != "ok"
        and each["check"] not in OF_THIS_COMPUTER
        and not (each["level"] == "unknown" and each["check"] in BEYOND_THE_ROLE)
    }
