"""A cluster of an older version of the module: this one changes it in place, and replaces nothing.

`released_module.json` is the state that `terraform apply` of the oldest supported version left in the emulated AWS,
with placeholders for its VPC, subnets and AMI.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from agent.lab.spec import LabSpec
from tests.kit.etcd import versions
from tests.kit.lab.harness import running_lab
from tests.kit.terraform import example_in, network_of

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(1800)]

STATE = Path(__file__).with_name("released_module.json")


def test_nothing_that_exists_is_replaced(tmp_path: Path) -> None:
    terraform = example_in(tmp_path)
    spec = LabSpec(instances=0, etcd=str(versions.default().etcd))
    with running_lab(spec, tmp_path / "lab") as lab:
        variables = network_of(lab)
        given = {"name": "prod", "client_cidr_blocks": ["10.0.0.0/8"], "force_destroy": True}
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(variables | given))
        state = STATE.read_text().replace("VPC", variables["vpc_id"]).replace("IMAGE", variables["image_id"])
        for zone, subnet in variables["subnets"].items():
            state = state.replace(f"SUBNET-{zone}", subnet)
        (terraform.folder / "terraform.tfstate").write_text(state)
        planned = terraform.plan("-refresh=false")

    had = sum(len(each["instances"]) for each in json.loads(state)["resources"])
    kept = [each for each in planned if each["change"]["before"] is not None]
    assert len(kept) == had, "the plan is about everything that there was"
    assert [each["address"] for each in kept if "delete" in each["change"]["actions"]] == []
    changed = {each["address"] for each in kept if each["change"]["actions"] == ["update"]}
    assert "module.etcd.aws_launch_template.this" in changed, "the settings have changed since"
