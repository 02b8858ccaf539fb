"""What the tests of clients run against: an etcd of each line, moto's S3, the lab's IMDS, and a browser.

A contract that uses `line` or `version` runs on the other lines at night, and a lab test not at all.
Where lines differ, the mark `every_line` repeats a contract on each push, and a lab test at night.

Every run of pytest loads this module, so the fixtures import their libraries late.
"""

import re
import shutil
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.kit.etcd import versions


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    test = metafunc.definition
    has_its_own = any(re.search(r"\bline\b", str(each.args[0])) for each in test.iter_markers("parametrize"))
    is_lab, lines_differ = test.get_closest_marker("lab"), test.get_closest_marker("every_line")
    if "line" not in metafunc.fixturenames or has_its_own or (is_lab and not lines_differ):
        return
    later = pytest.mark.tier("push" if lines_differ and not is_lab else "night")
    usual = versions.default_line()
    cases = [pytest.param(each, id=f"etcd-{each}", marks=() if each == usual else later) for each in versions.LINES]
    metafunc.parametrize("line", cases, indirect=True)


@pytest.fixture(scope="module")
def line(request: pytest.FixtureRequest) -> str:
    return getattr(request, "param", versions.default_line())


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


@pytest.fixture(scope="module")
def browser():
    from playwright.sync_api import sync_playwright

    program = next(filter(None, map(shutil.which, ("chromium", "chromium-browser", "google-chrome"))), None)
    if program is None:
        pytest.skip("Chromium is not installed")
    with sync_playwright() as playwright:
        yield playwright.chromium.launch(executable_path=program, args=["--no-proxy-server"])
