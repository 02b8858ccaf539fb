"""Reading the AWS settings that can be hazards: every page, only the fleet's, and unknown where a call is denied.

moto lacks most of these calls and fields, so the gateway gives the answers.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import pytest

from agent.aws.hazards import NOT_PERMITTED, look
from agent.aws.session import Aws
from agent.model.aws.fleet import Group
from agent.model.aws.hazards import (
    AwsSettings,
    GroupSettings,
    Hazard,
    HealthyRange,
    Refresh,
    StatusCheck,
    found,
    unread,
)
from agent.model.faults import Unavailable
from agent.model.known import Unknown, UnknownReason
from lab.aws.answers import error_body
from tests.kit.aws.moto_server import PATIENT, REGION, Gateway, answer_of

Error = tuple[int, str]
"""An HTTP status, and a code of AWS."""
Answers = Mapping[str, Mapping[str, Any] | Error]

DENIED = (403, "AccessDenied")

ETCD = Group("etcd", 3)
INSTANCES = [{"InstanceId": "i-00000001"}, {"InstanceId": "i-00000002"}]
GROUP: dict[str, Any] = {
    "AutoScalingGroupName": "etcd",
    "DesiredCapacity": 3,
    "Instances": INSTANCES,
    "DeletionProtection": "prevent-all-deletion",
}
HOOK = {"LifecycleHookName": "leaving", "LifecycleTransition": "autoscaling:EC2_INSTANCE_TERMINATING"}
LAUNCHING_HOOK = {"LifecycleHookName": "joining", "LifecycleTransition": "autoscaling:EC2_INSTANCE_LAUNCHING"}
QUIET: Answers = {
    "DescribeAutoScalingGroups": {"AutoScalingGroups": [GROUP]},
    "DescribeLifecycleHooks": {"LifecycleHooks": [HOOK]},
    "DescribeInstanceRefreshes": {"InstanceRefreshes": []},
    "DescribeAccountSettings": {"Settings": []},
    "DescribeApplicationStatusChecks": {"ApplicationStatusChecks": []},
}


@dataclass
class Account:
    gateway: Gateway
    aws: Aws
    named_hooks: tuple[str, ...] = ()

    def seen(self, group: Group = ETCD, **answers: Mapping[str, Any] | Error) -> AwsSettings:
        """Return what the agent reads if each operation has this answer, or else the one in `QUIET`."""
        before = list(self.gateway.faults)
        for operation, answer in {**QUIET, **answers}.items():
            service = "ec2" if operation.startswith(("DescribeApplication", "DescribeInstances")) else "autoscaling"
            if isinstance(answer, tuple):
                self.gateway.spoil(f"Action={operation}&", answer[0], error_body(service, *answer), times=99)
            else:
                self.gateway.spoil(f"Action={operation}&", 200, answer_of(service, operation, answer), times=99)
        try:
            return look(self.aws, [group], 9379, agent_tls=False, named_hooks=self.named_hooks)
        finally:
            self.gateway.faults[:] = before


@pytest.fixture(scope="module")
def aws(gateway: Gateway) -> Aws:
    return Aws(REGION, PATIENT, PATIENT)


@pytest.fixture
def account(gateway: Gateway, aws: Aws) -> Account:
    gateway.clear()
    return Account(gateway, aws)


def test_a_group_without_hazards_costs_five_calls(account: Account) -> None:
    quiet = account.seen()
    assert quiet == AwsSettings((GroupSettings("etcd", 3, deletion_protection="prevent-all-deletion"),))
    assert (found(quiet), unread(quiet)) == ((), {})
    assert len(account.gateway.heard) == 5


def test_a_groups_settings_are_read_as_auto_scaling_writes_them(account: Account) -> None:
    group = {
        **GROUP,
        "HealthCheckType": "EC2, ELB",
        "InstanceMaintenancePolicy": {"MinHealthyPercentage": 50, "MaxHealthyPercentage": 150},
        "CapacityRebalance": True,
        "MaxInstanceLifetime": 86400,
        "AvailabilityZoneImpairmentPolicy": {
            "ZonalShiftEnabled": True,
            "ImpairedZoneHealthCheckBehavior": "ReplaceUnhealthy",
        },
        "DeletionProtection": "none",
    }
    refreshes = [
        {"InstanceRefreshId": "new", "Status": "InProgress", "Preferences": {"MinHealthyPercentage": 0}},
        {"InstanceRefreshId": "old", "Status": "Successful", "Preferences": {"MinHealthyPercentage": 0}},
    ]
    (read,) = account.seen(
        DescribeAutoScalingGroups={"AutoScalingGroups": [group]},
        DescribeLifecycleHooks={"LifecycleHooks": [LAUNCHING_HOOK]},
        DescribeInstanceRefreshes={"InstanceRefreshes": refreshes},
    ).groups
    assert read == GroupSettings(
        "etcd",
        3,
        health_checks=frozenset({"EC2", "ELB"}),
        policy=HealthyRange(50, 150),
        rebalances=True,
        max_lifetime_s=86400,
        replaces_in_a_shifted_zone=True,
        deletion_protection="none",
        has_terminating_hook=False,
        refreshes=(Refresh("new", 0),),
    )


@pytest.mark.parametrize(("named", "has_one"), [(("joining",), False), (("joining", "leaving"), True)])
def test_a_terminating_hook_counts_only_if_the_agent_handles_it(
    account: Account, named: tuple[str, ...], has_one: bool
) -> None:
    account.named_hooks = named
    read = account.seen(DescribeLifecycleHooks={"LifecycleHooks": [LAUNCHING_HOOK, HOOK]})
    assert read.groups[0].has_terminating_hook is has_one


def test_a_group_that_names_no_deletion_protection_has_none(account: Account) -> None:
    group = {name: value for name, value in GROUP.items() if name != "DeletionProtection"}
    (alone,) = found(account.seen(DescribeAutoScalingGroups={"AutoScalingGroups": [group]}))
    assert alone.check is Hazard.DELETION


def test_a_cleared_policy_is_none(account: Account) -> None:
    group = {**GROUP, "InstanceMaintenancePolicy": {"MinHealthyPercentage": -1, "MaxHealthyPercentage": -1}}
    assert account.seen(DescribeAutoScalingGroups={"AutoScalingGroups": [group]}).groups[0].policy is None


def test_the_account_setting_may_be_on_a_later_page(account: Account) -> None:
    first = {"Settings": [{"Name": "another", "Value": "enabled"}], "NextToken": "more"}
    second = {"Settings": [{"Name": "launchBeforeTerminate", "Value": "enabled"}]}
    account.gateway.spoil("NextToken=more", 200, answer_of("autoscaling", "DescribeAccountSettings", second))
    assert account.seen(DescribeAccountSettings=first).launches_first is True


CHECKED: Answers = {
    "DescribeApplicationStatusChecks": {
        "ApplicationStatusChecks": [
            {"ApplicationStatusCheckId": each, "Aggregation": counts, "Protocol": "http", "Port": 80, "Path": "/"}
            for each, counts in (("asc-1", "included"), ("asc-2", "excluded"))
        ]
    },
    "DescribeInstances": {
        "Reservations": [
            {"Instances": [{"InstanceId": "i-00000001", "Tags": [{"Key": "team", "Value": "db"}]}]},
            {"Instances": [{"InstanceId": "i-00000002"}]},
        ]
    },
}


def concerned(account: Account, association: Mapping[str, str], **suppressed: str) -> tuple[StatusCheck, ...] | Unknown:
    """Return the checks that count for the group's instances if both checks have this association."""
    associations = [{"ApplicationStatusCheckId": each, **association} for each in ("asc-1", "asc-2")]
    told = [{"InstanceId": f"i-{each}", "ApplicationStatus": {"Status": said}} for each, said in suppressed.items()]
    answers = {
        **CHECKED,
        "DescribeApplicationStatusCheckAssociations": {"Associations": associations},
        "DescribeApplicationStatus": {"ApplicationStatuses": {"Instances": told}},
    }
    return account.seen(**answers).groups[0].checks


