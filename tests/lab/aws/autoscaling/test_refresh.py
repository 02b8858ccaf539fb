"""Instance refreshes in the emulated AWS."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest
from botocore.exceptions import ClientError

from lab.aws.autoscaling.refresh import Room, room
from lab.client import Instance, Lab
from tests.kit.lab.group import newest_refresh, refresh, start_refresh, wait_refreshed
from tests.kit.lab.harness import wait_until
from tests.lab.idle_group import GROUP, complete, in_warm_pool, launch, listed, put_hook, wait_state

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]
NAMED = {"AutoScalingGroupName": GROUP}
NO_POLICY = {"MinHealthyPercentage": -1, "MaxHealthyPercentage": -1}


@pytest.fixture(autouse=True)
def no_refresh_stays(cloud: Lab) -> Iterator[None]:
    yield
    autoscaling = cloud.aws("autoscaling")
    with suppress(ClientError):
        autoscaling.cancel_instance_refresh(**NAMED, WaitForTransitioningInstances=False)
    autoscaling.update_auto_scaling_group(**NAMED, InstanceMaintenancePolicy=NO_POLICY, DefaultInstanceWarmup=-1)


def states(lab: Lab) -> list[str]:
    """Return the lifecycle states, oldest instance first."""
    return [each.lifecycle for each in lab.instances()]


def wait_states(lab: Lab, *wanted: str) -> tuple[Instance, ...]:
    wait_until(lambda: states(lab) == list(wanted), 60, f"the states {wanted}")
    return lab.instances()


def wait_reason(lab: Lab, words: str) -> None:
    wait_until(lambda: words in newest_refresh(lab).get("StatusReason", ""), 60, f"the refresh to say {words!r}")


def wait_status(lab: Lab, status: str) -> None:
    wait_until(lambda: newest_refresh(lab)["Status"] == status, 60, status)


def refusal(call: Any, **sent: Any) -> str:
    with pytest.raises(ClientError) as raised:
        call(**NAMED | sent)
    return str(raised.value.response["Error"]["Code"])


def new_version(lab: Lab) -> str:
    data = {"ImageId": "ami-0000000000000002b", "InstanceType": "t3.micro"}
    made = lab.aws("ec2").create_launch_template_version(LaunchTemplateName=GROUP, LaunchTemplateData=data)
    return str(made["LaunchTemplateVersion"]["VersionNumber"])


def described(lab: Lab) -> dict[str, Any]:
    return dict(lab.aws("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"][0])


@pytest.mark.parametrize(
    ("wanted", "least", "most", "expected"),
    [
        (3, 100, 110, Room(0, 1)),
        (3, 100, 100, Room(0, 1)),
        (3, 100, None, Room(1, 0)),
        (3, None, None, Room(1, 0)),
        (3, 66, 100, Room(1, 0)),
        (3, 0, 100, Room(3, 0)),
        (3, 100, 200, Room(0, 3)),
        (10, 80, 120, Room(2, 2)),
    ],
)
def test_the_percentages_give_the_room(wanted: int, least: int | None, most: int | None, expected: Room) -> None:
    assert room(wanted, least, most) == expected


def test_launching_first_waits_for_both_hooks_of_each_instance_and_keeps_the_zones(cloud: Lab) -> None:
    old = launch(cloud, 3)
    autoscaling = cloud.aws("autoscaling")
    put_hook(cloud, "LAUNCHING")
    last = {**NAMED, "LifecycleHookName": "last"}
    autoscaling.put_lifecycle_hook(**last, LifecycleTransition="autoscaling:EC2_INSTANCE_TERMINATING")
    start_refresh(cloud)
    for done, each in enumerate(old):
        *_, new = wait_states(cloud, "InService", "InService", "InService", "Pending:Wait")
        assert new.zone == each.zone
        assert newest_refresh(cloud)["InstancesToUpdate"] == 3 - done
        assert described(cloud)["DesiredCapacity"] == 3
        complete(cloud, new, "CONTINUE")
        wait_states(cloud, "Terminating:Wait", "InService", "InService", "InService")
        autoscaling.complete_lifecycle_action(**last, InstanceId=each.id, LifecycleActionResult="CONTINUE")
    wait_refreshed(cloud)
    assert states(cloud) == ["InService"] * 3
    assert not listed(cloud) & {each.id for each in old}
    assert (newest_refresh(cloud)["PercentageComplete"], newest_refresh(cloud)["InstancesToUpdate"]) == (100, 0)


@pytest.mark.parametrize(
    ("policy", "preferences", "stay", "come"),
    [
        (None, {}, 2, 1),
        (None, {"MinHealthyPercentage": 0}, 0, 3),
        ((100, 110), {}, 3, 1),
        ((100, 200), {}, 3, 3),
        ((100, 110), {"MinHealthyPercentage": 66, "MaxHealthyPercentage": 100}, 2, 1),
    ],
)
def test_the_first_batch_follows_the_preferences_or_else_the_policy(
    cloud: Lab, policy: tuple[int, int] | None, preferences: dict[str, int], stay: int, come: int
) -> None:
    launch(cloud, 3)
    put_hook(cloud, "LAUNCHING")
    autoscaling = cloud.aws("autoscaling")
    if policy:
        autoscaling.update_auto_scaling_group(
            **NAMED, InstanceMaintenancePolicy=dict(zip(NO_POLICY, policy, strict=True))
        )
    autoscaling.start_instance_refresh(**NAMED, Preferences=preferences)
    wait_states(cloud, *["InService"] * stay, *["Pending:Wait"] * come)


@pytest.mark.parametrize("given", ["in the preferences", "by the group"])
def test_an_old_instance_stays_while_its_replacement_warms_up(cloud: Lab, given: str) -> None:
    launch(cloud, 1)
    if given == "by the group":
        cloud.aws("autoscaling").update_auto_scaling_group(**NAMED, DefaultInstanceWarmup=3600)
        start_refresh(cloud)
    else:
        start_refresh(cloud, InstanceWarmup=3600)
    wait_reason(cloud, "to warm up")
    cloud.aws("autoscaling").suspend_processes(**NAMED, ScalingProcesses=["InstanceRefresh"])
    cloud.aws("autoscaling").resume_processes(**NAMED)
    wait_reason(cloud, "to warm up")
    assert states(cloud) == ["InService"] * 2


def test_an_abandoned_launch_is_repeated_and_costs_no_old_instance_until_the_refresh_fails(cloud: Lab) -> None:
    (old,) = launch(cloud, 1)
    put_hook(cloud, "LAUNCHING")
    start_refresh(cloud)
    _, first = wait_states(cloud, "InService", "Pending:Wait")
    complete(cloud, first, "ABANDON")
    wait_until(lambda: first.id not in listed(cloud), 60, "its end")
    _, second = wait_states(cloud, "InService", "Pending:Wait")
    cloud.change(pace={"refresh_stuck_s": 0})
    wait_status(cloud, "Failed")
    complete(cloud, second, "ABANDON")
    wait_until(lambda: listed(cloud) == {old.id}, 60, "only the old instance")


def test_skip_matching_replaces_only_the_instances_of_an_older_version(cloud: Lab) -> None:
    (old,) = launch(cloud, 1)
    refresh(cloud, SkipMatching=True)
    assert listed(cloud) == {old.id}
    version = new_version(cloud)
    _, matching = launch(cloud, 2)
    refresh(cloud, SkipMatching=True)
    assert matching.id in listed(cloud)
    assert [each["LaunchTemplate"]["Version"] for each in described(cloud)["Instances"]] == [version] * 2


def test_a_desired_configuration_stays_only_after_a_success(cloud: Lab) -> None:
    launch(cloud, 1)
    autoscaling, version = cloud.aws("autoscaling"), new_version(cloud)
    template = {"LaunchTemplateName": GROUP, "Version": version}
    wrong = {"LaunchTemplate": template | {"Version": "99"}}
    assert refusal(autoscaling.start_instance_refresh, DesiredConfiguration=wrong) == "ValidationError"
    wanted = {**NAMED, "DesiredConfiguration": {"LaunchTemplate": template}}
    autoscaling.start_instance_refresh(**wanted, Preferences={"InstanceWarmup": 3600})
    autoscaling.cancel_instance_refresh(**NAMED)
    wait_status(cloud, "Cancelled")
    assert described(cloud)["LaunchTemplate"]["Version"] == "$Latest"
    autoscaling.start_instance_refresh(**wanted)
    wait_refreshed(cloud)
    assert described(cloud)["LaunchTemplate"]["Version"] == version
    autoscaling.update_auto_scaling_group(**NAMED, LaunchTemplate=template | {"Version": "$Latest"})


@pytest.mark.parametrize(
    ("preference", "anyway"), [("ScaleInProtectedInstances", "Refresh"), ("StandbyInstances", "Terminate")]
)
def test_a_protected_instance_or_one_in_standby_is_awaited_ignored_or_replaced(
    cloud: Lab, preference: str, anyway: str
) -> None:
    spared, other = launch(cloud, 2)
    autoscaling, which = cloud.aws("autoscaling"), {**NAMED, "InstanceIds": [spared.id]}
    if preference == "StandbyInstances":
        autoscaling.enter_standby(**which, ShouldDecrementDesiredCapacity=True)
        newest = autoscaling.describe_scaling_activities(**NAMED)["Activities"][0]
        assert newest["Description"] == f"Moving EC2 instance to Standby: {spared.id}"
    else:
        autoscaling.set_instance_protection(**which, ProtectedFromScaleIn=True)
    start_refresh(cloud)
    wait_reason(cloud, f"protected from scale in. For example: {spared.id}")
    assert other.id not in listed(cloud)
    cloud.change(pace={"refresh_stuck_s": 0})
    wait_status(cloud, "Failed")
    cloud.change(pace={"refresh_stuck_s": 3600})
    refresh(cloud, launches_first=True, **{preference: "Ignore"})
    assert spared.id in listed(cloud)
    assert len(listed(cloud)) == 2
    refresh(cloud, launches_first=True, **{preference: anyway})
    assert spared.id not in listed(cloud)


def test_a_cancelled_refresh_ends_after_the_launch_that_has_begun_and_blocks_another_until_then(cloud: Lab) -> None:
    autoscaling = cloud.aws("autoscaling")
    assert refusal(autoscaling.cancel_instance_refresh) == "ActiveInstanceRefreshNotFound"
    _, second = launch(cloud, 2)
    put_hook(cloud, "LAUNCHING")
    start_refresh(cloud)
    *_, new = wait_states(cloud, "InService", "InService", "Pending:Wait")
    assert (
        autoscaling.cancel_instance_refresh(**NAMED)["InstanceRefreshId"] == newest_refresh(cloud)["InstanceRefreshId"]
    )
    assert newest_refresh(cloud)["Status"] == "Cancelling"
    assert refusal(autoscaling.start_instance_refresh) == "InstanceRefreshInProgress"
    complete(cloud, new, "CONTINUE")
    wait_status(cloud, "Cancelled")
    wait_until(lambda: listed(cloud) == {second.id, new.id}, 60, "the desired capacity")


def test_a_suspended_process_pauses_it(cloud: Lab) -> None:
    (old,) = launch(cloud, 1)
    cloud.aws("autoscaling").suspend_processes(**NAMED, ScalingProcesses=["InstanceRefresh"])
    start_refresh(cloud)
    wait_reason(cloud, "suspended")
    assert listed(cloud) == {old.id}
    cloud.aws("autoscaling").resume_processes(**NAMED)
    wait_refreshed(cloud)
    wait_state(cloud, old, "")


def test_the_warm_pool_is_replaced_too(cloud: Lab) -> None:
    launch(cloud, 1)
    cloud.aws("autoscaling").put_warm_pool(**NAMED, MaxGroupPreparedCapacity=3)
    wait_until(lambda: list(in_warm_pool(cloud).values()) == ["Warmed:Stopped"] * 2, 60, "a full pool")
    old = {each.id for each in cloud.instances()}
    refresh(cloud)
    assert not old & {each.id for each in cloud.instances()}


@pytest.mark.parametrize(
    ("sent", "code"),
    [
        ({"AutoScalingGroupName": "other"}, "ValidationError"),
        ({"Preferences": {"MaxHealthyPercentage": 110}}, "ValidationError"),
        ({"Preferences": {"MinHealthyPercentage": 0, "MaxHealthyPercentage": 110}}, "ValidationError"),
        ({"Preferences": {"StandbyInstances": "Refresh"}}, "ValidationError"),
        ({"Preferences": {"CheckpointPercentages": [50, 100]}}, "NotImplemented"),
        ({"Strategy": "ReplaceRootVolume"}, "NotImplemented"),
    ],
)
def test_what_aws_refuses_or_the_lab_lacks_is_refused(cloud: Lab, sent: dict[str, Any], code: str) -> None:
    assert refusal(cloud.aws("autoscaling").start_instance_refresh, **sent) == code
