"""`deploy/trial down` in a checkout that has no state, beside clusters that it must spare."""

import json
import shutil

import pytest

from deploy.trial_removal import PROTECTION
from deploy.trial_search import TAG
from lab.aws.foundation import IMAGE, client
from lab.client import Lab
from lab.spec import ACCOUNT, REGION
from tests.delivery.debs import empty_deb
from tests.delivery.releases import as_if_built
from tests.delivery.user import MARKS, User, check_out, delete_every_vpc
from tests.kit.manual.pages import Blocks, runs
from tests.kit.releases import LAST_RELEASE
from tests.kit.terraform import OLDEST

pytestmark = MARKS

SECOND = "trial-22222222"
NEIGHBOURS = """
module "second" {
  source = "../checkout/terraform-example/trial"

  name          = "%(second)s"
  account       = "%(account)s"
  region        = "%(region)s"
  zones         = ["%(region)sa"]
  instance_type = "t3.small"
  image_id      = "%(image)s"
  size          = 1
  ssh_from      = "203.0.113.7/32"
  keep_ssh_from = false
}

provider "aws" { region = "%(region)s" }

module "production" {
  source = "../checkout/terraform-example/modules/etcd-cluster"

  name                      = "%(production)s"
  vpc_id                    = "%(vpc)s"
  subnets                   = { "%(region)sa" = "%(subnet)s" }
  image_id                  = "%(image)s"
  size                      = 1
  load_balancer             = false
  alarm_topic_arns          = []
  root_device               = "/dev/xvda"
  wait_for_capacity_timeout = "0"
}
"""


def billed(lab: Lab) -> set[str]:
    """Return all that costs money, and the CAs."""
    ec2, kms = lab.aws("ec2"), lab.aws("kms")
    keys = [kms.describe_key(KeyId=key["KeyId"])["KeyMetadata"] for key in kms.list_keys()["Keys"]]
    instances = ec2.get_paginator("describe_instances").paginate().search("Reservations[].Instances[]")
    groups = lab.aws("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"]
    return {
        *(group["AutoScalingGroupName"] for group in groups),
        *(instance["InstanceId"] for instance in instances if instance["State"]["Name"] != "terminated"),
        *(volume["VolumeId"] for volume in ec2.describe_volumes()["Volumes"]),
        *(image["ImageId"] for image in ec2.describe_images(Owners=["self"])["Images"]),
        *(snapshot["SnapshotId"] for snapshot in ec2.describe_snapshots()["Snapshots"]),
        *(bucket["Name"] for bucket in lab.aws("s3").list_buckets()["Buckets"]),
        *(key["KeyId"] for key in keys if key["Enabled"] and key["Description"].startswith("etcd ")),
        *(alarm["AlarmName"] for alarm in lab.aws("cloudwatch").describe_alarms()["MetricAlarms"]),
        *(each["DashboardName"] for each in lab.aws("cloudwatch").list_dashboards()["DashboardEntries"]),
        *(parameter["Name"] for parameter in lab.aws("ssm").describe_parameters()["Parameters"]),
    }


def network(lab: Lab, name: str) -> dict[str, str]:
    """Return the subnet of a new VPC. It is outside the lab's block, so its instances do not boot."""
    ec2 = lab.aws("ec2")
    vpc = ec2.create_vpc(CidrBlock="10.1.0.0/16")["Vpc"]["VpcId"]
    ec2.create_tags(Resources=[vpc], Tags=[{"Key": "Name", "Value": name}])
    return ec2.create_subnet(VpcId=vpc, CidrBlock="10.1.0.0/24", AvailabilityZone=f"{REGION}a")["Subnet"]


def launch(lab: Lab, subnet: dict[str, str], tags: dict[str, str], image: str = IMAGE) -> str:
    ec2 = lab.aws("ec2")
    (instance,) = ec2.run_instances(ImageId=image, MinCount=1, MaxCount=1, SubnetId=subnet["SubnetId"])["Instances"]
    ec2.create_tags(Resources=[instance["InstanceId"]], Tags=[{"Key": key, "Value": tags[key]} for key in tags])
    return instance["InstanceId"]


