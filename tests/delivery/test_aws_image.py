"""image.md's builds in a company's account, with Packer on the emulated AWS. The build instance does not boot."""

import json
from urllib.parse import parse_qsl

import pytest

from deploy.image_command import BUILD_TAG
from lab.aws.foundation import IMAGE
from lab.client import Lab
from tests.delivery.debs import empty_deb
from tests.delivery.user import MARKS, User
from tests.kit.etcd.versions import PRODUCTION_LINE, pinned
from tests.kit.manual.pages import Block, Blocks, runs
from tests.kit.terraform import network_of

pytestmark = [*MARKS, pytest.mark.tier("release")]

PRODUCTION = "444455556666"


def with_a_package(user: User, block: Block) -> str:
    return block.filled({"--into": f"--package {empty_deb(user.home / 'ready.deb')} --into"}).script


def last_request(lab: Lab, operation: str) -> dict[str, str]:
    """Return as many of its parameters as the lab's log keeps."""
    return dict(parse_qsl([call for call in lab.calls() if call["operation"] == operation][-1]["resource"]))


def image_of(user: User, folder: str) -> dict:
    image_id = (user.home / "infra" / folder / "image.auto.tfvars").read_text().split('"')[1]
    return user.lab.aws("ec2").describe_images(ImageIds=[image_id])["Images"][0]


@runs("image.md#in-a-private-subnet")
def test_a_build_in_a_private_subnet_and_the_next_without_options(blocks: Blocks, user: User) -> None:
    (block,) = blocks
    lab, ec2, network = user.lab, user.lab.aws("ec2"), network_of(user.lab)
    subnet, in_vpc = network["subnets"]["eu-west-1a"], [{"Name": "vpc-id", "Values": [network["vpc_id"]]}]
    builds = with_a_package(user, block.filled({"subnet-0a": subnet}))
    (user.home / "bin/curl").write_text("#!/bin/sh\nexit 7\n")  # this machine has no public address
    assert "no route through a NAT or transit gateway" in user.types(builds, code=1)
    nat = ec2.create_nat_gateway(SubnetId=subnet, ConnectivityType="private")["NatGateway"]["NatGatewayId"]
    for table in ec2.describe_route_tables(Filters=in_vpc)["RouteTables"]:
        ec2.create_route(RouteTableId=table["RouteTableId"], DestinationCidrBlock="0.0.0.0/0", NatGatewayId=nat)

    user.types(builds)
    first = image_of(user, "etcd")
    tags = [{"ResourceType": "instance", "Tags": [{"Key": BUILD_TAG, "Value": "killed"}]}]
    (killed,) = ec2.run_instances(ImageId=IMAGE, MinCount=1, MaxCount=1, TagSpecifications=tags)["Instances"]
    said = user.types("deploy/image eu-west-1 --package ~/ready.deb --into ~/infra/etcd")
    assert f"terminate-instances --region eu-west-1 --instance-ids {killed['InstanceId']}\n" in said
    assert f"It replaces {first['ImageId']}" in said

    second = image_of(user, "etcd")
    assert second["ImageId"] != first["ImageId"]
    assert " on Debian 13: session_manager=true " in second["Description"]
    assert f" etcd={pinned(PRODUCTION_LINE)} etcd_from=build " in second["Description"]
    launch = last_request(lab, "RunInstances")
    assert launch["BlockDeviceMapping.1.Ebs.Encrypted"] == "true"
    assert launch["CreditSpecification.CpuCredits"] == "unlimited"
    assert not [call for call in lab.calls() if call["operation"] == "CopyImage"]
    assert "-var=private_subnet=true" in said
    block_of_the_vpc = ec2.describe_vpcs(Filters=in_vpc)["Vpcs"][0]["CidrBlock"]
    assert last_request(lab, "AuthorizeSecurityGroupIngress")["IpPermissions.1.IpRanges.1.CidrIp"] == block_of_the_vpc
    tagged = ec2.describe_instances(Filters=[{"Name": "tag:Name", "Values": ["etcd-asg-agent-build"]}])["Reservations"]
    builders = [each["Instances"][0] for each in tagged]
    assert [(each["SubnetId"], BUILD_TAG in str(each["Tags"])) for each in builders] == [(subnet, True)] * 2


