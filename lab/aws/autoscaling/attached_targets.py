"""Registers a group's instances in the target groups that are attached to it, as Auto Scaling does.

An instance is registered when it comes into service, and deregistered when it leaves service. Its terminating hooks
start only once it has drained. The caller holds the cloud's lock.
"""

from typing import Any

from lab.aws.autoscaling.group import Group

REGISTERED_IN = frozenset({"Pending:Proceed", "InService"})


def settle(group: Group, elb: Any) -> None:
    """Register and deregister the instances whose lifecycle state has changed, and note which are still targets."""
    attached = frozenset(arn for arn in group.target_group_arns or () if arn in elb.target_groups)
    for member in group.members:
        target = [{"Id": member.instance.id}]
        wanted = attached if member.lifecycle_state in REGISTERED_IN else frozenset()
        if member.power != "running" or group.suspended("AddToLoadBalancer"):
            wanted &= member.target_groups
        for arn in wanted - member.target_groups:
            elb.register_targets(arn, target)
        for arn in (member.target_groups - wanted) & attached:
            elb.deregister_targets(arn, target)
        member.target_groups = wanted
        exists = member.power != "terminated"  # moto lets a terminated target drain for ever
        member.is_target = exists and any(elb.is_target(arn, member.instance.id) for arn in attached)