def create_untagged_group(lab: Lab, name: str, subnet: dict[str, str]) -> None:
    """Create an empty group with the tags of any cluster of the module, and without the trial's."""
    lab.aws("autoscaling").create_auto_scaling_group(
        AutoScalingGroupName=name,
        MinSize=0,
        MaxSize=1,
        VPCZoneIdentifier=subnet["SubnetId"],
        LaunchTemplate={"LaunchTemplateName": "other"},
        Tags=[{"Key": "etcd-cluster", "Value": name}],
    )


@pytest.fixture
def provider() -> int:
    """The oldest that the examples allow. It needs no override, so their `allowed_account_ids` is in force."""
    return OLDEST.provider


def image_of(lab: Lab, instance: str, trial: str) -> str:
    image = lab.aws("ec2").create_image(InstanceId=instance, Name=trial)["ImageId"]
    lab.aws("ec2").create_tags(Resources=[image], Tags=[{"Key": TAG, "Value": trial}])
    return image


def create_neighbours(user: User, production: str) -> None:
    subnet = network(user.lab, production)
    image = image_of(user.lab, launch(user.lab, subnet, {"Name": "operators"}), SECOND)
    values = {"second": SECOND, "production": production, "account": ACCOUNT, "region": REGION, "image": image}
    (user.home / "neighbours").mkdir()
    (user.home / "neighbours/main.tf").write_text(
        NEIGHBOURS % (values | {"vpc": subnet["VpcId"], "subnet": subnet["SubnetId"]})
    )
    user.types("cd ../neighbours; terraform init; terraform apply -auto-approve")
    for name in (SECOND, production):
        user.lab.aws("ssm").put_parameter(Name=f"/etcd-asg-agent/{name}/ca", Value="ca", Type="String")


def create_and_lose_a_trial(user: User, options: str) -> tuple[str, set[str]]:
    """Return the name of a trial that serves, and all that is billed beside it. The checkout is then a new one."""
    lab, checkout = user.lab, user.home / "checkout"
    delete_every_vpc(user)
    empty = billed(lab)
    user.types(f"deploy/trial image {REGION} {options}")
    of_the_build = billed(lab) - empty
    name = json.loads((checkout / "terraform-example/trial/terraform.tfvars.json").read_text())["name"]
    create_neighbours(user, production=f"{name}-etcd")
    others = billed(lab) - of_the_build
    user.types("deploy/trial up --size 1 --yes")
    shutil.rmtree(checkout)
    check_out(checkout)
    return name, others


@runs("aws-quickstart.md#if-the-checkout-is-lost")
@pytest.mark.tier("release")
def test_only_the_named_trial_is_removed_also_after_failures(blocks: Blocks, user: User) -> None:
    lab = user.lab
    name, others = create_and_lose_a_trial(user, f"--package {empty_deb(user.home / 'ready.deb')}")
    removes = next(blocks).filled({"trial-0123abcd": name}).script
    (group,) = lab.aws("autoscaling").describe_auto_scaling_groups(AutoScalingGroupNames=[name])["AutoScalingGroups"]
    assert {tag["Key"]: tag["Value"] for tag in group["Tags"]}[TAG] == name
    of_member = [{"ResourceType": "volume", "Tags": [{"Key": "etcd-cluster", "Value": name}]}]
    lab.aws("ec2").create_volume(AvailabilityZone=f"{REGION}a", Size=1, TagSpecifications=of_member)
    lab.aws("kms").create_key(Description=f"etcd cluster {name}: snapshots")  # as an interrupted apply leaves it
    everything = billed(lab)

    listed = user.types("deploy/trial down --yes", code=1)
    assert f"{name} in {REGION} has 1 instance" in listed
    assert removes.strip() in listed
    assert f"deploy/trial down {REGION} {SECOND}" in listed
    assert f"{name}-etcd" not in listed
    for inexact in (name[:-1], f"{name}-etcd", "'trial-*'"):
        assert "No trial in" in user.types(f"deploy/trial down {REGION} {inexact} --yes", code=1)
    assert "Nothing was changed" in user.types(removes, "\n", code=1)
    with lab.injecting(operation="ListBuckets", status=403, code="AccessDenied"):
        assert "Go on?" not in user.types(removes, "y\n", code=1), "the bucket may be protected"
    assert billed(lab) == everything

    with lab.injecting(operation="DescribeVolumes", status=403, code="UnauthorizedOperation"):
        assert "may still cost money" in user.types(removes, "y\n", code=1)
    assert name not in billed(lab), "the group goes first"
    with lab.injecting(operation="DeleteSnapshot", status=403, code="UnauthorizedOperation"):
        user.types(removes, "y\n", code=1)
    said = user.types(removes, "y\n")
    assert billed(lab) == others
    free = [line.split()[2] for line in said.splitlines() if line.startswith("- the ")]
    assert free == ["VPC", "key", "launch", "IAM", "instance"]
    assert name not in user.types(f"deploy/trial down {REGION}", code=1)


