"""The lab's S3 refuses what AWS refuses in a bucket with Object Lock."""

import uuid
from typing import Any

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from lab.aws.foundation import OPERATOR
from lab.client import Lab
from lab.spec import REGION
from tests.kit.lab.locked_bucket import lock

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


@pytest.fixture
def bucket(cloud: Lab) -> str:
    """A locked bucket. Its object `older` is from before the lock."""
    s3, name = cloud.aws("s3"), uuid.uuid4().hex
    s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": REGION})
    s3.put_object(Bucket=name, Key="older", Body=b"x")
    lock(cloud, name)
    return name


def upload_whole(s3: Any, **place: str) -> str:
    return str(s3.put_object(**place, Body=b"x")["VersionId"])


def upload_in_parts(s3: Any, **place: str) -> str:
    place["UploadId"] = s3.create_multipart_upload(**place)["UploadId"]
    part = {"PartNumber": 1, "ETag": s3.upload_part(**place, PartNumber=1, Body=b"x")["ETag"]}
    return str(s3.complete_multipart_upload(**place, MultipartUpload={"Parts": [part]})["VersionId"])


@pytest.mark.parametrize("upload", [upload_whole, upload_in_parts])
def test_an_upload_needs_a_checksum(cloud: Lab, bucket: str, upload) -> None:
    config = Config(request_checksum_calculation="when_required", proxies={})
    s3 = boto3.client("s3", endpoint_url=cloud.endpoint, region_name=REGION, config=config, **OPERATOR)
    with pytest.raises(ClientError, match=r"checksum.*Object Lock"):
        upload(s3, Bucket=bucket, Key="new")
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled"})
    upload(s3, Bucket=bucket, Key="new")


@pytest.mark.parametrize("upload", [upload_whole, upload_in_parts])
def test_a_new_version_can_be_hidden_but_is_deleted_only_with_the_bypass(cloud: Lab, bucket: str, upload) -> None:
    s3, place = cloud.aws("s3"), {"Bucket": bucket, "Key": "new"}
    version = upload(s3, **place)
    s3.delete_object(**place)
    with pytest.raises(ClientError, match="AccessDenied"):
        s3.delete_object(**place, VersionId=version)
    s3.delete_object(**place, VersionId=version, BypassGovernanceRetention=True)
    s3.delete_object(Bucket=bucket, Key="older", VersionId="null")
    assert "Versions" not in s3.list_object_versions(Bucket=bucket)


def test_versioning_stays(cloud: Lab, bucket: str) -> None:
    with pytest.raises(ClientError, match="InvalidBucketState"):
        cloud.aws("s3").put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})


def test_a_bucket_whose_versioning_is_suspended_is_emptied_one_version_at_a_time(cloud: Lab) -> None:
    """`terraform destroy` suspends the versioning first."""
    s3, name = cloud.aws("s3"), uuid.uuid4().hex
    s3.create_bucket(Bucket=name, CreateBucketConfiguration={"LocationConstraint": REGION})
    s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    version, marker = upload_whole(s3, Bucket=name, Key="a"), s3.delete_object(Bucket=name, Key="a")["VersionId"]
    s3.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Suspended"})
    s3.delete_objects(Bucket=name, Delete={"Objects": [{"Key": "a", "VersionId": marker}]})
    assert s3.head_object(Bucket=name, Key="a")["ContentLength"] == 1
    s3.delete_object(Bucket=name, Key="a", VersionId=version)
    assert s3.get_bucket_versioning(Bucket=name)["Status"] == "Suspended"
    s3.delete_bucket(Bucket=name)