@pytest.mark.parametrize(
    ("association", "instances"),
    [
        ({"Key": "team", "Value": "db"}, ("i-00000001",)),
        ({"Key": "team", "Value": "web"}, ()),
        ({"Value": "i-00000002"}, ("i-00000002",)),
        ({"Value": "i-0000000a"}, ()),
    ],
)
def test_a_check_counts_for_instances_by_a_tag_or_an_id(
    account: Account, association: dict[str, str], instances: tuple[str, ...]
) -> None:
    tags = ((association["Key"], association["Value"]),) if "Key" in association else ()
    found = StatusCheck("asc-1", "http", 80, "/", instances, tags)
    assert concerned(account, association) == ((found,) if instances else ())


def test_a_check_does_not_count_for_a_suppressed_instance(account: Account) -> None:
    by_id = {"Value": "i-00000002"}
    assert concerned(account, by_id, **{"00000002": "impaired"}) == concerned(account, by_id)
    assert concerned(account, by_id, **{"00000002": "suppressed"}) == ()


def test_a_check_by_a_tag_counts_for_replacements_although_it_is_suppressed(account: Account) -> None:
    checks = concerned(account, {"Key": "team", "Value": "db"}, **{"00000001": "suppressed"})
    assert checks == (StatusCheck("asc-1", "http", 80, "/", (), (("team", "db"),)),)


