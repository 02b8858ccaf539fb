"""The advice after a denial names the policy at fault, which need not be the instance role's."""

from __future__ import annotations

from datetime import timedelta
from email.utils import format_datetime

import pytest
from botocore.exceptions import ClientError

from agent.aws.errors import ApiCall, translate_error
from agent.cli.doctor.permissions import Trial, check
from agent.model.faults import Refused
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
