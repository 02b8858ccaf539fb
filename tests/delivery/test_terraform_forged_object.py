"""The manual's way to remove a forged record, in the module's bucket with Object Lock."""

import json
import subprocess
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from lab.spec import ACCOUNT, REGION
from tests.delivery.account import strict_account
from tests.kit.lab.harness import running_lab
from tests.kit.manual.pages import Blocks, aws_cli, runs
from tests.kit.terraform import example_in, network_of

pytestmark = [pytest.mark.delivery, pytest.mark.timeout(3000)]

REAL, FORGED = "etcd/prod/generations/000001.json", "etcd/prod/generations/9999999.json"


@runs("rare-cases.md#remove-a-forged-object")
def test_only_the_forged_record_goes_and_the_policy_is_as_before(blocks: Blocks, tmp_path: Path) -> None:
    script = "".join(block.script for block in blocks)
    terraform = example_in(tmp_path)
    with running_lab(strict_account(), tmp_path / "lab") as lab:
        variables = network_of(lab) | {"name": "prod", "size": 1, "load_balancer": False, "object_lock_days": 5}
        (terraform.folder / "terraform.tfvars.json").write_text(json.dumps(variables))
        terraform("apply", "-input=false", "-auto-approve", "-target=module.etcd.aws_s3_bucket_policy.this")
        s3, bucket = lab.aws("s3"), f"prod-etcd-{ACCOUNT}"
        s3.put_object(Bucket=bucket, Key=REAL, Body=b"x", IfNoneMatch="*")
        version = s3.put_object(Bucket=bucket, Key=FORGED, Body=b"x", IfNoneMatch="*")["VersionId"]
        policy = json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"])
        with pytest.raises(ClientError, match="AccessDenied"):
            s3.delete_object(Bucket=bucket, Key=FORGED, VersionId=version, BypassGovernanceRetention=True)

        path = f"{aws_cli().parent}:{terraform.environment['PATH']}"
        env = {**terraform.environment, "PATH": path, "AWS_ENDPOINT_URL": lab.endpoint, "AWS_DEFAULT_REGION": REGION}
        subprocess.run(
            ["bash", "-eo", "pipefail", "-c", script.replace("acme-etcd", bucket)], cwd=tmp_path, env=env, check=True
        )

        left = s3.list_object_versions(Bucket=bucket)
        assert [each["Key"] for each in (*left["Versions"], *left.get("DeleteMarkers", ()))] == [REAL]
        assert json.loads(s3.get_bucket_policy(Bucket=bucket)["Policy"]) == policy
