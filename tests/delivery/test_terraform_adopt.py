"""The Terraform example with `adopt = true`, against the emulated AWS with IAM in force."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest

from lab import old_cluster
from tests.delivery.account import strict_account
from tests.kit.etcd import versions
from tests.kit.lab.handover import Scene
from tests.kit.lab.harness import running_lab, wait_until
from tests.kit.lab.instance_role import denials
from tests.kit.terraform import example_in, network_of

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(1800)]


def test_apply_returns_while_the_group_waits_and_the_group_then_adopts(tmp_path: Path) -> None:
    terraform, etcd = example_in(tmp_path), str(versions.default().etcd)
    with running_lab(strict_account(), tmp_path / "lab") as lab, ExitStack() as stack:
        old_cluster.start(lab, old_cluster.names(3), etcd)
        variables = network_of(lab) | {"name": "prod", "load_balancer": False, "adopt": True, "tls": "off"}
        variables["unmanaged_members"] = {"cidr_blocks": ["127.0.0.0/8"]}
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(variables))
        terraform("apply", "-input=false", "-no-color", "-auto-approve")
        scene = Scene(lab, etcd, stack)

        def all_say(verdict: str) -> bool:
            asked = [scene.begin("status", on=each) for each in lab.instances()]
            return sum(each.process.wait() == 0 and each.output.read_text().startswith(verdict) for each in asked) == 3

        wait_until(lambda: sum(bool(each.agent_pid) for each in lab.instances()) == 3, 300, "three agents")
        wait_until(lambda: all_say("Waiting: the group waits for a cluster to adopt"), 300, "the agents to wait")
        scene.leader()
        scene.run("adopt", *scene.urls, "--yes")
        wait_until(lambda: all_say("Healthy, but the adoption has been open"), 300, "the shared cluster")
        listed = json.loads(scene.run("members", "--json"))["members"]
        assert {each["instance"] for each in listed if each["unmanaged"]} == set(lab.servers())
        assert scene.run("members").count("voter, unmanaged") == 3

        scene.run("adopt", "--finish", "--yes")
        scene.wait_fleet_alone()
        wait_until(lambda: all_say("Healthy: 3 of 3 voters answer."), 300, "the tag to hold no longer")
        assert denials(lab) == []

        tidied = terraform.changes("-var=adopt=false")
        assert {action for each in tidied for action in each["change"]["actions"]} == {"update"}
        assert not [each for each in tidied if each["type"] == "aws_launch_template"], "no instance is replaced"
