"""The pages of the trial and of production, typed in a fresh checkout against the emulated AWS.

Only their examples are exchanged for what there is. `stand_ins.py` has what cannot run here.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent.lab.aws.foundation import IMAGE
from agent.lab.client import Lab
from deploy.trial import BUILD_TAG
from tests.delivery.account import assert_nothing_left, strict_account
from tests.delivery.stand_ins import BASE_IMAGE, PACKER, PROGRAMS
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.lab.harness import running_lab
from tests.kit.manual.pages import Blocks, aws_cli, runs
from tests.kit.terraform import emulated, network_of

pytestmark = [
    pytest.mark.delivery,
    pytest.mark.timeout(3000),
    pytest.mark.skipif(not (shutil.which("terraform") and PACKER.exists()), reason="`make tools` fetches the tools"),
]


@dataclass
class User:
    """A shell in a checkout that has neither .venv nor .cache."""

    lab: Lab
    home: Path
    environment: dict[str, str]

    def types(self, script: str, answers: str = "", code: int = 0) -> str:
        with (self.home / "typed.log").open("a+") as log:
            start = log.tell()
            done = subprocess.run(
                ["bash", "-euo", "pipefail", "-c", script], cwd=self.home / "checkout", env=self.environment,
                input=answers, text=True, stdout=log, stderr=log, check=False,
            )  # fmt: skip
            log.seek(start)
            said = log.read()
        assert (done.returncode, "Traceback" in said) == (code, False), said[-5000:]
        return said


@pytest.fixture
def user(tmp_path: Path) -> Iterator[User]:
    for name in subprocess.check_output(["git", "ls-files"], cwd=ROOT, text=True).splitlines():
        (tmp_path / "checkout" / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / "checkout" / name)
    tools = tmp_path / "bin"
    tools.mkdir()
    (tools / "aws").symlink_to(aws_cli())
    (tools / "terraform").symlink_to(str(shutil.which("terraform")))
    for name in PROGRAMS:
        command = f'PYTHONPATH={ROOT} exec {sys.executable} -P -m tests.delivery.stand_ins {name} "$@"'
        (tools / name).write_text(f"#!/bin/sh\n{command}\n")
        (tools / name).chmod(0o755)
    with running_lab(strict_account(), tmp_path / "lab") as lab:
        ec2 = lab.aws("ec2")
        debian = ec2.run_instances(ImageId=IMAGE, MinCount=1, MaxCount=1)["Instances"][0]["InstanceId"]
        ec2.create_image(InstanceId=debian, Name=BASE_IMAGE)
        ec2.terminate_instances(InstanceIds=[debian])
        for_pip = {name: value for name, value in os.environ.items() if name.startswith("PIP_")}
        ours = {"PATH": f"{tools}:{os.defpath}", "AWS_ENDPOINT_URL": lab.endpoint, "LAB_STATE_DIR": str(lab.folder)}
        yield User(lab, tmp_path, for_pip | emulated(tmp_path) | ours)


def in_ec2(lab: Lab) -> set[str]:
    ec2 = lab.aws("ec2")
    return {
        *(each["VpcId"] for each in ec2.describe_vpcs()["Vpcs"]),
        *(each["ImageId"] for each in ec2.describe_images(Owners=["self"])["Images"]),
        *(each["SnapshotId"] for each in ec2.describe_snapshots()["Snapshots"]),
        *(each["KeyName"] for each in ec2.describe_key_pairs()["KeyPairs"]),
        *(each["GroupId"] for each in ec2.describe_security_groups()["SecurityGroups"]),
    }


def delete_every_vpc(user: User) -> None:
    """The trial's VPC gets the lab's block, because only instances in that block boot."""
    ec2 = user.lab.aws("ec2")
    for subnet in ec2.describe_subnets()["Subnets"]:
        ec2.delete_subnet(SubnetId=subnet["SubnetId"])
    for vpc in ec2.describe_vpcs()["Vpcs"]:
        ec2.delete_vpc(VpcId=vpc["VpcId"])
        if not vpc["IsDefault"]:
            user.environment["TF_VAR_cidr_block"] = vpc["CidrBlock"]
    assert not ec2.describe_vpcs()["Vpcs"]


@runs("aws-quickstart.md")
@pytest.mark.tier("release")
def test_the_trial_in_an_account_without_a_vpc_or_load_balancers(blocks: Blocks, user: User) -> None:
    creates, looks_around, removes = blocks
    lab = user.lab
    delete_every_vpc(user)
    lab.fault(operation="CreateLoadBalancer", status=400, code="OperationNotPermitted")
    before = in_ec2(lab)

    said = user.types(creates.script, "y\n")
    assert "gets 3 members of type t3.small, for about $0.10 an hour" in said
    assert said.endswith("OK\nhello\nworld\n")
    assert lab.aws("ssm").describe_parameters()["Parameters"]

    said = user.types(looks_around.script)
    (member,) = re.findall(r"^forwards \[localhost\]:2379 \[(.+)\]:2379$", said, re.MULTILINE)
    (advised,) = re.findall(r"^etcdctl .*", said, re.MULTILINE)
    assert user.types(f"{versions.default().folder}/{advised.replace('localhost', member)}") == "hello\nworld\n"

    assert "Nothing was changed" in user.types(removes.script, "\n", code=1)
    assert len(lab.addresses()) == 3
    with lab.injecting(operation="DeleteBucket", status=403, code="AccessDenied"):
        user.types(removes.script, "y\n", code=1)
    user.types(removes.script, "y\n")
    assert_nothing_left(lab)
    assert in_ec2(lab) == before


def test_a_trial_whose_build_was_cut_off_is_removed_but_only_in_its_own_account(user: User) -> None:
    ec2, before = user.lab.aws("ec2"), in_ec2(user.lab)
    user.types("PIP_NO_INDEX=1 PIP_FIND_LINKS= deploy/trial image eu-west-1", code=1)
    assert "has no image yet" in user.types("deploy/trial up --yes", code=1)
    assert "First run: deploy/trial down" in user.types("deploy/trial image eu-west-2", code=1)

    variables = user.home / "checkout/terraform-example/trial/terraform.tfvars.json"
    trial = json.loads(variables.read_text())
    subnet = ec2.describe_subnets(Filters=[{"Name": "tag:Name", "Values": [trial["name"]]}])["Subnets"][0]
    (builder,) = ec2.run_instances(ImageId=IMAGE, MinCount=1, MaxCount=1, SubnetId=subnet["SubnetId"])["Instances"]
    left = [
        builder["InstanceId"],
        ec2.create_security_group(GroupName="packer", Description="packer", VpcId=subnet["VpcId"])["GroupId"],
        ec2.create_key_pair(KeyName="packer")["KeyPairId"],
        ec2.create_image(InstanceId=builder["InstanceId"], Name="unfinished")["ImageId"],
    ]
    ec2.create_tags(Resources=left, Tags=[{"Key": BUILD_TAG, "Value": trial["name"]}])

    variables.write_text(json.dumps(trial | {"account": "111122223333"}))
    assert "is in account 111122223333" in user.types("deploy/trial down --yes", code=1)
    variables.write_text(json.dumps(trial))
    state = variables.with_name("terraform.tfstate")
    lost = state.rename(user.home / "lost")
    assert "VPC still exists" in user.types("deploy/trial down --yes", code=1)
    lost.replace(state)
    user.types("deploy/trial down --yes")
    assert in_ec2(user.lab) == before
    (reservation,) = ec2.describe_instances(InstanceIds=left[:1])["Reservations"]
    assert reservation["Instances"][0]["State"]["Name"] == "terminated"


IS_A_CLONE = """git init -q && git add . && git -c user.name=a -c user.email=a@example.com commit -qm release
git remote add origin "file://$PWD"
"""
CLAIMS = """etcdctl put /other refused || true
etcd-asg-agent tls issue --client root --out ~/root --cluster prod
ETCDCTL_CERT=~/root/root.crt ETCDCTL_KEY=~/root/root.key etcdctl user add second --no-password
"""
"""What the page only claims: `app` has no other rights, and `root` has."""


@runs("production.md")
def test_production_from_the_users_own_repository(blocks: Blocks, user: User) -> None:
    builds, copies, creates, raises_alarm, adds_client, removes = blocks
    lab, ec2, iam = user.lab, user.lab.aws("ec2"), user.lab.aws("iam")
    network = network_of(lab)
    vpc = {"VpcId": network["vpc_id"]}
    subnet = ec2.describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"][0]
    builds = builds.filled({"subnet-0public": subnet["SubnetId"]})
    assert "has no route to an internet gateway" in user.types(builds.script, code=1)
    (table,) = ec2.describe_route_tables(Filters=[{"Name": "vpc-id", "Values": [subnet["VpcId"]]}])["RouteTables"]
    gateway = ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
    ec2.create_route(RouteTableId=table["RouteTableId"], DestinationCidrBlock="0.0.0.0/0", GatewayId=gateway)

    groups = {
        f"sg-0{name}": ec2.create_security_group(GroupName=name, Description=name, **vpc)["GroupId"]
        for name in ("app", "ops", "prom")
    }
    role = iam.create_role(
        RoleName="AWSReservedSSO_Admin_0abc", Path="/aws-reserved/sso.amazonaws.com/", AssumeRolePolicyDocument="{}"
    )["Role"]["Arn"]
    session = f"assume-role --role-arn {role} --role-session-name alice@example.com --query AssumedRoleUser.Arn"
    examples = {
        "vpc-0abc": network["vpc_id"],
        **{f'"subnet-0{zone[-1]}"': f'"{each}"' for zone, each in network["subnets"].items()},
        **groups,
        "get-caller-identity --query Arn": session,  # the lab's operator has no role
    }
    user.environment |= dict.fromkeys(("TF_CLI_ARGS_apply", "TF_CLI_ARGS_destroy"), "-auto-approve -no-color")
    user.types(IS_A_CLONE + builds.script + copies.script + creates.filled(examples).script + raises_alarm.script)
    assert f'["{role}"]' in (user.home / "infra/etcd/terraform.tfvars").read_text()

    def admitted(group: str) -> set[tuple[str, int]]:
        return {
            (each["GroupName"].rpartition("-")[0], rule["ToPort"])
            for each in ec2.describe_security_groups()["SecurityGroups"]
            for rule in each["IpPermissions"]
            if groups[group] in [pair["GroupId"] for pair in rule["UserIdGroupPairs"]]
        }

    assert admitted("sg-0app") == {("prod-etcd", 2379), ("prod-etcd-lb", 2379)}
    assert admitted("sg-0prom") == {("prod-etcd", port) for port in (2381, 9100, 9379)}
    (email,) = lab.aws("sns").list_subscriptions()["Subscriptions"]
    alarms = lab.aws("cloudwatch").describe_alarms()["MetricAlarms"]
    assert email["Endpoint"] == "oncall@example.com"
    assert [each["AlarmActions"] for each in alarms] == [[email["TopicArn"]]] * 4
    (name,) = (each["RoleName"] for each in iam.list_roles()["Roles"] if each["RoleName"].startswith("prod-"))
    assert "SetInstanceHealth" in str(iam.get_role_policy(RoleName=name, PolicyName="replace-unhealthy"))

    same_shell = f"{builds.commands[0]}\n{copies.commands[-1]}\n"
    user.environment["PATH"] += f":{ROOT}/.venv/bin:{versions.default().folder}"
    member = f"endpoint | sed 's|//.*:|//{lab.addresses()[0]}:|')"  # the load balancer's name is in no DNS
    adds_client = adds_client.filled({"endpoint)": member, "auth enable": "auth enable --yes"})
    said = user.types(same_shell + adds_client.script + CLAIMS)
    assert "\n/app/hello\nworld\n" in said
    assert "etcdserver: permission denied" in said

    user.types(same_shell + removes.script)
    assert_nothing_left(lab)
    assert {each["Name"] for each in ec2.describe_images(Owners=["self"])["Images"]} == {BASE_IMAGE, "etcd"}
