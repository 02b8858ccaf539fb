"""The refusal `s3-denied`: a statement in the bucket's policy that denies the instances' role everything.

It is an ordinary statement. So `aws s3api get-bucket-policy` shows it, and `delete-bucket-policy` also ends the denial.
"""

import json
from typing import Any

from lab.aws.iam.policies import role_arn, statements_of
from lab.spec import ROLE

SID = "LabDeniesTheAgents"


def switch(bucket: Any, *, on: bool) -> None:
    """Add the statement to the policy of moto's bucket, or remove it. All other statements stay."""
    before = statements_of(bucket.policy) if bucket.policy else []
    after = [statement for statement in before if statement.get("Sid") != SID]
    if on:
        after.append(_denial(bucket.name))

    if after != before:
        bucket.policy = json.dumps({"Version": "2012-10-17", "Statement": after}).encode() if after else None


def _denial(bucket: str) -> dict[str, Any]:
    return {
        "Sid": SID,
        "Effect": "Deny",
        "Principal": {"AWS": role_arn(ROLE)},
        "Action": "s3:*",
        "Resource": [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"],
    }
