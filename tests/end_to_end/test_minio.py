"""A cluster's life on MinIO, an S3 that this project did not write: over HTTPS, with versions, Object Lock and KMS.

Unlike moto, MinIO checks signatures and checksums. Only over HTTPS does botocore send those in `aws-chunked` trailers.
"""

import base64
import random
import shutil
import subprocess
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from agent.system.child_process import attached
from lab.client import Lab
from lab.etcd import members
from lab.spec import OPERATOR_KEY, REGION
from tests.kit.checkout import ROOT
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import summary_of, the_leader, wait_removed, wait_until, wait_whole
from tests.kit.lab.locked_bucket import lock
from tests.kit.lab.log_archive import SETTINGS, kill_at_once, write_and_archive
from tests.kit.lab.named_clusters import succeeded
from tests.kit.lab.own_machine import own_machine
from tests.kit.lab.recover_command import SURE
from tests.kit.lab.recovery import PACE, keys, root, wait_recovered
from tests.kit.tls_material import Authority

pytestmark = [pytest.mark.lab, pytest.mark.tier("release"), pytest.mark.timeout(1200)]

SECRET, KMS_KEY = "of-this-test", "backups"


class OnMinio:
    """A lab whose S3 is MinIO, for the kit's readers of the bucket."""

    def __init__(self, lab: Lab, url: str, authority: Path) -> None:
        self.emulated = lab
        credentials = {"aws_access_key_id": OPERATOR_KEY, "aws_secret_access_key": SECRET}
        config = Config(proxies={}, retries={"total_max_attempts": 1})
        self.s3 = boto3.client("s3", REGION, endpoint_url=url, verify=str(authority), config=config, **credentials)
        self.variables = {name.upper(): value for name, value in credentials.items()}
        self.variables |= {"AWS_ENDPOINT_URL_S3": url, "AWS_CA_BUNDLE": str(authority)}

    def __getattr__(self, name: str) -> Any:
        return getattr(self.emulated, name)

    def aws(self, service: str) -> Any:
        return self.s3 if service == "s3" else self.emulated.aws(service)

    def answers(self) -> bool:
        try:
            return bool(self.s3.list_buckets())
        except BotoCoreError, ClientError:
            return False


@pytest.fixture
def lab(make_lab: MakeLab, tmp_path: Path) -> Iterator[OnMinio]:
    program = shutil.which(ROOT / ".cache/tools/minio/bin/minio") or shutil.which("minio")
    assert program, "MinIO is missing: run `make tools`"
    emulated = make_lab(instances=0, settings=SETTINGS | {"storage": {"kms_key_id": KMS_KEY}}, pace=PACE)
    address, folder = emulated.block.cloud, tmp_path / "minio"
    folder.mkdir()
    authority = Authority(folder, "ca")
    pair = authority.issue("minio", (address,))
    pair.cert.rename(folder / "public.crt")
    pair.key.rename(folder / "private.key")
    environment = {
        "HOME": str(folder),
        "MINIO_ROOT_USER": OPERATOR_KEY,
        "MINIO_ROOT_PASSWORD": SECRET,
        "MINIO_KMS_SECRET_KEY": f"{KMS_KEY}:{base64.b64encode(bytes(32)).decode()}",
        "MINIO_BROWSER": "off",
        "MINIO_UPDATE": "off",
    }
    command = [program, "server", str(tmp_path / "objects"), f"--address={address}:9000", f"--certs-dir={folder}"]
    with subprocess.Popen(attached(command), env=environment, start_new_session=True) as server:
        try:
            lab = OnMinio(emulated, f"https://{address}:9000", authority.cert)
            wait_until(lab.answers, 120, "MinIO", 0.5)
            lab.s3.create_bucket(Bucket=root(lab)[0], ObjectLockEnabledForBucket=True)
            lock(lab, root(lab)[0])
            lab.change(environment=lab.variables)
            yield lab
        finally:
            server.kill()


def test_a_cluster_survives_a_total_loss_and_then_the_deletion_of_its_backups(lab: OnMinio) -> None:
    lab.scale(3)
    wait_whole(lab, 3, 180)
    bucket, prefix = root(lab)
    large = {f"large/{each}": base64.b64encode(random.Random(each).randbytes(700_000)).decode() for each in range(9)}
    leader = the_leader(lab)
    assert all(members.put(leader.address, key, value, 60) for key, value in large.items())

    with own_machine(lab) as machine:
        path = f"{Path(lab.status()['etcd']).parent}:{machine.environment['PATH']}"  # a replay runs etcd
        operator = machine.having(PATH=path, **lab.variables)

        def run(*words: str) -> str:
            return succeeded(operator.run(*words, "--cluster", "lab", timeout=300))

        wait_until(lambda: keys(lab, "generations/settings/"), 120, "the published settings")
        run("snapshot", "take")
        snapshots = lab.s3.list_objects_v2(Bucket=bucket, Prefix=f"{prefix}snapshots/")["Contents"]
        largest = {"Bucket": bucket, "Key": max(snapshots, key=lambda each: each["Size"])["Key"]}
        stored = lab.s3.head_object(**largest)
        assert "-" in stored["ETag"], "it was uploaded in parts"
        assert stored["ServerSideEncryption"] == "aws:kms"
        with pytest.raises(ClientError, match="WORM protected"):
            lab.s3.delete_object(**largest, VersionId=stored["VersionId"])

        lab.terminate(leader.id)
        wait_removed(lab, leader, 180)
        wait_whole(lab, 3, 180)
        first = write_and_archive(lab, chunks=2)
        kill_at_once(lab, *lab.instances())
        wait_recovered(lab, 2)
        assert first.missing() == []

        second = write_and_archive(lab, 2)
        run("snapshot", "verify", "--all")
        lab.aws("autoscaling").suspend_processes(AutoScalingGroupName="lab", ScalingProcesses=["Launch"])
        kill_at_once(lab, *lab.instances())
        whole = datetime.now(UTC) + timedelta(seconds=1)
        wait_until(lambda: datetime.now(UTC) > whole + timedelta(seconds=1), 10, "a later second")
        for key in (*keys(lab, "snapshots/"), *keys(lab, "log/")):
            lab.s3.delete_object(Bucket=bucket, Key=prefix + key)
        lab.aws("autoscaling").resume_processes(AutoScalingGroupName="lab")
        wait_until(lambda: sum(bool(summary_of(each)) for each in lab.instances()) == 3, 180, "three new agents", 1)
        run("recover", "--as-of", f"{whole:%FT%TZ}", *SURE)

    wait_recovered(lab, 3)
    assert first.missing() == second.missing() == []
    assert members.get_prefix(the_leader(lab).address, "large/", 60) == large
    assert keys(lab.emulated) == []
