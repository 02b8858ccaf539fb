"""Each harmful setting in AWS is found alone, with the command that mends it; nothing is found where all is well."""

from __future__ import annotations

import shlex
from dataclasses import replace

import pytest

from agent.model.hazards import (
    HAZARDS,
    AwsSettings,
    GroupSettings,
    Hazard,
    HealthyRange,
    Refresh,
    Source,
    StatusCheck,
    by_reason,
    found,
    unread,
    verdicts,
)
from agent.model.known import Unknown, UnknownReason

MODULES = GroupSettings("etcd", 3, policy=HealthyRange(100, 110), deletion_protection="prevent-all-deletion")
"""As the Terraform module makes it."""
LOOSE = replace(MODULES, has_terminating_hook=False)
DENIED = Unknown(UnknownReason.DENIED, "add SeeHazards")
LIVE = StatusCheck("asc-1", "http", 9379, "/livez", ("i-1", "i-2"))
SUPPRESSION = "aws ec2 enable-application-status-check-suppression --instance-ids i-1 i-2"
DISSOCIATION = (
    "aws ec2 disassociate-application-status-check --application-status-check-id asc-1 --target-tag-associations"
)


def seen(group: GroupSettings = MODULES, *, launches_first: bool | Unknown = False) -> AwsSettings:
    return AwsSettings((group,), launches_first)


HARMFUL = [
    (Hazard.APPLICATION_CHECK, seen(replace(MODULES, checks=(replace(LIVE, path="/readyz"),))), SUPPRESSION),
    (Hazard.APPLICATION_CHECK, seen(replace(MODULES, checks=(replace(LIVE, port=2381),))), SUPPRESSION),
    (Hazard.APPLICATION_CHECK, seen(replace(MODULES, checks=(replace(LIVE, protocol="https"),))), SUPPRESSION),
    (Hazard.APPLICATION_CHECK, replace(seen(replace(MODULES, checks=(LIVE,))), agent_tls=True), SUPPRESSION),
    (
        Hazard.BALANCER_CHECK,
        seen(replace(MODULES, health_checks=frozenset({"EC2", "ELB"}))),
        "--health-check-type EC2",
    ),
    (
        Hazard.BALANCER_CHECK,
        seen(replace(MODULES, health_checks=frozenset({"EBS", "VPC_LATTICE"}))),
        "--health-check-type EBS",
    ),
    (
        Hazard.MAINTENANCE_POLICY,
        seen(replace(MODULES, policy=HealthyRange(0, 100))),
        "MinHealthyPercentage=100,MaxHealthyPercentage=110",
    ),
    (Hazard.MAINTENANCE_POLICY, seen(replace(MODULES, policy=HealthyRange(100, 200))), "MaxHealthyPercentage=110"),
    (Hazard.REFRESH, seen(replace(MODULES, refreshes=(Refresh("r", 33, 100),))), "cancel-instance-refresh"),
    (Hazard.REFRESH, seen(replace(MODULES, policy=None, refreshes=(Refresh("r", 0),))), "cancel-instance-refresh"),
    (Hazard.REBALANCING, seen(replace(LOOSE, rebalances=True)), "put-lifecycle-hook"),
    (Hazard.LIFETIME, seen(replace(LOOSE, max_lifetime_s=86400)), "put-lifecycle-hook"),
    (Hazard.LAUNCH_FIRST, seen(replace(LOOSE, policy=None), launches_first=True), "put-lifecycle-hook"),
    (Hazard.ZONAL_SHIFT, seen(replace(MODULES, replaces_in_a_shifted_zone=True)), "IgnoreUnhealthy"),
    (
        Hazard.CAPACITY_UNIT,
        seen(replace(MODULES, uncounted="its desired capacity counts vcpu")),
        "--desired-capacity-type units --min-size 0 --desired-capacity 3",
    ),
    (
        Hazard.CAPACITY_UNIT,
        seen(replace(MODULES, uncounted="its desired capacity counts weights", unweighted='{"LaunchTemplate":{}}')),
        """--mixed-instances-policy '{"LaunchTemplate":{}}' --min-size 0""",
    ),
    (
        Hazard.CAPACITY_UNIT,
        seen(replace(MODULES, uncounted="its desired capacity counts weights", weighted=("i-1", "i-2"))),
        "terminate-instance-in-auto-scaling-group --instance-id i-1 --no-should-decrement-desired-capacity",
    ),
    (Hazard.AGENTLESS, seen(replace(MODULES, agentless=True, health_checks=frozenset({"ELB"}))), "ResourceId=etcd,"),
    (Hazard.DELETION, seen(replace(MODULES, deletion_protection="none")), "--deletion-protection prevent-all-deletion"),
]


