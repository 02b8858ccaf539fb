"""The trial's page, typed in a fresh checkout against the emulated AWS. Only its examples are exchanged."""

import json
import re

import pytest

from deploy.trial_search import TAG
from lab.aws.foundation import IMAGE
from lab.client import Lab
from tests.delivery.account import assert_nothing_left
from tests.delivery.debs import empty_deb
from tests.delivery.user import MARKS, User, delete_every_vpc
from tests.kit.etcd import versions
from tests.kit.manual.pages import Blocks, runs

pytestmark = MARKS


def in_ec2(lab: Lab) -> set[str]:
    ec2 = lab.aws("ec2")
    return {
        *(each["VpcId"] for each in ec2.describe_vpcs()["Vpcs"]),
        *(each["ImageId"] for each in ec2.describe_images(Owners=["self"])["Images"]),
        *(each["SnapshotId"] for each in ec2.describe_snapshots()["Snapshots"]),
        *(each["KeyName"] for each in ec2.describe_key_pairs()["KeyPairs"]),
        *(each["GroupId"] for each in ec2.describe_security_groups()["SecurityGroups"]),
    }


@runs(
    "aws-quickstart.md#what-you-need",
    "aws-quickstart.md#create-and-use-it",
    "aws-quickstart.md#look-around",
    "aws-quickstart.md#remove-it-all",
)
@pytest.mark.tier("release")
def test_the_trial_in_an_account_without_a_vpc_or_load_balancers(blocks: Blocks, user: User) -> None:
    in_cloudshell, creates, looks_around, removes = blocks
    exports = in_cloudshell.filled({"/tmp/": f"{user.home}/scratch/"}).script
    lab = user.lab
    delete_every_vpc(user)
    lab.fault(operation="CreateLoadBalancer", status=400, code="OperationNotPermitted")
    before = in_ec2(lab)

    said = user.types(f"{exports}\n{creates.script}", "y\n")
    assert "gets 3 members of type t3.small, for about $0.11 an hour" in said
    assert said.endswith("OK\nhello\nworld\n")
    assert f"-var=etcd=--etcd {versions.PRODUCTION_LINE}'" in said
    assert lab.aws("ssm").describe_parameters()["Parameters"]
    assert not (user.home / "checkout/terraform-example/trial/.terraform").exists()

    said = user.types(looks_around.script)
    (member,) = re.findall(r"^forwards \[localhost\]:2379 \[(.+)\]:2379$", said, re.MULTILINE)
    (advised,) = re.findall(r"^etcdctl .*", said, re.MULTILINE)
    assert user.types(f"{versions.default().folder}/{advised.replace('localhost', member)}") == "hello\nworld\n"

    assert "Nothing was changed" in user.types(removes.script, "\n", code=1)
    assert len(lab.addresses()) == 3
    with lab.injecting(operation="DeleteBucket", status=403, code="AccessDenied"):
        user.types(removes.script, "y\n", code=1)
    assert "are left" not in user.types(removes.script, "y\n")
    assert_nothing_left(lab)
    assert in_ec2(lab) == before


def test_a_trial_whose_build_was_cut_off_is_removed_but_only_in_its_own_account(user: User) -> None:
    ec2, before = user.lab.aws("ec2"), in_ec2(user.lab)
    user.types("PIP_NO_INDEX=1 PIP_FIND_LINKS= deploy/trial image eu-west-1", code=1)
    assert in_ec2(user.lab) == before, "the package comes first"
    with user.lab.injecting(operation="RunInstances", status=400, code="PendingVerification"):
        user.types(f"deploy/trial image eu-west-1 --package {empty_deb(user.home / 'ready.deb')}", code=1)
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
    ec2.create_tags(Resources=left, Tags=[{"Key": TAG, "Value": trial["name"]}])

    variables.write_text(json.dumps(trial | {"account": "111122223333"}))
    assert "is in account 111122223333" in user.types("deploy/trial down --yes", code=1)
    variables.write_text("{")
    assert "is damaged" in user.types("deploy/trial down --yes", code=1)
    variables.unlink()
    assert "Remove that trial" in user.types("deploy/trial image eu-west-1", code=1)
    variables.write_text(json.dumps(trial), encoding="utf-8-sig")
    variables.with_name("other.auto.tfvars").write_text('size = "not for this trial"\n')
    user.types("deploy/trial down --yes")
    assert in_ec2(user.lab) == before
    (reservation,) = ec2.describe_instances(InstanceIds=left[:1])["Reservations"]
    assert reservation["Instances"][0]["State"]["Name"] == "terminated"
