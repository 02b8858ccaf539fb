"""With a refusal switched on, the lab rejects a request as AWS does. Otherwise it accepts the request."""

import json
from typing import Any

import boto3
import pytest
from botocore.exceptions import ClientError

from lab import refusals
from lab.aws.foundation import OPERATOR, client
from lab.client import Instance, Lab
from lab.spec import REGION, LabError, LabSpec
from tests.kit.lab.group import a_target_group
from tests.kit.lab.harness import role_keys, wait_until

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
BY_TAG = [{"Name": "tag:etcd-cluster", "Values": ["lab"]}]


def in_service(lab: Lab, count: int, capacity: int | None = None) -> tuple[Instance, ...]:
    """Scale to so many instances, or to the capacity that they are, and wait until each serves."""
    lab.scale(capacity or count)
    what = f"{count} instances in service"
    wait_until(lambda: [each.lifecycle for each in lab.instances()] == ["InService"] * count, 60, what)
    return lab.instances()


def listed(lab: Lab, **asked: Any) -> set[str]:
    """Return the instance IDs in one DescribeInstances."""
    answer = lab.aws("ec2").describe_instances(**asked)
    return {each["InstanceId"] for reservation in answer["Reservations"] for each in reservation["Instances"]}


def test_an_unknown_refusal_is_rejected_with_the_known_names(cloud: Lab) -> None:
    with pytest.raises(LabError, match=r"no refusal 'friendly'; there are max-results-with-tags"):
        cloud.change(refusals=["friendly"])
    with pytest.raises(LabError, match="max-results-with-tags takes no value, not '3'"):
        LabSpec(refusals=("max-results-with-tags=3",))


def test_all_is_what_aws_always_refuses() -> None:
    assert refusals.read(["all", "impaired-zone=b"]) == {**dict.fromkeys(refusals.ALWAYS, ""), "impaired-zone": "b"}


def test_the_old_api_version_refuses_max_results_with_a_tag_filter(cloud: Lab) -> None:
    made: Any = boto3.client
    old = made("ec2", REGION, endpoint_url=cloud.endpoint, api_version="2016-09-15", **OPERATOR)
    with cloud.refusing("max-results-with-tags"):
        with pytest.raises(ClientError, match=r"\(InvalidParameterCombination\).*'maxResults' cannot be used with tag"):
            old.describe_instances(Filters=BY_TAG, MaxResults=1000)
        assert "Reservations" in old.describe_instances(Filters=BY_TAG)
        assert "Reservations" in old.describe_instances(MaxResults=1000)
        assert "Reservations" in cloud.aws("ec2").describe_instances(Filters=BY_TAG, MaxResults=1000)
    assert "Reservations" in old.describe_instances(Filters=BY_TAG, MaxResults=1000)


def test_more_than_ten_tag_filters_find_nothing(cloud: Lab) -> None:
    (instance,) = in_service(cloud, 1)
    tags = [{"Key": f"key-{number}", "Value": "yes"} for number in range(11)]
    cloud.aws("ec2").create_tags(Resources=[instance.id], Tags=tags)
    filters = [{"Name": f"tag:{tag['Key']}", "Values": ["yes"]} for tag in tags]
    with cloud.refusing("ten-tag-filters"):
        assert listed(cloud, Filters=filters[:10]) == {instance.id}
        assert listed(cloud, Filters=filters) == set()
    assert listed(cloud, Filters=filters) == {instance.id}


def test_the_description_of_a_rule_may_have_no_apostrophe(cloud: Lab) -> None:
    ec2 = cloud.aws("ec2")
    group = ec2.create_security_group(GroupName="described", Description="members")["GroupId"]

    def allow(description: str) -> Any:
        rule = {"IpProtocol": "-1", "IpRanges": [{"CidrIp": "10.0.0.0/8", "Description": description}]}
        return ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule])

    with cloud.refusing("rule-descriptions"):
        with pytest.raises(ClientError, match="Invalid rule description"):
            allow("etcd's clients")
        assert allow("clients of etcd: 2379")["Return"]


def test_while_a_zone_is_impaired_only_ids_of_the_others_are_described(cloud: Lab) -> None:
    ids = {each.zone[-1]: each.id for each in in_service(cloud, 3)}
    with cloud.refusing("impaired-zone=b"):
        for asked in ({}, {"Filters": BY_TAG}, {"InstanceIds": [ids["a"], ids["b"]]}, {"InstanceIds": [ids["b"]]}):
            with pytest.raises(ClientError, match="Unavailable"):
                listed(cloud, **asked)
        assert listed(cloud, InstanceIds=[ids["a"], ids["c"]]) == {ids["a"], ids["c"]}
    assert listed(cloud, Filters=BY_TAG, MaxResults=1000) >= set(ids.values())


def test_ids_are_described_without_max_results_and_all_or_none(cloud: Lab) -> None:
    (instance,) = in_service(cloud, 1)
    with pytest.raises(ClientError, match="InvalidParameterCombination"):
        listed(cloud, InstanceIds=[instance.id], MaxResults=1000)
    with pytest.raises(ClientError, match=r"InvalidInstanceID\.NotFound"):
        listed(cloud, InstanceIds=[instance.id, "i-0123456789abcdef0"])