def test_a_trial_of_the_last_release_is_removed_by_the_advised_command(user: User) -> None:
    checkout = user.home / "checkout"
    shutil.rmtree(checkout)
    LAST_RELEASE.check_out(checkout)
    as_if_built(checkout / ".cache/etcd-builds")
    package = empty_deb(user.home / "released.deb", version=f"{LAST_RELEASE.name}-1")
    name, others = create_and_lose_a_trial(user, f"--package {package}")

    listed = user.types(f"deploy/trial down {REGION}", code=1)
    (advised,) = (line.partition("To remove it: ")[2] for line in listed.splitlines() if line.startswith(name))
    user.types(f"{advised} --yes")
    assert billed(user.lab) == others


@pytest.mark.parametrize("sign", ["has the group", "is protected", "is in eu-north-1"])
def test_a_cluster_of_the_very_same_name_keeps_its_data_and_its_image(sign: str, user: User) -> None:
    """The trial was cut off in its second build, and only its name shows which VPC is its own."""
    lab, name = user.lab, "trial-11111111"
    builder = launch(lab, network(lab, name), {TAG: name})
    image, theirs = image_of(lab, builder, name), network(lab, "production")
    launch(lab, theirs, {"etcd-cluster": name}, image)
    lab.aws("ssm").put_parameter(Name=f"/etcd-asg-agent/{name}/ca", Value="ca", Type="String")
    bucket, region = f"{name}-etcd-{ACCOUNT}", "eu-north-1" if "eu-north-1" in sign else REGION
    s3 = client("s3", lab.endpoint, region=region)
    s3.create_bucket(Bucket=bucket, CreateBucketConfiguration={"LocationConstraint": region})
    if sign == "is protected":
        denial = {"Sid": PROTECTION, "Effect": "Deny", "Principal": "*", "Action": "s3:DeleteBucketPolicy"}
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [denial | {"Resource": "*"}]}))
    if sign == "has the group":
        create_untagged_group(lab, name, theirs)
    before = billed(lab)

    said = user.types(f"deploy/trial down {REGION} {name} --yes")
    assert sign in said
    assert f"Kept {image}" in said
    assert {gone for gone in before - billed(lab) if not gone.startswith("vol-")} == {builder}


def test_what_may_be_a_trial_is_not_taken_for_one_or_for_none(user: User) -> None:
    lab, name = user.lab, "trial-11111111"
    assert "There is none" in user.types(f"deploy/trial down {REGION}", code=1)
    with lab.injecting(operation="DescribeTags", status=403, code="UnauthorizedOperation"):
        said = user.types(f"deploy/trial down {REGION}", code=1)
    assert "its trials are unknown" in said
    assert "There is none" not in said

    create_untagged_group(lab, name, network(lab, name))
    before = billed(lab)
    said = user.types(f"deploy/trial down {REGION} {name} --yes", code=1)
    assert billed(lab) == before
    (adds_the_tag,) = (line.partition("add the tag: ")[2] for line in said.splitlines() if "lacks its tag" in line)
    assert "To remove it" in user.types(f"{adds_the_tag}; deploy/trial down {REGION}", code=1)
    user.types(f"deploy/trial down {REGION} {name} --yes")
    assert before - billed(lab) == {name}
    assert "is no region" in user.types(f"deploy/trial down {name}", code=2)
