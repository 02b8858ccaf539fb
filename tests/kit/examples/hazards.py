"""A group's settings: those of the module, and each harmful one with a part of the command that fixes it."""

from dataclasses import replace
from typing import Any

from agent.model.aws.hazards import (
    AwsSettings,
    GroupSettings,
    Hazard,
    HealthyRange,
    Refresh,
    StatusCheck,
)
from agent.model.known import Unknown

MODULES = GroupSettings("etcd", 3, policy=HealthyRange(100, 110), deletion_protection="prevent-all-deletion")
"""The group as the Terraform module creates it."""
LOOSE = replace(MODULES, has_terminating_hook=False)
LIVE = StatusCheck("asc-1", "http", 9379, "/livez", ("i-1", "i-2"))
SUPPRESSION = "aws ec2 enable-application-status-check-suppression --instance-ids i-1 i-2"


def seen(group: GroupSettings = MODULES, *, launches_first: bool | Unknown = False, **changes: Any) -> AwsSettings:
    return AwsSettings((replace(group, **changes),), launches_first)


HARMFUL = [
    (Hazard.APPLICATION_CHECK, seen(checks=(replace(LIVE, path="/readyz"),)), SUPPRESSION),
    (Hazard.APPLICATION_CHECK, seen(checks=(replace(LIVE, port=2381),)), SUPPRESSION),
    (Hazard.APPLICATION_CHECK, seen(checks=(replace(LIVE, protocol="https"),)), SUPPRESSION),
    (Hazard.APPLICATION_CHECK, replace(seen(checks=(LIVE,)), agent_tls=True), SUPPRESSION),
    (Hazard.BALANCER_CHECK, seen(health_checks=frozenset({"EC2", "ELB"})), "--health-check-type EC2"),
    (Hazard.BALANCER_CHECK, seen(health_checks=frozenset({"EBS", "VPC_LATTICE"})), "--health-check-type EBS"),
    (Hazard.MAINTENANCE_POLICY, seen(policy=HealthyRange(0, 100)), "MinHealthyPercentage=100,MaxHealthyPercentage=110"),
    (Hazard.MAINTENANCE_POLICY, seen(policy=HealthyRange(100, 200)), "MaxHealthyPercentage=110"),
    (Hazard.REFRESH, seen(refreshes=(Refresh("r", 33, 100),)), "cancel-instance-refresh"),
    (Hazard.REFRESH, seen(policy=None, refreshes=(Refresh("r", 0),)), "cancel-instance-refresh"),
    (Hazard.REBALANCING, seen(LOOSE, rebalances=True), "put-lifecycle-hook"),
    (Hazard.LIFETIME, seen(LOOSE, max_lifetime_s=86400), "put-lifecycle-hook"),
    # The name "terminating" may be that of the other software's hook, which the command would overwrite.
    (
        Hazard.LIFETIME,
        replace(seen(LOOSE, max_lifetime_s=86400), named_hooks=("joining",)),
        "--lifecycle-hook-name etcd-asg-agent-terminating",
    ),
    (Hazard.LAUNCH_FIRST, seen(LOOSE, policy=None, launches_first=True), "put-lifecycle-hook"),
    (Hazard.ZONAL_SHIFT, seen(replaces_in_a_shifted_zone=True), "IgnoreUnhealthy"),
    (
        Hazard.CAPACITY_UNIT,
        seen(uncounted="its desired capacity counts vcpu"),
        "--desired-capacity-type units --min-size 0 --desired-capacity 3",
    ),
    (
        Hazard.CAPACITY_UNIT,
        seen(uncounted="its desired capacity counts weights", unweighted='{"LaunchTemplate":{}}'),
        """--mixed-instances-policy '{"LaunchTemplate":{}}' --min-size 0""",
    ),
    (
        Hazard.CAPACITY_UNIT,
        seen(uncounted="its desired capacity counts weights", weighted=("i-1", "i-2")),
        "terminate-instance-in-auto-scaling-group --instance-id i-1 --no-should-decrement-desired-capacity",
    ),
    (Hazard.AGENTLESS, seen(agentless=True, health_checks=frozenset({"ELB"})), "ResourceId=etcd,"),
    (Hazard.DELETION, seen(deletion_protection="none"), "--deletion-protection prevent-all-deletion"),
]
