"""A cluster of the last release's module: this one changes it in place, replaces nothing, and keeps as much.

That module is taken from git, and applied here.
"""

import json
import math
import os
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from lab.client import Lab
from lab.spec import LabSpec
from tests.kit.etcd import versions
from tests.kit.lab.harness import running_lab
from tests.kit.releases import LAST_RELEASE
from tests.kit.terraform import (
    EXAMPLE,
    NEWEST,
    OLDEST,
    Terraform,
    TerraformFailed,
    Toolchain,
    example_in,
    network_of,
    with_a_copy,
)

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(1800)]

VARIABLES = {"plain": {"tls": "off"}, "features": {"tls": "ca", "data_volumes": "kept", "one_group_per_zone": True}}


@dataclass(frozen=True)
class Released:
    """What the release's module has made."""

    lab: Lab
    checkout: Path
    terraform: Terraform
    calls_of_a_plan: set[tuple[str, str]]


@pytest.fixture(scope="module", params=VARIABLES)
def released(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Released]:
    """A plan reads only AWS, so the instances run no agent."""
    folder = tmp_path_factory.mktemp("released")
    LAST_RELEASE.check_out(folder / "checkout", EXAMPLE.name, "agent")
    terraform = example_in(folder, OLDEST, folder / "checkout" / EXAMPLE.name)
    spec = LabSpec(instances=0, etcd=str(versions.default().etcd), agent_command=("sleep", "infinity"))
    with running_lab(spec, folder / "lab") as lab:
        given = {"name": "prod", "client_cidr_blocks": ["10.0.0.0/8"], "wait_for_capacity_timeout": "0"}
        variables = network_of(lab) | given | VARIABLES[request.param]
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(variables))
        terraform("apply", "-input=false", "-no-color", "-auto-approve")
        before = lab.last_call()
        terraform("plan", "-input=false", "-no-color")
        yield Released(lab, folder / "checkout", terraform, calls_since(lab, before))


@pytest.mark.parametrize("toolchain", [OLDEST, NEWEST], ids=str)
def test_a_released_cluster_loses_nothing(released: Released, toolchain: Toolchain, tmp_path: Path) -> None:
    terraform = example_in(tmp_path, toolchain)
    for name in ("terraform.tfstate", "terraform.tfvars.json"):
        shutil.copy(released.terraform.folder / name, terraform.folder)
    terraform("init", "-input=false", "-no-color")  # OpenTofu renames the provider in Terraform's state
    before = released.lab.last_call()
    plan = terraform.whole_plan()
    if toolchain == OLDEST:
        assert calls_since(released.lab, before) <= released.calls_of_a_plan, "the deployer may lack the right"

    existing = [each for each in plan["resource_changes"] if each["change"]["before"] is not None]
    state = json.loads((released.terraform.folder / "terraform.tfstate").read_text())
    assert len(existing) == sum(len(each["instances"]) for each in state["resources"] if each["mode"] == "managed")
    assert [each["address"] for each in existing if "delete" in each["change"]["actions"]] == []

    then, now = (retention(plan["resource_changes"], side) for side in ("before", "after"))
    assert then["etcd/prod/snapshots/", "old versions"] == 14
    assert {what: days for what, days in now.items() if days < then.get(what, math.inf)} == {}

    config = plan["output_changes"]["config_toml"]
    assert tomllib.loads(config["after"]).get("snapshots") == tomllib.loads(config["before"]).get("snapshots")
    assert_accepted(released.checkout, config["after"], tmp_path)


@pytest.mark.tier("release")
def test_the_last_release_keeps_its_group_and_its_copy(tmp_path: Path) -> None:
    LAST_RELEASE.check_out(tmp_path / "checkout", EXAMPLE.name)
    spec = LabSpec(instances=0, etcd=str(versions.default().etcd), agent_command=("sleep", "infinity"))
    with running_lab(spec, tmp_path / "lab") as lab:
        given = network_of(lab) | {"name": "prod", "wait_for_capacity_timeout": "0", "load_balancer": False}
        given |= {"tls": "ca"}
        old = with_a_copy(example_in(tmp_path / "old", OLDEST, tmp_path / "checkout" / EXAMPLE.name), lab, given)
        old("apply", "-input=false", "-no-color", "-auto-approve")
        new = with_a_copy(example_in(tmp_path / "new"), lab, given)
        shutil.copy(old.folder / "terraform.tfstate", new.folder)
        planned = {each["address"]: each["change"]["actions"] for each in new.plan()}
        with pytest.raises(TerraformFailed, match="iam_role_path cannot be changed"):
            new.plan("-var=iam_role_path=/platform/")
        applied = new("apply", "-input=false", "-no-color", "-auto-approve")

    assert ", 0 destroyed" in applied
    assert [address for address, actions in planned.items() if "delete" in actions] == []
    assert planned["module.etcd.aws_iam_role.this"] == planned["module.copy.aws_iam_role.this"] == ["no-op"]
    assert planned["module.copy.aws_s3_bucket.this"] == planned["module.copy.aws_kms_key.this"] == ["no-op"]


def calls_since(lab: Lab, before: int) -> set[tuple[str, str]]:
    return {(each["service"], each["operation"]) for each in lab.calls(before) if each["caller"] == "operator"}


def retention(changes: list[Mapping[str, Any]], side: str) -> dict[tuple[str, str], float]:
    """Return the days after which AWS deletes something, before or after a plan. What is not listed stays for good."""
    found: list[tuple[tuple[str, str], int | None]] = []
    for each in changes:
        values = each["change"][side]
        if each["type"] == "aws_kms_key" and each["change"]["before"]:
            found.append(((each["address"], "a deleted key"), values["deletion_window_in_days"]))
        if each["type"] == "aws_s3_bucket_versioning" and values:
            assert values["versioning_configuration"][0]["status"] == "Enabled"
        for rule in values["rule"] if each["type"] == "aws_s3_bucket_lifecycle_configuration" and values else []:
            prefix = rule["filter"][0]["prefix"]
            found += [((prefix, "objects"), part.get("days")) for part in rule["expiration"]]
            found += [
                ((prefix, "old versions"), part["noncurrent_days"]) for part in rule["noncurrent_version_expiration"]
            ]
    return dict(sorted(((what, days) for what, days in found if days), key=lambda each: -each[1]))  # the fewest count


def assert_accepted(checkout: Path, config_toml: str, folder: Path) -> None:
    """Fail unless the agent in a checkout reads these settings."""
    (folder / "config.toml").write_text(config_toml)
    code = (
        "import agent.cli.main as m, os, sys; assert m.__file__.startswith(os.getcwd()); sys.exit(m.main(sys.argv[1:]))"
    )
    done = subprocess.run(
        [sys.executable, "-c", code, "config", "check", "--config", folder / "config.toml"],
        cwd=checkout, env={"PATH": os.environ["PATH"], "AWS_EC2_METADATA_DISABLED": "true"},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
