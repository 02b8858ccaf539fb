"""The advice after a denial names the policy at fault, which need not be the instance role's."""

from datetime import timedelta
from email.utils import format_datetime

import pytest
from botocore.exceptions import (
    ClientError,
    ConnectionClosedError,
    ConnectTimeoutError,
    EndpointConnectionError,
    NoCredentialsError,
    ReadTimeoutError,
)

from agent.aws.errors import ApiCall, translate_error
from agent.cli.doctor.permissions import Trial, check
from agent.model.faults import Refused, Unavailable
from agent.model.known import Denial, UnknownReason
from agent.system.clock import SystemClock

KINDS = ["resource-based policy", "service control policy", "VPC endpoint policy", "permissions boundary"]


def advice(ending: str, operation: str = "PutObject") -> str:
    """Return the advice of the log and of `doctor`. The long ARN pushes the ending out of the quoted message."""
    message = f'User: arn:aws:sts::1:{"r" * 300} is not authorized to perform: s3:{operation} on resource: "a" {ending}'
    error = ClientError({"Error": {"Code": "AccessDenied", "Message": message}}, operation)
    refused = translate_error(error, ApiCall("s3", operation))
    assert isinstance(refused, Refused)
    return f"{refused} {list(check([Trial('Any', 'anything', refused.unknown)]))}"


@pytest.mark.parametrize("ending", ["with an explicit deny in a {}", "because no {} allows the s3:PutObject action"])
@pytest.mark.parametrize("kind", KINDS)
def test_the_advice_names_the_policy_at_fault(kind: str, ending: str) -> None:
    said = advice(ending.format(kind))
    assert f"the {kind}" in said
    assert "to the instance role" not in said


def test_only_a_missing_allow_of_the_role_is_added_to_the_role() -> None:
    assert "to the instance role" in advice("because no identity-based policy allows the s3:PutObject action")
    assert "to the instance role" not in advice("with an explicit deny in an identity-based policy")


def test_a_denial_without_a_reason_may_be_a_deny() -> None:
    assert "was denied: look for a Deny in the bucket's policy" in advice("")
    assert "rule out a Deny first" in advice("")
    assert "Deny" not in advice("because no identity-based policy allows the s3:PutObject action")


@pytest.mark.parametrize(
    ("message", "denial"),
    [
        ("no", Denial(role_can_help=True, sid="WriteLogArchive", may_be_a_deny=True)),
        ("because no identity-based policy allows it", Denial(role_can_help=True, sid="WriteLogArchive")),
        ("because no permissions boundary allows it", Denial(role_can_help=False)),
    ],
)
def test_a_denial_carries_what_the_role_lacks(message: str, denial: Denial) -> None:
    error = ClientError({"Error": {"Code": "AccessDenied", "Message": message}}, "PutObject")
    refused = translate_error(error, ApiCall("s3", "PutObject", key="log/1"))
    assert isinstance(refused, Refused)
    assert refused.unknown.denial == denial


SNAPSHOT = "snapshots/000001/00000000000000123456-20261122T070000Z"


def told(request: ApiCall, message: str = "no", code: str = "AccessDenied") -> str:
    return str(translate_error(ClientError({"Error": {"Code": code, "Message": message}}, "X"), request))


@pytest.mark.parametrize(
    ("call", "key", "remedy"),
    [
        ("autoscaling:DescribeAutoScalingGroups", "", "iam-policy --for viewer`"),
        ("s3:GetObject", f"{SNAPSHOT}.json", "iam-policy --for viewer`"),
        ("s3:GetObject", f"{SNAPSHOT}.db.zst", "iam-policy --for operator`"),
        ("s3:PutObject", "hold.json", "iam-policy --for operator`"),
        ("ssm:PutParameter", "000002/issues", "iam-policy --for operator`"),
        ("ec2:AttachVolume", "", "to your own policy"),
    ],
)
def test_a_person_is_told_the_smallest_policy_and_nothing_about_the_role(call, key, remedy) -> None:
    request = ApiCall(*call.split(":"), key=key, by_a_person=True)
    assert remedy in told(request)
    for said in (
        told(request),
        told(request, "with an explicit deny in a service control policy"),
        told(request, "because no permissions boundary allows it"),
        told(request, code="ExpiredToken"),
    ):
        assert "role" not in said


def test_a_person_gets_the_statement_for_a_foreign_file() -> None:
    request = ApiCall("s3", "GetObject", arn="arn:aws:s3:::old/a.db", is_foreign=True, by_a_person=True)
    assert '"Resource":"arn:aws:s3:::old/a.db"} to your own policy' in told(request)


def test_what_only_an_operator_may_do_is_never_added_to_the_role() -> None:
    said = told(ApiCall("ssm", "PutParameter", key="000002/authority"))
    assert "use an operator's credentials (`iam-policy --for operator`)" in said


def test_a_denied_volume_names_the_tags_of_the_launch_template() -> None:
    said = told(ApiCall("ec2", "CreateVolume"), "with an explicit deny in a service control policy")
    assert "denied: exempt the role from the explicit Deny in the service control policy; if that demands tags" in said


def test_a_denied_upload_names_the_encryption_setting() -> None:
    assert "storage.encryption" in advice("with an explicit deny")
    assert "storage.encryption" not in advice("with an explicit deny", "GetObject")


@pytest.mark.parametrize("action", ["s3:GetObject", "s3:ListBucket", "kms:Decrypt"])
def test_the_statement_for_a_foreign_file_takes_no_id_of_the_printed_policy(action: str) -> None:
    """Added to the role, it would be a duplicate. In place of that statement, it would lock the agents out."""
    message = f"User: arn:aws:sts::1:r is not authorized to perform: {action} on resource: arn:aws:s3:::backups"
    error = ClientError({"Error": {"Code": "AccessDenied", "Message": message}}, "GetObject")
    ours, foreign = (str(translate_error(error, ApiCall("s3", "GetObject", is_foreign=it))) for it in (False, True))
    assert 'add {"Sid":' in ours
    assert f'add {{"Effect":"Allow","Action":"{action}"' in foreign


@pytest.mark.parametrize(
    ("ahead", "said"),
    [(10, "clock is 10 min ahead of AWS's"), (-20, "clock is 20 min behind AWS's"), (0, "check the instance role")],
)
def test_a_refused_signature_is_explained_by_the_clock_if_that_is_off(ahead: int, said: str) -> None:
    date = format_datetime(SystemClock().wall() - timedelta(minutes=ahead), usegmt=True)
    answer = {"Error": {"Code": "AuthFailure"}, "ResponseMetadata": {"HTTPHeaders": {"date": date}}}
    assert said in str(translate_error(ClientError(answer, "DescribeInstances"), ApiCall("ec2", "DescribeInstances")))


@pytest.mark.parametrize("operation", ["StartInstances", "RebootInstances"])
@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (EndpointConnectionError, Refused),
        (ConnectTimeoutError, Refused),
        (NoCredentialsError, Refused),
        (ReadTimeoutError, Unavailable),
        (ConnectionClosedError, Unavailable),
    ],
)
def test_a_boot_that_was_never_sent_may_be_repeated(operation: str, error: type, kind: type) -> None:
    translated = translate_error(error(endpoint_url="https://ec2"), ApiCall("ec2", operation))
    assert isinstance(translated, kind)
    assert translated.unknown.why is not UnknownReason.DENIED
