"""What the doors are held against: an etcd of each line, and moto's S3."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests import etcd_versions
from tests.contracts.aws_stand_in import REAL, REGION, Gateway, client, moto_behind_a_gateway
from tests.etcd_versions import EtcdVersion


@pytest.fixture(scope="module", params=etcd_versions.LINES, ids=lambda line: f"etcd-{line}")
def version(request: pytest.FixtureRequest) -> EtcdVersion:
    return etcd_versions.of_line(request.param)


@pytest.fixture(scope="module")
def gateway() -> Iterator[Gateway]:
    """An S3 with a bucket, behind what can spoil its answers."""
    with moto_behind_a_gateway() as gateway:
        s3 = client("s3")
        s3.create_bucket(Bucket=REAL, CreateBucketConfiguration={"LocationConstraint": REGION})
        yield gateway
