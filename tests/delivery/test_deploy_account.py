"""What deploy/ concludes from AWS's answers that the lab does not give."""

import re
from dataclasses import dataclass, field
from types import SimpleNamespace

import jmespath
import pytest

from deploy import build_subnet
from deploy.account import Room
from deploy.programs import Aws, Failed
from deploy.trial_down import remove_named, remove_own
from deploy.trial_removal import PROTECTION, Removal
from deploy.trial_search import TAG, findings

ACCOUNT, NAME = "123456789012", "trial-11111111"
TAGS = [{"Key": TAG, "Value": NAME}]
LISTS = "Aliases AutoScalingGroups Buckets Images KeyPairs Keys MetricAlarms Parameters Reservations SecurityGroups"
NOTHING = {name: [] for name in (*LISTS.split(), "DashboardEntries", "Snapshots", "Subnets", "Volumes", "Vpcs")}


@dataclass(frozen=True)
class Answering(Aws):
    """Has one answer for all operations, except for those with an error. It applies the query, but no filter."""

    answer: dict
    errors: dict = field(default_factory=dict)
    calls: list = field(default_factory=list)

    def __call__(self, service, operation, *arguments, query="@"):
        self.calls.append(operation)
        if operation in self.errors:
            code, _, message = self.errors[operation].partition(": ")
            raise Failed(f"An error occurred ({code}) when calling the {operation} operation: {message}")
        return jmespath.search(query, NOTHING | {"Account": ACCOUNT} | self.answer)


BUCKET = {"Buckets": [{"Name": f"{NAME}-etcd-{ACCOUNT}"}], "Policy": "{}"}
KEY = {
    "Keys": [{"KeyId": "k"}],
    "KeyMetadata": {"Description": f"etcd cluster {NAME}: snapshots", "KeyState": "Enabled"},
}
IMAGE = {"Images": [{"ImageId": "ami-1", "Tags": TAGS, "BlockDeviceMappings": [{"Ebs": {"SnapshotId": "snap-1"}}]}]}
SUBNET = {"Subnets": [{"SubnetId": "subnet-1", "VpcId": "vpc-1", "AvailabilityZone": "us-east-1a"}]}


@pytest.mark.parametrize(
    ("operation", "error"),
    [
        ("get-bucket-location", "NoSuchBucket"),
        ("get-bucket-policy", "NoSuchBucket"),
        ("delete-bucket-policy", "NoSuchBucket"),
        ("list-object-versions", "NoSuchBucket"),
        ("delete-bucket", "NoSuchBucket"),
        ("describe-key", "NotFoundException"),
        ("schedule-key-deletion", "KMSInvalidStateException: arn:aws:kms:us-east-1:1:key/k is pending deletion."),
        ("create-tags", "InvalidSnapshot.NotFound"),
    ],
)
def test_what_is_listed_but_gone_does_not_end_a_removal(operation: str, error: str) -> None:
    aws = Answering("us-east-1", BUCKET | KEY | IMAGE, {operation: error})
    Removal(aws, ACCOUNT, NAME).remove_storage()
    assert {operation, "deregister-image"} <= set(aws.calls)

    denied = Answering("us-east-1", aws.answer, {operation: "AccessDenied"})
    with pytest.raises(Failed, match="AccessDenied"):
        Removal(denied, ACCOUNT, NAME).remove_storage()


OF_CLUSTER = [{"Key": "etcd-cluster", "Value": NAME}]
VPC = {"Vpcs": [{"VpcId": "vpc-1", "Tags": [{"Key": "Name", "Value": NAME}]}]}
MEMBER = {"Reservations": [{"Instances": [{"InstanceId": "i-1", "LaunchTime": "2027-01-01T00:00"}]}]}


def group_in(subnets: str, tags: list[dict], **more: object) -> dict:
    group = {"AutoScalingGroupName": NAME, "VPCZoneIdentifier": subnets, "Tags": [*OF_CLUSTER, *tags]}
    return {"AutoScalingGroups": [group | more], "LifecycleHooks": []}


class Deleting(Answering):
    """Lists a group no more once it is deleted."""

    def __call__(self, service, operation, *arguments, query="@"):
        if operation == "delete-auto-scaling-group":
            del self.answer["AutoScalingGroups"]
        return super().__call__(service, operation, *arguments, query=query)


@pytest.mark.parametrize(
    "account",
    [
        IMAGE | VPC | group_in("subnet-gone", TAGS),
        group_in("subnet-gone", TAGS),
    ],
    ids=["every subnet", "the VPC and the image"],
)
def test_a_trial_is_removed_although_a_part_is_gone(account: dict) -> None:
    aws = Deleting("us-east-1", account | BUCKET | KEY)
    remove_named(aws, NAME, yes=True)
    assert {"delete-auto-scaling-group", "delete-bucket", "schedule-key-deletion"} <= set(aws.calls)