@pytest.mark.parametrize(("hazard", "look", "command"), HARMFUL, ids=lambda each: str(each)[:40])
def test_each_is_found_alone_and_with_its_command(hazard: Hazard, look: AwsSettings, command: str) -> None:
    (alone,) = found(look)
    assert alone.hazard is hazard
    assert alone.group == "etcd"
    assert alone.consequence
    assert command in alone.command
    assert shlex.split(alone.command)[0] == "aws"
    assert [each for each, there in verdicts(look).items() if there] == [hazard]


@pytest.mark.parametrize("instances", [(), ("i-1",)])
def test_a_check_is_taken_off_the_groups_own_tag_and_off_no_other(instances: tuple[str, ...]) -> None:
    tags = (("aws:autoscaling:groupName", "etcd"), ("team", "db"))
    (alone,) = found(seen(replace(MODULES, checks=(replace(LIVE, path="/", instances=instances, tags=tags),))))
    assert alone.command == f"""{DISSOCIATION} '[{{"Key":"aws:autoscaling:groupName","Value":"etcd"}}]'"""


def test_a_check_by_a_shared_tag_is_suppressed_first_and_then_taken_off_with_a_warning() -> None:
    check = replace(LIVE, path="/", tags=(("team", "db, eu"),))
    (first,) = found(seen(replace(MODULES, checks=(check,))))
    assert first.command == SUPPRESSION
    assert "every new instance of etcd with the tag team=db, eu" in first.fact
    (then,) = found(seen(replace(MODULES, checks=(replace(check, instances=()),))))
    assert then.command == f"""{DISSOCIATION} '[{{"Key":"team","Value":"db, eu"}}]'"""
    assert "OTHER FLEETS" in then.fact


def test_every_hazard_is_tried_and_stands_in_the_table_once() -> None:
    assert {each for each, _, _ in HARMFUL} == set(Hazard)
    assert [row.hazard for row in HAZARDS] == list(Hazard)


@pytest.mark.parametrize(
    "look",
    [
        seen(),
        seen(GroupSettings("etcd", 3, deletion_protection="prevent-all-deletion")),
        AwsSettings(()),
        seen(replace(MODULES, checks=(LIVE,))),
        replace(seen(replace(MODULES, checks=(replace(LIVE, protocol="HTTPS"),))), agent_tls=True),
        seen(replace(MODULES, rebalances=True, max_lifetime_s=86400), launches_first=True),
        seen(LOOSE, launches_first=True),
        seen(replace(LOOSE, policy=None)),
        seen(replace(MODULES, refreshes=(Refresh("r", 100, 134), Refresh("r"), Refresh("r", 66, 100)))),
        seen(replace(MODULES, policy=None, refreshes=(Refresh("r"),))),
        seen(replace(MODULES, deletion_protection="prevent-force-deletion")),
        seen(replace(MODULES, desired=1, policy=HealthyRange(0, 200))),
        seen(replace(MODULES, desired=0, policy=HealthyRange(0, 200))),
    ],
)
def test_nothing_is_found_where_all_is_well(look: AwsSettings) -> None:
    assert found(look) == ()
    assert unread(look) == {}
    assert not any(verdicts(look).values())


@pytest.mark.parametrize(
    ("least", "most", "desired", "several"),
    [(100, 134, 3, 1), (100, 120, 5, 1), (90, 100, 3, 1), (66, 100, 3, 1), (50, 100, 5, 2), (0, 100, 3, 3)],
)
def test_how_many_are_replaced_at_once(least: int, most: int, desired: int, several: int) -> None:
    assert HealthyRange(least, most).at_once(desired) == several


def test_the_policy_that_is_advised_is_none_that_is_found() -> None:
    for desired in range(1, 10):
        (wrong,) = found(seen(replace(MODULES, desired=desired + 1, policy=HealthyRange(0, 100))))
        policy = shlex.split(wrong.command)[-1]
        least, most = (int(each.partition("=")[2]) for each in policy.split(","))
        assert HealthyRange(least, most).at_once(desired + 1) == 1


def test_what_could_not_be_read_is_unknown_and_what_was_read_is_found_all_the_same() -> None:
    group = replace(MODULES, has_terminating_hook=DENIED, refreshes=DENIED, checks=DENIED, rebalances=True, policy=None)
    look = seen(replace(group, deletion_protection="none"), launches_first=DENIED)
    assert [each.hazard for each in found(look)] == [Hazard.DELETION]
    assert set(unread(look)) == set(Source) - {Source.GROUP}
    said = verdicts(look)
    assert {each for each, there in said.items() if there is None} == {
        Hazard.APPLICATION_CHECK,
        Hazard.REFRESH,
        Hazard.REBALANCING,
        Hazard.LIFETIME,
        Hazard.LAUNCH_FIRST,
    }
    assert said[Hazard.BALANCER_CHECK] is False


def test_a_reason_is_told_once_with_all_that_it_kept_from_being_read() -> None:
    slow = Unknown(UnknownReason.TIMEOUT, "3 s")
    assert by_reason([("hooks", DENIED), ("refreshes", slow), ("checks", DENIED)]) == {
        DENIED: "hooks, checks",
        slow: "refreshes",
    }