@pytest.mark.parametrize(
    ("unit", "capacity", "group_says", "instance_says"),
    [("weights", 6, "units", "2"), ("vcpu", 5, "vcpu", None), ("memory-mib", 3072, "memory-mib", None)],
)
def test_a_group_may_count_something_else_than_instances(
    cloud: Lab, unit: str, capacity: int, group_says: str, instance_says: str | None
) -> None:
    autoscaling = cloud.aws("autoscaling")
    autoscaling.update_auto_scaling_group(AutoScalingGroupName="lab", MaxSize=5000)
    with cloud.refusing(f"capacity-unit={unit}"):
        in_service(cloud, 3, capacity)
        (group,) = autoscaling.describe_auto_scaling_groups()["AutoScalingGroups"]
        assert (group["DesiredCapacity"], group["DesiredCapacityType"]) == (capacity, group_says)
        assert [each.get("WeightedCapacity") for each in group["Instances"]] == [instance_says] * 3
        cloud.wait_agents()
        cloud.scale(0)
    autoscaling.update_auto_scaling_group(AutoScalingGroupName="lab", MaxSize=20)
    (group,) = autoscaling.describe_auto_scaling_groups()["AutoScalingGroups"]
    assert "DesiredCapacityType" not in group


def health(lab: Lab, group: str, **asked: Any) -> dict[str, str]:
    """Return the state of each target that the answer lists."""
    found = lab.aws("elbv2").describe_target_health(TargetGroupArn=group, **asked)["TargetHealthDescriptions"]
    return {each["Target"]["Id"]: each["TargetHealth"]["State"] for each in found}


def test_targets_take_a_while_to_become_healthy_and_to_drain(cloud: Lab) -> None:
    (instance,) = in_service(cloud, 1)
    group, balancing, target = a_target_group(cloud), cloud.aws("elbv2"), [{"Id": instance.id}]
    with cloud.refusing("slow-targets"):
        cloud.change(pace={"target_initial_s": 3600, "target_draining_s": 3600})
        balancing.register_targets(TargetGroupArn=group, Targets=target)
        assert health(cloud, group) == {instance.id: "initial"}
        cloud.change(pace={"target_initial_s": 0})
        assert health(cloud, group) == {instance.id: "healthy"}
        balancing.deregister_targets(TargetGroupArn=group, Targets=target)
        assert health(cloud, group) == {instance.id: "draining"}
        cloud.change(pace={"target_draining_s": 0})
        assert health(cloud, group) == {}
        assert health(cloud, group, Targets=target) == {instance.id: "unused"}
        balancing.deregister_targets(TargetGroupArn=group, Targets=target)
    cloud.change(pace={"target_initial_s": 3600})
    balancing.register_targets(TargetGroupArn=group, Targets=target)
    assert health(cloud, group) == {instance.id: "healthy"}


def test_an_instance_that_its_group_terminated_is_no_healthy_target(cloud: Lab) -> None:
    (instance,) = in_service(cloud, 1)
    group = a_target_group(cloud, "scaled-in")
    cloud.aws("elbv2").register_targets(TargetGroupArn=group, Targets=[{"Id": instance.id}])
    assert health(cloud, group) == {instance.id: "healthy"}
    cloud.scale(0)
    wait_until(lambda: not cloud.instances(), 60, "the instance to be terminated")
    assert health(cloud, group) == {}


def test_a_restore_from_an_archive_takes_a_while(cloud: Lab) -> None:
    s3, where = cloud.aws("s3"), {"Bucket": cloud.status()["bucket"], "Key": "archived"}
    s3.put_object(**where, Body=b"?", StorageClass="GLACIER")
    with cloud.refusing("slow-restores"):
        cloud.change(pace={"archive_restore_s": 3600})
        s3.restore_object(**where, RestoreRequest={"Days": 1})
        assert 'ongoing-request="true"' in s3.head_object(**where)["Restore"]
        with pytest.raises(ClientError, match="InvalidObjectState"):
            s3.get_object(**where)
        cloud.change(pace={"archive_restore_s": 0})
        assert s3.get_object(**where)["Body"].read() == b"?"


def test_a_deny_in_the_buckets_policy_refuses_the_role_and_leaves_other_statements(cloud: Lab) -> None:
    (instance,) = in_service(cloud, 1)
    as_operator, as_role = cloud.aws("s3"), client("s3", cloud.endpoint, role_keys(instance))
    where = {"Bucket": cloud.status()["bucket"]}
    insecure = {"Bool": {"aws:SecureTransport": "false"}}
    own = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "*", "Condition": insecure}
    as_operator.put_bucket_policy(**where, Policy=json.dumps({"Version": "2012-10-17", "Statement": [own]}))

    with cloud.refusing("s3-denied"):
        as_operator.put_object(**where, Key="etcd/lab/key", Body=b"")
        with pytest.raises(ClientError, match="403"):
            as_role.head_object(**where, Key="etcd/lab/key")
        with pytest.raises(ClientError, match=r"AccessDenied.*s3:ListBucket.*explicit deny in a resource-based policy"):
            as_role.list_objects_v2(**where)

    as_role.head_object(**where, Key="etcd/lab/key")
    assert json.loads(as_operator.get_bucket_policy(**where)["Policy"])["Statement"] == [own]
    as_operator.delete_bucket_policy(**where)


def test_a_policy_that_the_lab_cannot_evaluate_is_an_error_that_says_so(cloud: Lab) -> None:
    s3, where = cloud.aws("s3"), {"Bucket": cloud.status()["bucket"]}
    old_tls = {"NumericLessThan": {"s3:TlsVersion": "1.2"}}
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": "*", "Condition": old_tls}
    s3.put_bucket_policy(**where, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
    with pytest.raises(ClientError, match=r"the lab cannot do this: .* NumericLessThan"):
        s3.put_object(**where, Key="key", Body=b"value")
    s3.delete_bucket_policy(**where)
