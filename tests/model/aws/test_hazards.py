"""Each hazard in AWS is found on its own, with the command that fixes it."""

import shlex
from dataclasses import replace

import pytest

from agent.aws.permissions import Holder, permission_for
from agent.model.aws.hazards import (
    HAZARDS,
    AwsSettings,
    GroupSettings,
    Hazard,
    HealthyRange,
    Refresh,
    Source,
    by_reason,
    found,
    unread,
    verdicts,
    who_may_run,
)
from agent.model.known import Unknown, UnknownReason
from tests.kit.examples.hazards import HARMFUL, LIVE, LOOSE, MODULES, SUPPRESSION, seen

DENIED = Unknown(UnknownReason.DENIED, "add SeeHazards")
DISSOCIATION = (
    "aws ec2 disassociate-application-status-check --application-status-check-id asc-1 --target-tag-associations"
)


@pytest.mark.parametrize(("hazard", "look", "command"), HARMFUL, ids=lambda each: str(each)[:40])
def test_each_is_found_alone_and_with_its_command(hazard: Hazard, look: AwsSettings, command: str) -> None:
    (alone,) = found(look)
    assert alone.check is hazard
    assert alone.group == "etcd"
    assert alone.consequence
    assert command in shlex.join(alone.command)
    assert alone.command[0] == "aws"
    assert [each for each, there in verdicts(look).items() if there] == [hazard]


@pytest.mark.parametrize("instances", [(), ("i-1",)])
def test_a_check_is_removed_only_from_the_groups_own_tag(instances: tuple[str, ...]) -> None:
    tags = (("aws:autoscaling:groupName", "etcd"), ("team", "db"))
    (alone,) = found(seen(checks=(replace(LIVE, path="/", instances=instances, tags=tags),)))
    assert shlex.join(alone.command) == f"""{DISSOCIATION} '[{{"Key":"aws:autoscaling:groupName","Value":"etcd"}}]'"""


def test_a_check_on_a_shared_tag_is_suppressed_then_removed_with_a_warning() -> None:
    check = replace(LIVE, path="/", tags=(("team", "db, eu"),))
    (first,) = found(seen(checks=(check,)))
    assert shlex.join(first.command) == SUPPRESSION
    assert "every new instance of etcd with the tag team=db, eu" in first.fact
    (then,) = found(seen(checks=(replace(check, instances=()),)))
    assert shlex.join(then.command) == f"""{DISSOCIATION} '[{{"Key":"team","Value":"db, eu"}}]'"""
    assert "OTHER FLEETS" in then.fact


def test_every_hazard_has_one_row_and_an_example() -> None:
    assert {each for each, _, _ in HARMFUL} == set(Hazard)
    assert [row.hazard for row in HAZARDS] == list(Hazard)


@pytest.mark.parametrize(
    "look",
    [
        seen(),
        seen(GroupSettings("etcd", 3, deletion_protection="prevent-all-deletion")),
        AwsSettings(()),
        seen(checks=(LIVE,)),
        replace(seen(checks=(replace(LIVE, protocol="HTTPS"),)), agent_tls=True),
        seen(rebalances=True, max_lifetime_s=86400, launches_first=True),
        seen(LOOSE, launches_first=True),
        seen(LOOSE, policy=None),
        seen(refreshes=(Refresh("r", 100, 134), Refresh("r"), Refresh("r", 66, 100))),
        seen(policy=None, refreshes=(Refresh("r"),)),
        seen(deletion_protection="prevent-force-deletion"),
        seen(desired=1, policy=HealthyRange(0, 200)),
        seen(desired=0, policy=HealthyRange(0, 200)),
    ],
)
def test_safe_settings_have_no_hazard(look: AwsSettings) -> None:
    assert found(look) == ()
    assert unread(look) == {}
    assert not any(verdicts(look).values())


@pytest.mark.parametrize(
    ("least", "most", "desired", "several"),
    [(100, 134, 3, 1), (100, 120, 5, 1), (90, 100, 3, 1), (66, 100, 3, 1), (50, 100, 5, 2), (0, 100, 3, 3)],
)
def test_how_many_are_replaced_at_once(least: int, most: int, desired: int, several: int) -> None:
    assert HealthyRange(least, most).at_once(desired) == several


def test_the_advised_policy_replaces_one_instance_at_a_time() -> None:
    for desired in range(1, 10):
        (wrong,) = found(seen(desired=desired + 1, policy=HealthyRange(0, 100)))
        policy = wrong.command[-1]
        least, most = (int(each.partition("=")[2]) for each in policy.split(","))
        assert HealthyRange(least, most).at_once(desired + 1) == 1


def test_unread_settings_are_unknown_and_the_others_are_still_checked() -> None:
    group = replace(MODULES, has_terminating_hook=DENIED, refreshes=DENIED, checks=DENIED, rebalances=True, policy=None)
    look = seen(group, deletion_protection="none", launches_first=DENIED)
    assert [each.check for each in found(look)] == [Hazard.DELETION]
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


def test_unread_settings_are_grouped_by_reason() -> None:
    slow = Unknown(UnknownReason.TIMEOUT, "3 s")
    assert by_reason([("hooks", DENIED), ("refreshes", slow), ("checks", DENIED)]) == {
        DENIED: "hooks, checks",
        slow: "refreshes",
    }


def test_a_fix_needs_an_administrator_if_the_operators_policy_forbids_it() -> None:
    for command in {each.command for _, settings, _ in HARMFUL for each in found(settings)}:
        _, service, operation, *_ = command
        call = f"{service}:{operation.title().replace('-', '')}"
        assert (who_may_run(command) == "an AWS administrator") == (
            permission_for(call, holder=Holder.OPERATOR) is None
        ), command


def test_a_groups_name_stays_one_value_in_the_shorthand_of_the_aws_cli() -> None:
    (finding,) = found(seen(name="etcd, new", agentless=True))
    assert finding.command[-1].startswith('ResourceId="etcd, new",')
