"""Each kind of failed call gets its likely cause, in every check that calls AWS."""

import pytest

from agent.cli.doctor import authority_key, bucket, hazards, healing, kept_volumes, permissions
from agent.cli.doctor.remedies import remedy_for
from agent.model.aws.prerequisites import Prerequisites
from agent.model.known import Denial, Unknown, UnknownReason


@pytest.mark.parametrize(
    ("failed", "cause"),
    [
        (Unknown(UnknownReason.TIMEOUT), "NAT gateway"),
        (Unknown(UnknownReason.UNREACHABLE), "NAT gateway"),
        (Unknown(UnknownReason.THROTTLED), "more requests than AWS allows"),
        (Unknown(UnknownReason.FAILED), "Health Dashboard"),
        (Unknown(UnknownReason.MALFORMED), "proxy"),
        (Unknown(UnknownReason.OURS), "instance profile"),
        (Unknown(UnknownReason.DENIED, denial=Denial(role_can_help=True)), "iam-policy"),
        (Unknown(UnknownReason.DENIED, denial=Denial(role_can_help=False)), "change the policy"),
    ],
)
def test_the_likely_cause(failed: Unknown, cause: str) -> None:
    assert cause in remedy_for(failed)


def test_endpoints_have_their_names_in_the_vpc_and_route_53_has_none() -> None:
    silence = Unknown(UnknownReason.TIMEOUT)
    assert "endpoints `ec2`, `elasticloadbalancing` (" in remedy_for(silence, "ec2", "elbv2", "route53")
    assert "VPC endpoint" not in remedy_for(silence, "route53")


def test_no_check_blames_a_permission_or_the_buckets_owner_for_silence() -> None:
    silence = Unknown(UnknownReason.TIMEOUT, "no answer")
    of_bucket = bucket.BucketFacts("acme", "etcd/", silence, silence, silence, silence, silence, "123", silence)
    findings = [
        *bucket.check(of_bucket),
        *hazards.check(silence),
        *healing.check(Prerequisites(groups=silence), {}),
        *kept_volumes.check_places(silence),
        *permissions.check([permissions.Trial("SeeGroups", "the groups", silence)]),
        authority_key.check("alias/etcd", silence, by_a_person=False),
    ]
    assert [each.check for each in findings if "NAT gateway" not in each.fix] == []