@pytest.mark.parametrize(
    "network", [VPC | SUBNET, VPC, SUBNET, {}], ids=["in its VPC", "no subnet", "no VPC of the trial", "neither"]
)
def test_a_group_of_the_trials_name_without_its_tag_is_unknown(network: dict) -> None:
    aws = Deleting("us-east-1", IMAGE | BUCKET | network | group_in("subnet-1", []) | {"Tags": TAGS})
    advice = f"is unknown.*create-or-update-tags .*ResourceId={NAME},.*Key={TAG},Value={NAME}"
    for remove in (lambda: remove_named(aws, NAME, yes=True), Removal(aws, ACCOUNT, NAME).remove_storage):
        with pytest.raises(Failed, match=advice):
            remove()
    assert all(call.startswith(("describe-", "get-", "list-")) for call in aws.calls)
    (finding,) = findings(aws)
    assert re.search(advice, finding)


def test_the_free_rest_of_a_removed_trial_is_not_listed() -> None:
    assert [*findings(Answering("us-east-1", VPC | {"Tags": [{"Key": "Name", "Value": NAME}]}))] == []


ANOTHER_VPC = {"Subnets": [{"SubnetId": "subnet-2", "VpcId": "vpc-2"}]}


@pytest.mark.parametrize(
    "group",
    [group_in("subnet-2", TAGS), group_in("subnet-2", [], Status="Delete in progress")],
    ids=["tagged", "being deleted"],
)
def test_a_deleted_group_that_is_listed_again_is_no_other_cluster(group: dict) -> None:
    aws = Answering("us-east-1", IMAGE | VPC | ANOTHER_VPC | BUCKET | group)
    with pytest.raises(Failed, match="still lists the group"):
        Removal(aws, ACCOUNT, NAME).remove_storage()
    assert {"delete-tags", "deregister-image", "delete-bucket"}.isdisjoint(aws.calls)


def test_a_group_in_another_vpc_is_another_cluster() -> None:
    aws = Deleting("us-east-1", IMAGE | VPC | ANOTHER_VPC | BUCKET | group_in("subnet-2", []))
    remove_named(aws, NAME, yes=True)
    assert {"delete-auto-scaling-group", "delete-bucket"}.isdisjoint(aws.calls)


@pytest.mark.parametrize("cluster", [group_in("subnet-1", TAGS), MEMBER], ids=["a group", "only members"])
@pytest.mark.parametrize("has_state", [False, True])
def test_a_cluster_with_a_protected_bucket_is_refused_before_the_question(cluster: dict, has_state: bool) -> None:
    aws = Deleting("us-east-1", IMAGE | VPC | SUBNET | BUCKET | cluster | {"Policy": PROTECTION})
    trial = SimpleNamespace(aws=aws, account=ACCOUNT, name=NAME, region=aws.region)
    with pytest.raises(Failed, match=r"Nothing was removed.*is protected"):
        remove_own(trial, yes=False) if has_state else remove_named(aws, NAME, yes=False)
    assert all(call.startswith(("describe-", "get-", "list-")) for call in aws.calls)


TEMPLATE = {"LaunchTemplateId": "lt-1", "Version": "3"}


@pytest.mark.parametrize(
    ("launches", "image", "stays"),
    [
        ({"LaunchTemplate": TEMPLATE}, "ami-1", True),
        ({"MixedInstancesPolicy": {"LaunchTemplate": {"LaunchTemplateSpecification": TEMPLATE}}}, "ami-1", True),
        ({"LaunchTemplate": TEMPLATE}, "ami-2", False),
        ({"LaunchConfigurationName": "old"}, "ami-1", False),
    ],
)
def test_the_image_of_a_group_without_instances_stays(launches: dict, image: str, stays: bool) -> None:
    groups = {"AutoScalingGroups": [{"AutoScalingGroupName": "staging"} | launches]}
    versions = {"LaunchTemplateVersions": [{"LaunchTemplateData": {"ImageId": image}}]}
    aws = Answering("us-east-1", IMAGE | groups | versions | {"Snapshots": [{"SnapshotId": "snap-1"}]})
    removal = Removal(aws, ACCOUNT, NAME)
    removal.remove_storage()
    assert {"deregister-image", "delete-snapshot"}.isdisjoint(aws.calls) == stays
    assert ("the group staging" in "".join(removal.spared)) == stays


def test_a_firewalls_endpoint_is_a_way_out_but_that_of_s3_is_none() -> None:
    def require_private(route: dict) -> None:
        table = {"Associations": [{"Main": True}], "Routes": [{"GatewayId": "local"}, route]}
        aws = Answering("us-east-1", SUBNET | {"RouteTables": [table]})
        build_subnet.require_private(aws, "subnet-1", Room("us-east-1", "t3.small", ["us-east-1a"], 8, 0, 2))

    require_private({"GatewayId": "vpce-1", "DestinationCidrBlock": "0.0.0.0/0"})
    with pytest.raises(Failed, match="has no route"):
        require_private({"GatewayId": "vpce-1", "DestinationPrefixListId": "pl-1"})


def test_a_private_build_admits_every_block_of_the_vpc() -> None:
    states = {"10.0.0.0/16": "associated", "10.1.0.0/16": "disassociated", "100.64.0.0/16": "associated"}
    blocks = [{"CidrBlock": block, "CidrBlockState": {"State": state}} for block, state in states.items()]
    aws = Answering("us-east-1", SUBNET | {"Vpcs": [{"CidrBlock": "10.0.0.0/16", "CidrBlockAssociationSet": blocks}]})
    assert build_subnet.blocks_of_its_vpc(aws, "subnet-1") == ["10.0.0.0/16", "100.64.0.0/16"]
