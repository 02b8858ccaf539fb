"""A lab with a target group, whose AWS refuses all that the real one may refuse."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

from lab.client import Lab
from lab.refusals import ALWAYS
from tests.kit.lab.group import a_target_group
from tests.kit.lab.harness import voters, wait_until, wait_whole
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.whole_life import PATIENCE_S, SETTINGS, SPEC

TAGS = {"etcd-cluster": "lab", **{f"team-{number}": "storage" for number in range(10)}}
"""One more than EC2 filters by."""


def healthy(lab: Lab, group: str) -> set[str]:
    """Return the targets that the load balancer sends clients to."""
    found = lab.aws("elbv2").describe_target_health(TargetGroupArn=group)["TargetHealthDescriptions"]
    return {each["Target"]["Id"] for each in found if each["TargetHealth"]["State"] == "healthy"}


def wait_voters_are_the_targets(lab: Lab, targets: str) -> None:
    wait_until(lambda: healthy(lab, targets) == voters(lab), PATIENCE_S, "the voters to be the healthy targets")


@contextmanager
def strict_lab(etcd: str, folder: Path, *, drain: str) -> Iterator[tuple[Lab, str]]:
    """Yield three voters with all refusals on, and their target group."""
    with checked_lab(replace(SPEC, etcd=etcd, instances=0, launch_hook_s=600, refusals=ALWAYS), folder) as lab:
        targets = a_target_group(lab)
        settings: dict[str, dict[str, Any]] = {
            **SETTINGS,
            "timing": {**SETTINGS["timing"], "drain": drain},
            "discovery": {"tags": TAGS},
            "load_balancer": {"target_groups": [targets]},
        }
        lab.change(settings=settings)
        of_group = {"ResourceId": "lab", "ResourceType": "auto-scaling-group", "PropagateAtLaunch": True}
        tags = [{**of_group, "Key": key, "Value": value} for key, value in TAGS.items()]
        lab.aws("autoscaling").create_or_update_tags(Tags=tags)
        lab.scale(3)
        wait_whole(lab, 3, PATIENCE_S)
        wait_voters_are_the_targets(lab, targets)
        yield lab, targets
