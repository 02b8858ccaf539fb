"""Settings, fixtures and hooks for all tests."""

import gc
import os
import shutil
import signal
from collections.abc import Generator, Iterator

import pytest
from hypothesis import settings
from hypothesis.database import DirectoryBasedExampleDatabase

from tests.kit.checkout import ROOT
from tests.kit.manual.pages import Blocks, blocks_to_run
from tests.kit.releases import LAST_RELEASE, Release

# Shows the compared values when an `assert` fails in these parts of the kit.
pytest.register_assert_rewrite(
    *(f"tests.kit.{name}" for name in ("aws", "etcd", "examples", "host_parity", "lab", "recover", "task_rig"))
)
pytest_plugins = ["tests.kit.fixtures", "tools.suites.plugin"]

# Examples have no deadline, which a busy machine would miss. The database makes failed examples run first next time.
settings.register_profile(
    "ours",
    deadline=None,
    derandomize=False,  # otherwise Hypothesis ignores `--hypothesis-seed` where the variable CI is set
    print_blob=True,
    report_multiple_bugs=False,  # a mutant's trial takes a group of failed assertions for a crash
    database=DirectoryBasedExampleDatabase(ROOT / ".cache" / "hypothesis"),
)
settings.load_profile("ours")

# moto's own catalogue has over a thousand images, and each DescribeImages takes seconds to list them.
os.environ["MOTO_AMIS_PATH"] = str(ROOT / "tests/kit/aws/moto_images.json")

# A command that finds no agent asks IMDS. Outside a lab, that must be a closed port on this machine.
os.environ["AWS_EC2_METADATA_SERVICE_ENDPOINT"] = "http://127.0.0.1:1"

# Some tests run `make`, which would take over the variables of the `make` that runs them, such as SHARD.
os.environ.pop("MAKEFLAGS", None)

# A background job ignores SIGINT, and its child processes inherit that. Some tests send SIGINT to a child.
signal.signal(signal.SIGINT, signal.default_int_handler)


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Exempt the modules and the ten thousand tests from garbage collection, which would scan them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


@pytest.fixture(autouse=True, scope="module")
def no_logs_of_etcd_are_left(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Delete etcd's write-ahead logs after each module. Each takes 64 or 128 MB, so a whole run would fill 100 GB.

    pytest deletes a test's own folder unless the test failed (`tmp_path_retention_policy`).
    """
    yield
    for log in list(tmp_path_factory.getbasetemp().glob("**/wal")):
        shutil.rmtree(log, ignore_errors=True)


@pytest.fixture
def release() -> Release:
    """Return the release whose agents and commands must work beside ours. `suites/tiers.py` notes its use."""
    return LAST_RELEASE


@pytest.fixture
def blocks(request: pytest.FixtureRequest) -> Blocks:
    """Return the shell blocks of the pages or sections that the test names with `@runs`."""
    return iter(blocks_to_run(*request.node.get_closest_marker("runs").args))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Fail a test that does not run all of its shell blocks, for example after a page gained one."""
    yield
    if isinstance(item, pytest.Function) and item.get_closest_marker("runs"):
        left = item.funcargs["blocks"]
        assert isinstance(left, Iterator)
        assert not list(left), "the test did not run all of its blocks"