@pytest.mark.parametrize(("key", "counts"), [("aws:autoscaling:groupName", True), ("passed-on", True), ("kept", False)])
def test_a_check_counts_by_a_tag_that_only_future_instances_have(account: Account, key: str, counts: bool) -> None:
    tags = [{"Key": each, "Value": "etcd", "PropagateAtLaunch": each != "kept"} for each in ("passed-on", "kept")]
    association = {"ApplicationStatusCheckId": "asc-1", "Key": key, "Value": "etcd"}
    read = account.seen(
        **CHECKED,
        DescribeAutoScalingGroups={"AutoScalingGroups": [{**GROUP, "Instances": [], "Tags": tags}]},
        DescribeApplicationStatusCheckAssociations={"Associations": [association]},
    )
    assert [each.check for each in found(read)] == ([Hazard.APPLICATION_CHECK] if counts else [])


def test_checks_are_unknown_if_suppression_cannot_be_read(account: Account) -> None:
    associations = {"Associations": [{"ApplicationStatusCheckId": "asc-1", "Value": "i-00000002"}]}
    answers = {**CHECKED, "DescribeApplicationStatusCheckAssociations": associations}
    assert account.seen(**answers, DescribeApplicationStatus=DENIED).groups[0].checks == NOT_PERMITTED
    throttled = account.seen(**answers, DescribeApplicationStatus=(503, "RequestLimitExceeded")).groups[0].checks
    assert (throttled.why, "RequestLimitExceeded" in throttled.detail) == (UnknownReason.THROTTLED, True)


def test_what_the_role_does_not_allow_is_unknown_and_the_rest_is_read(account: Account) -> None:
    read = account.seen(DescribeApplicationStatusChecks=DENIED, DescribeAccountSettings=DENIED)
    assert read.groups[0].checks == read.launches_first == NOT_PERMITTED
    assert read.groups[0].refreshes == ()


@pytest.mark.parametrize("error", [(501, "NotImplemented"), (400, "InvalidAction")])
def test_a_region_without_the_feature_has_no_hazard_of_it(account: Account, error: Error) -> None:
    read = account.seen(
        DescribeApplicationStatusChecks=error, DescribeAccountSettings=error, DescribeInstanceRefreshes=error
    )
    assert unread(read) == {}


def test_an_incomplete_answer_is_unknown(account: Account) -> None:
    with pytest.raises(Unavailable, match="does not list group etcd"):
        account.seen(DescribeAutoScalingGroups={"AutoScalingGroups": []})
    assert isinstance(account.seen(DescribeLifecycleHooks={}).groups[0].has_terminating_hook, Unknown)


def test_a_group_that_counts_weights_comes_with_an_unweighted_policy(account: Account) -> None:
    types = [{"InstanceType": "m7g.large", "WeightedCapacity": "2"}, {"InstanceType": "m6g.large"}]
    which = {"LaunchTemplateId": "lt-1", "LaunchTemplateName": "etcd", "Version": "3"}
    policy = {"LaunchTemplate": {"LaunchTemplateSpecification": which, "Overrides": types}}
    raw = {**GROUP, "DesiredCapacity": 4, "MixedInstancesPolicy": policy}
    said = "its desired capacity counts weights, not instances (WeightedCapacity 2)"
    still_counted, read = (
        account.seen(Group("etcd", 4, uncounted=each), DescribeAutoScalingGroups={"AutoScalingGroups": [raw]}).groups[0]
        for each in (None, said)
    )
    assert (still_counted.desired, still_counted.uncounted) == (4, said), "no instance with a weight is launched yet"
    assert (read.desired, read.uncounted) == (2, said)
    assert json.loads(read.unweighted)["LaunchTemplate"] == {
        "LaunchTemplateSpecification": {"LaunchTemplateId": "lt-1", "Version": "3"},  # a request takes ID or name
        "Overrides": [{"InstanceType": "m7g.large"}, {"InstanceType": "m6g.large"}],
    }
    assert read.weighted == ()


@pytest.mark.parametrize(("unit", "kept"), [("units", ("i-2",)), ("vcpu", ())])
def test_instances_that_keep_a_weight_are_named_where_the_group_gives_none(
    account: Account, unit: str, kept: tuple[str, ...]
) -> None:
    instances = [{"InstanceId": "i-1", "WeightedCapacity": "1"}, {"InstanceId": "i-2", "WeightedCapacity": "2"}]
    group = {**GROUP, "DesiredCapacityType": unit, "Instances": instances}
    (read,) = account.seen(DescribeAutoScalingGroups={"AutoScalingGroups": [group]}).groups
    assert (read.weighted, read.unweighted) == (kept, "")