@runs("image.md#share-it-with-another-account")
def test_an_image_is_shared_only_under_a_key_that_allows_it(blocks: Blocks, user: User) -> None:
    builds, grants = blocks
    lab, ec2, kms = user.lab, user.lab.aws("ec2"), user.lab.aws("kms")
    script = with_a_package(user, builds)
    command = script[script.index("deploy/image") :]
    assert "under AWS's own KMS key cannot be shared" in user.types(f"key=\n{command}", code=1)
    ec2.enable_ebs_encryption_by_default()
    assert "encrypts every volume" in user.types(f"key=\n{command.rstrip()} --var encrypted=false", code=1)

    user.types(script + grants.script)
    image = image_of(user, "staging")
    shared = ec2.describe_image_attribute(ImageId=image["ImageId"], Attribute="launchPermission")
    assert shared["LaunchPermissions"] == [{"UserId": PRODUCTION}]
    assert " key=own " in image["Description"]
    key = last_request(lab, "RunInstances")["BlockDeviceMapping.1.Ebs.KmsKeyId"]
    policy = json.loads(kms.get_key_policy(KeyId=key, PolicyName="default")["Policy"])
    assert [each["Principal"]["AWS"] for each in policy["Statement"]] == [image["OwnerId"], PRODUCTION]
    (grant,) = kms.list_grants(KeyId=key)["Grants"]
    assert grant["GranteePrincipal"].lower().endswith("autoscaling.amazonaws.com/awsserviceroleforautoscaling")


@runs("company-rules.md#your-own-base-image")
def test_a_build_on_a_companys_base_image(blocks: Blocks, user: User) -> None:
    (block,) = blocks
    ec2 = user.lab.aws("ec2")
    (instance,) = ec2.run_instances(ImageId=IMAGE, MinCount=1, MaxCount=1)["Instances"]
    ours, ubuntu = (ec2.create_image(InstanceId=instance["InstanceId"], Name=name) for name in ("golden", "ubuntu"))
    (base,) = ec2.describe_images(ImageIds=[ours["ImageId"]])["Images"]

    def builds_on(image_id: str) -> str:
        return with_a_package(user, block.filled({"ami-0base": image_id}))

    assert "Allowed AMIs" in user.types(builds_on("ami-0123456789abcdef0"), code=1)
    assert "docs/tasks/install.md" in user.types(builds_on(ubuntu["ImageId"]), code=1)
    user.types(builds_on(base["ImageId"]))

    size_gib = base["BlockDeviceMappings"][0]["Ebs"]["VolumeSize"]
    assert f" root_gib={size_gib} " in image_of(user, "etcd")["Description"]
    assert last_request(user.lab, "RunInstances")["BlockDeviceMapping.1.DeviceName"] == base["RootDeviceName"]
    tagged = ec2.describe_instances(Filters=[{"Name": "tag:Name", "Values": ["etcd-asg-agent-build"]}])["Reservations"]
    assert [each["Instances"][0]["ImageId"] for each in tagged] == [base["ImageId"]]


@runs("image.md#move-to-debian-13")
def test_a_folder_stays_on_debian_12_until_it_is_moved(blocks: Blocks, user: User) -> None:
    (moves,) = blocks
    builds = f"deploy/image eu-west-1 --into ~/infra/etcd --package {empty_deb(user.home / 'ready.deb')}"

    user.types(f"{builds} --var base_image_version=20260101-1")
    assert "pass --var debian_version=13" in user.types(builds)
    assert image_of(user, "etcd")["Name"].startswith("etcd-asg-agent-debian12-amd64-")

    user.types(with_a_package(user, moves))
    assert image_of(user, "etcd")["Description"].endswith(" base=debian-13-amd64-20260101-1")
