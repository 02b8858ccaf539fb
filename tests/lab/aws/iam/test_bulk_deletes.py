"""The lab authorizes each key of DeleteObjects on its own, as S3 does."""

import json
import sys
from pathlib import Path

import pytest

from lab.spec import LabSpec
from tests.kit.lab.harness import running_lab

pytestmark = pytest.mark.lab


def test_only_the_denied_keys_stay(tmp_path: Path) -> None:
    with running_lab(LabSpec(instances=0, etcd=sys.executable, enforces_iam=True), tmp_path / "lab") as lab:
        s3, bucket = lab.aws("s3"), lab.status()["bucket"]
        deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteObject", "Resource": "arn:aws:s3:::*/kept*"}
        s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [deny]}))
        for keys in (["kept&1", "gone"], ["kept&1"], ["gone"]):
            for key in keys:
                s3.put_object(Bucket=bucket, Key=key, Body=b"")
            for quiet in (True, False):
                answer = s3.delete_objects(
                    Bucket=bucket, Delete={"Objects": [{"Key": k} for k in keys], "Quiet": quiet}
                )
                errors = [(each["Key"], each["Code"]) for each in answer.get("Errors", ())]
                assert errors == [(key, "AccessDenied") for key in keys if key != "gone"]
                assert [each["Key"] for each in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["kept&1"]
