"""How the doctor judges settings in AWS that end several members at once."""

from __future__ import annotations

from dataclasses import replace

import pytest

from agent.doctor.finding import Level
from agent.doctor.judging import hazards
from agent.model.hazards import AwsSettings, GroupSettings, HealthyRange
from agent.model.known import Unknown, UnknownReason

GROUP = GroupSettings("etcd", 3, deletion_protection="prevent-all-deletion")
DENIED = Unknown(UnknownReason.DENIED, 'was denied: add {"Sid":"SeeHazards"} to the instance role')
THROTTLED = Unknown(UnknownReason.THROTTLED, "slow down")


def judged(seen: AwsSettings | Unknown) -> dict[str, Level]:
    return {each.check: each.level for each in hazards.judge(seen)}


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        (AwsSettings((GROUP,)), {"hazards": Level.OK}),
        (AwsSettings((replace(GROUP, policy=HealthyRange(0, 100)),)), {"maintenance-policy": Level.FAILURE}),
        (AwsSettings((replace(GROUP, deletion_protection="none"),)), {"deletion-protection": Level.WARNING}),
        (AwsSettings((GROUP,), launches_first=DENIED), {"hazards-unknown": Level.UNKNOWN}),
        (DENIED, {"hazards-unknown": Level.UNKNOWN}),
        (
            AwsSettings((replace(GROUP, deletion_protection="none", checks=DENIED),)),
            {"deletion-protection": Level.WARNING, "hazards-unknown": Level.UNKNOWN},
        ),
    ],
)
def test_what_is_severe_fails_and_ignorance_is_no_failure(
    seen: AwsSettings | Unknown, expected: dict[str, Level]
) -> None:
    assert judged(seen) == expected


def test_a_role_that_lacks_the_statement_is_told_its_name_once() -> None:
    (denied,) = hazards.judge(AwsSettings((replace(GROUP, checks=DENIED, refreshes=DENIED),), launches_first=DENIED))
    assert "SeeHazards" in denied.found
    assert "iam-policy" in denied.fix
    for each in ("Auto Scaling's account settings", "the group's instance refreshes", "application status checks"):
        assert each in denied.found
    (throttled,) = hazards.judge(THROTTLED)
    assert "iam-policy" not in throttled.fix
