"""A running cluster moves its authority from AWS's KMS key to its own."""

import json

import pytest

from lab.client import Lab
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import all_ready, ready, restart_agents, wait_until
from tests.kit.lab.instance_role import KMS_KEY, denials
from tests.kit.lab.own_authority import all_members, by_operator
from tests.kit.lab.recovery import PACE, UNDER_LOAD, document, keys, on_machine

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SETTINGS = {**UNDER_LOAD, "tls": {"mode": "ca", "life": "60s", "kms_key_id": ""}}
PATH = "/etcd-asg-agent/lab"


def published_key(lab: Lab) -> str | None:
    entries = keys(lab, "generations/settings/")
    return document(lab, entries[-1])["settings"]["tls.kms_key_id"] if entries else None


def doctors_level(lab: Lab) -> str:
    findings = json.loads(on_machine(lab, lab.instances()[0], "doctor", "--json").stdout)["findings"]
    return next(each["level"] for each in findings if each["check"] == "tls-authority-key")


def accept_aws_key(lab: Lab) -> None:
    done = by_operator(lab, "tls", "init", "--number", "1", "--set", "tls.kms_key_id=alias/aws/ssm")
    assert done.returncode == 0, done.stderr


def test_without_a_key_status_says_why_no_cluster_forms_and_an_existing_authority_needs_none(make_lab: MakeLab) -> None:
    lab = make_lab(instances=1, settings=SETTINGS, pace=PACE, enforces_iam=True)

    def names_the_key() -> bool:
        return any("tls.kms_key_id is empty" in on_machine(lab, each, "status").stdout for each in lab.instances())

    lab.wait_agents(1)
    wait_until(names_the_key, 90, "status to name the setting", 3)
    assert lab.aws("ssm").describe_parameters()["Parameters"] == []

    accept_aws_key(lab)
    wait_until(lambda: ready(lab.instances()[0]), 90, "a member")


def test_a_rotation_moves_the_authority_to_the_key_that_the_agents_have(make_lab: MakeLab) -> None:
    lab = make_lab(settings=SETTINGS, pace=PACE, enforces_iam=True)
    lab.wait_agents(3)
    accept_aws_key(lab)
    wait_until(lambda: all_ready(lab) and published_key(lab) == "", 90, "three members, and their settings")
    for words in (("--cluster", "lab"), ("--set", f"tls.kms_key_id={KMS_KEY}")):
        too_early = by_operator(lab, "tls", "rotate", *words)
        assert (too_early.returncode, "finish the instance refresh" in too_early.stderr) == (1, True), too_early.stderr

    lab.change(settings={**SETTINGS, "tls": {**SETTINGS["tls"], "kms_key_id": KMS_KEY}})
    for each in lab.instances():  # in place of an instance refresh
        config = each.folder / "config.toml"
        config.write_text(config.read_text().replace('kms_key_id = ""', f'kms_key_id = "{KMS_KEY}"'))
    restart_agents(lab)
    wait_until(lambda: published_key(lab) == KMS_KEY, 90, "the new settings")
    assert "is empty here" in by_operator(lab, "tls", "rotate", "--set", "tls.kms_key_id=").stderr
    assert f"encrypted with the KMS key {KMS_KEY}" in by_operator(lab, "tls", "rotate", "--cluster", "lab").stdout
    for shows in (1, 2):
        wait_until(lambda n=shows: all_members(lab, trusts=[1, 2], shows=[n]), 150, "the step to be taken", 2)
        assert doctors_level(lab) == "warning"
        wait_until(lambda: by_operator(lab, "tls", "rotate").returncode == 0, 60, "the next step", 2)
    assert doctors_level(lab) == "ok"

    lost = {"Name": f"{PATH}/000001/authority", "Type": "SecureString", "KeyId": f"{KMS_KEY}0"}
    lab.aws("ssm").put_parameter(**lost, Value="under a key that the role may not use", Overwrite=True)
    current = lab.instances()[0].disk / "tls" / "current"
    before = current.readlink()
    wait_until(lambda: current.readlink() != before, 90, "a renewal in spite of the old parameter")
    assert [each for each in denials(lab) if "Parameter" in each] == []
