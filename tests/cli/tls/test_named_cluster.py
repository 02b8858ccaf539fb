"""`tls` on an operator's machine, for a cluster that `--cluster` names."""

import re
import shlex

import pytest

from agent.cli.main import main
from tests.cli import operators_machine
from tests.kit.aws.moto_server import client
from tests.kit.manual.pages import MANUAL

pytestmark = pytest.mark.tier("push")

gateway, desk = operators_machine.gateway, operators_machine.desk


def test_the_page_creates_the_first_ca_of_a_cluster_without_tls(desk, capsys):
    desk.instances(1)
    desk.tag()
    desk.publish({"tls.mode": "off"})
    key = client("kms").create_key()["KeyMetadata"]["Arn"]
    (printed,) = re.findall(r"`etcd-asg-agent (tls init --cluster prod [^`]*)`", MANUAL["tls.md"].read_text())

    code = main(shlex.split(printed.replace("prod", desk.cluster).replace("KEY", key)))

    assert code == 0, capsys.readouterr()
    assert "Done: CA 1. Agents in the mode `ca` issue" in capsys.readouterr().out
    stored = client("ssm").describe_parameters()["Parameters"]
    assert {each["KeyId"] for each in stored if f"/{desk.cluster}/" in each["Name"] and "KeyId" in each} == {key}
