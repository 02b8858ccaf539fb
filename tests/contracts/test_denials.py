"""Policies other than the instance role's: the advice names them, and uploads can carry the header that they demand."""

from __future__ import annotations

import pytest
from botocore.exceptions import ClientError

from agent.aws.errors import ApiCall, translate_error
from agent.aws.session import Aws
from agent.bucket.snapshot_store import SnapshotStore
from agent.doctor.judging.permissions import Trial, judge
from agent.model.faults import Refused
from tests.contracts.aws_stand_in import REAL, REGION, Gateway, client
from tests.contracts.test_retries import PATIENT
from tests.contracts.test_snapshot_store import BIG, NAME, SMALL, uploaded

KINDS = ["resource-based policy", "service control policy", "VPC endpoint policy", "permissions boundary"]


def advice(ending: str, operation: str = "PutObject") -> str:
    """The log's and the doctor's. The ARN is so long that the ending is cut from the quoted message."""
    message = f'User: arn:aws:sts::1:{"r" * 300} is not authorized to perform: s3:{operation} on resource: "a" {ending}'
    error = ClientError({"Error": {"Code": "AccessDenied", "Message": message}}, operation)
    refused = translate_error(error, ApiCall("s3", operation))
    assert isinstance(refused, Refused)
    return f"{refused} {list(judge([Trial('Any', 'anything', refused.unknown)]))}"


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


@pytest.mark.parametrize("database", [SMALL, BIG], ids=["whole", "in parts"])
def test_every_upload_carries_the_encryption_header(gateway: Gateway, database: bytes) -> None:
    cluster = f"header-{len(database)}"
    aws = Aws(REGION, PATIENT, PATIENT, s3_encryption="AES256")
    uploaded(SnapshotStore(aws, REAL, "etcd", cluster), cluster, database)
    for key in (NAME.data_key, NAME.manifest_key):
        assert client("s3").head_object(Bucket=REAL, Key=f"etcd/{cluster}/{key}")["ServerSideEncryption"] == "AES256"
