"""What a new instance needs, as the Terraform module sets it up, and with one thing changed."""

from dataclasses import replace
from typing import Any

from agent.model.aws.fleet import Transition
from agent.model.aws.prerequisites import GONE, GroupLaunch, Hook, Prerequisites, Subnet, Template

TAGS = frozenset({("etcd-cluster", "prod")})
TEMPLATE = Template("prod (version 1)", image="ami-1")
LAUNCHING = Hook("launching", Transition.LAUNCHING, 900, "ABANDON")
TERMINATING = Hook("terminating", Transition.TERMINATING, 600, "CONTINUE")
CLIENTS = "arn:aws:elasticloadbalancing:eu-west-1:123456789012:targetgroup/clients/0a"
GROUP = GroupLaunch(
    "prod",
    templates=(TEMPLATE,),
    subnets=(Subnet("subnet-a"),),
    tags=TAGS,
    hooks=(LAUNCHING, TERMINATING),
    target_groups=(CLIENTS,),
)
WELL = Prerequisites((GROUP,), discovery_tags=TAGS)


def with_group(**changes: Any) -> Prerequisites:
    return replace(WELL, groups=(replace(GROUP, **changes),))


def with_template(**changes: Any) -> Prerequisites:
    return with_group(templates=(replace(TEMPLATE, **changes),))


WITHOUT_IMAGE = with_template(image_state=GONE)
SUSPENDED = with_group(suspended=frozenset({"HealthCheck", "ReplaceUnhealthy"}))
