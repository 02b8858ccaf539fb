"""What the contracts run against: an etcd of each line, and moto's S3.

A test that uses `line` or `version` runs on the production line in `make test`, and on the others in `make long`.
With the mark `every_line` it runs on all lines in `make test`: for formats, flags and answers that differ by line.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from agent.etcd.client import EtcdClient
from tests import etcd_versions
from tests.contracts.aws_stand_in import REAL, REGION, Gateway, client, moto_behind_a_gateway
from tests.contracts.keys_rig import KeysRig, keys_rig
from tests.etcd_versions import EtcdVersion


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "every_line: a contract that `make test` runs on every line of etcd")


def pytest_itemcollected(item: pytest.Item) -> None:
    line = item.callspec.params.get("line") if hasattr(item, "callspec") else None
    is_another_line = line in etcd_versions.LINES and line != etcd_versions.PRODUCTION_LINE
    if is_another_line and item.get_closest_marker("every_line") is None:
        item.add_marker(pytest.mark.long)


@pytest.fixture(scope="module", params=etcd_versions.LINES, ids=lambda line: f"etcd-{line}")
def line(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def version(line: str) -> EtcdVersion:
    return etcd_versions.of_line(line)


@pytest.fixture
def etcd() -> Iterator[EtcdClient]:
    with closing(EtcdClient()) as etcd:
        yield etcd


@pytest.fixture(scope="module")
def gateway(moto_port: int) -> Iterator[Gateway]:
    """moto's S3 with a bucket, behind a gateway that can inject faults."""
    with moto_behind_a_gateway(moto_port) as gateway:
        s3 = client("s3")
        s3.create_bucket(Bucket=REAL, CreateBucketConfiguration={"LocationConstraint": REGION})
        yield gateway


@pytest.fixture
def keys(
    version: EtcdVersion, gateway: Gateway, tmp_path: Path, capsysbinary: pytest.CaptureFixture[bytes]
) -> Iterator[KeysRig]:
    with keys_rig(version, tmp_path, capsysbinary) as rig:
        yield rig
