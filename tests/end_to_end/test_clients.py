"""How clients find a changing cluster: DNS names, target groups, readiness and scale-in protection."""

import pytest

from lab.client import Lab
from tests.kit.lab.evidence import actions, log_size
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.group import a_target_group, terminate_in_group, wait_gone
from tests.kit.lab.harness import member_list, passes_readyz, ready, the_leader, voters, wait_until, wait_whole
from tests.kit.lab.instance_role import denials
from tests.kit.lab.recovery import PACE, QUICK
from tests.kit.lab.routing import DNS_NAME, addresses_in_zone, names_in

pytestmark = [pytest.mark.lab, pytest.mark.timeout(240)]


def protected(lab: Lab) -> set[str]:
    (group,) = lab.aws("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"]
    return {each["InstanceId"] for each in group["Instances"] if each["ProtectedFromScaleIn"]}


def test_names_and_protection_follow_the_voters(make_lab: MakeLab) -> None:
    lab = make_lab(instances=0, settings=QUICK, pace=PACE, enforces_iam=True)
    made = lab.aws("route53").create_hosted_zone(Name="example.internal", CallerReference="once")
    zone = made["HostedZone"]["Id"].rpartition("/")[2]
    wanted = {"dns": {"zone_id": zone, "name": DNS_NAME}, "autoscaling": {"protect_voters": True}}
    lab.change(settings={**QUICK, **wanted})
    lab.scale(3)
    wait_whole(lab, 3)
    wait_until(lambda: addresses_in_zone(lab, zone) == set(lab.addresses()), 30, "all three addresses")
    assert protected(lab) == set()
    lab.aws("autoscaling").suspend_processes(AutoScalingGroupName="lab", ScalingProcesses=["Launch"])
    gone = the_leader(lab)
    lab.aws("ec2").terminate_instances(InstanceIds=[gone.id])
    left = {each.id for each in lab.instances() if each.id != gone.id}
    wait_until(lambda: protected(lab) == left, 40, "the two that are left to be protected")
    wait_until(lambda: gone.address not in addresses_in_zone(lab, zone), 30, "its address to go")
    lab.aws("autoscaling").resume_processes(AutoScalingGroupName="lab")
    wait_whole(lab, 3)
    wait_until(lambda: protected(lab) == set(), 40, "the protection to end")
    wait_until(lambda: addresses_in_zone(lab, zone) == set(lab.addresses()), 30, "the new one's address, too")
    assert (f"_etcd-client._tcp.{DNS_NAME}.", "SRV") in names_in(lab, zone)


def registered(lab: Lab, group: str) -> set[str]:
    found = lab.aws("elbv2").describe_target_health(TargetGroupArn=group)["TargetHealthDescriptions"]
    return {each["Target"]["Id"] for each in found}


def test_targets_follow_the_voters_with_exactly_the_printed_policy(make_lab: MakeLab) -> None:
    """The emulated balancer reports every target as healthy. The simulation covers unhealthy ones."""
    lab = make_lab(instances=0, settings=QUICK, pace=PACE, terminate_hook_s=60, enforces_iam=True)
    group = a_target_group(lab)
    wanted = {"load_balancer": {"target_groups": [group]}, "timing": {**QUICK["timing"], "drain": "3s"}}
    lab.change(settings={**QUICK, **wanted})
    lab.scale(4)
    wait_until(lambda: len(voters(lab) or ()) == 3 and registered(lab, group) == voters(lab), 60, "three targets")
    wait_until(lambda: len(member_list(lab) or ()) == 4, 30, "a standby learner, which is no target")
    first, learner = voters(lab) or set(), {each.id for each in lab.instances()} - (voters(lab) or set())
    terminating = next(each for each in lab.instances() if each.id in first)
    since = log_size(terminating)
    terminate_in_group(lab, terminating)
    wait_until(lambda: terminating.id not in registered(lab, group), 20, "its deregistration", every_s=0.05)
    assert terminating.id in (voters(lab) or set()), "its member serves on"
    wait_gone(lab, terminating)
    wait_until(
        lambda: registered(lab, group) == voters(lab) and learner <= registered(lab, group),
        60,
        "the promoted learner as a target",
    )
    steps = [each["action"] for each in actions(terminating, since) if each["action"] != "HeartbeatHook"]
    assert steps[0] == "DeregisterTarget"
    assert denials(lab) == []
    made = {
        call["operation"]
        for call in lab.calls()
        if call["service"] == "elasticloadbalancing" and call["caller"] != "operator"
    }
    assert made == {"DescribeTargetHealth", "RegisterTargets", "DeregisterTargets"}


def test_a_terminating_instance_is_not_ready_while_its_member_still_serves(make_lab: MakeLab) -> None:
    settings = {**QUICK, "timing": {**QUICK["timing"], "drain": "5s"}}
    lab = make_lab(settings=settings, pace=PACE, terminate_hook_s=60)
    wait_whole(lab, 3)
    terminating = lab.instances()[0]
    wait_until(lambda: ready(terminating), 20, "/readyz to pass")
    terminate_in_group(lab, terminating)
    wait_until(lambda: not passes_readyz(terminating), 5, "/readyz to fail", every_s=0.05)
    assert terminating.id in {each.id for each in lab.instances() if each.etcd_pids}, "its etcd serves on"
    wait_gone(lab, terminating)
    wait_whole(lab, 3)
