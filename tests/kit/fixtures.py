"""What the tests of clients run against: an etcd of each line, moto's S3, and the lab's IMDS.

A test that uses `line` or `version` runs on the production line in `make test`, and on the others in `make long`.
With the mark `every_line` it runs on all lines in `make test`: for formats, flags and answers that differ by line.

Every run of pytest loads this module, so the fixtures import their libraries late.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.kit.etcd import versions


def pytest_itemcollected(item: pytest.Item) -> None:
    line = item.callspec.params.get("line") if hasattr(item, "callspec") else None
    is_from_the_fixture = line in versions.LINES and f"etcd-{line}" in item.name  # others have such a parameter too
    if is_from_the_fixture and line != versions.PRODUCTION_LINE and not item.get_closest_marker("every_line"):
        item.add_marker(pytest.mark.long)


@pytest.fixture(scope="module", params=versions.LINES, ids=lambda line: f"etcd-{line}")
def line(request: pytest.FixtureRequest) -> str:
    return str(request.param)


@pytest.fixture(scope="module")
def version(line: str) -> versions.EtcdVersion:
    return versions.of_line(line)


@pytest.fixture
def etcd():
    from tests.kit.etcd.orderly_client import OrderlyClient

    with closing(OrderlyClient()) as etcd:
        yield etcd


@pytest.fixture(scope="session")
def moto_port() -> Iterator[int]:
    from tests.kit.aws.moto_server import running_moto

    with running_moto() as port:
        yield port


@pytest.fixture(scope="module")
def gateway(moto_port: int):
    """moto's S3 with a bucket, behind a gateway that can inject faults."""
    from tests.kit.aws.moto_server import REAL, REGION, client, moto_behind_a_gateway

    with moto_behind_a_gateway(moto_port) as gateway:
        s3 = client("s3")
        s3.create_bucket(Bucket=REAL, CreateBucketConfiguration={"LocationConstraint": REGION})
        yield gateway


@pytest.fixture
def imds():
    from tests.kit.aws.imds_server import lab_imds

    with lab_imds() as imds:
        yield imds


@pytest.fixture
def keys(version: versions.EtcdVersion, gateway, tmp_path: Path, capsysbinary: pytest.CaptureFixture[bytes]):
    from tests.kit.keys_rig import keys_rig

    with keys_rig(version, tmp_path, capsysbinary) as rig:
        yield rig
