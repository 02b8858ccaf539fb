"""Real pytest with the options of the suites, on a few tests of its own."""

import argparse
import os
import re
import subprocess
import sys

import pytest

from tests.kit.checkout import ROOT
from tests.suites.results import Results
from tests.suites.shards import Shard

pytestmark = pytest.mark.slow

MANY = "import pytest\n@pytest.mark.parametrize('n', range({}))\ndef test_it(n{}): pass\n"
SHARED = "@pytest.fixture(scope='module')\ndef lab(): pass\n"
MIXED = """
import os, pytest
@pytest.fixture
def leaks():
    yield
    assert False
def test_passes(): pass
def test_fails(): assert False
def test_skips(): pytest.skip("no tool: install it")
@pytest.mark.skipif(True, reason="needs root")
def test_is_marked(): pass
def test_leaks(leaks): pass
def test_is_stopped():
    if "STOP" in os.environ: raise KeyboardInterrupt
"""
ON_LINES = """
import pytest
@pytest.fixture
def etcd_binary(): pass
@pytest.fixture(params=["3.5"])
def version(): pass
def test_without_etcd(): pass
def test_plain(etcd_binary): pass
@pytest.mark.parametrize("size", [3])
def test_with_a_size(etcd_binary, size): pass
@pytest.mark.parametrize("of", ["3.7"])
def test_with_a_line(etcd_binary, of): pass
def test_with_a_line_from_a_fixture(etcd_binary, version): pass
@pytest.mark.parametrize("release", ["first"])
def test_with_a_release(etcd_binary, release): pass
@pytest.mark.names_its_etcd
def test_marked(etcd_binary): pass
"""


def run(folder, *options, **variables):
    plugins = ("-p", "tests.suites.plugin", "-p", "xdist")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST", "ETCD_LINE"))}
    return subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, "--suite", "-v", *options],
        env=inherited | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **variables},
        cwd=folder, capture_output=True, text=True, check=False,
    )  # fmt: skip


def test_the_shards_divide_the_tests_and_keep_a_shared_fixture_in_one(tmp_path):
    (tmp_path / "test_single.py").write_text(MANY.format(30, ""))
    (tmp_path / "test_shared.py").write_text(MANY.format(10, ", lab") + SHARED)
    shards = [re.findall(r"^(\S+) PASSED", run(tmp_path, f"--shard={n}/3").stdout, re.MULTILINE) for n in (1, 2, 3)]
    assert len({each for shard in shards for each in shard}) == sum(map(len, shards)) == 40
    assert sorted(sum("shared" in each for each in shard) for shard in shards) == [0, 0, 10]
    assert all(any("single" in each for each in shard) for shard in shards)


def test_only_the_tests_that_depend_on_the_line_are_repeated_on_each(tmp_path):
    (tmp_path / "test_lines.py").write_text(ON_LINES)
    repeated = re.findall(r"::(\S+) PASSED", run(tmp_path, "-m", "follows_line").stdout)
    assert repeated == ["test_plain", "test_with_a_size[3]"]


def test_a_name_has_the_same_shard_everywhere():
    assert [n for n in range(1, 17) if Shard(n, 16).has("tests/lab/test_doctor.py")] == [10]


@pytest.mark.parametrize("text", ["0/16", "17/16", "3", "3/0", "a/b", "-1/4", "1/2/3", ""])
def test_a_wrong_shard_is_refused(text):
    with pytest.raises(argparse.ArgumentTypeError, match="NUMBER/COUNT"):
        Shard.parse(text)


@pytest.mark.long
@pytest.mark.parametrize("workers", ["0", "1"])
def test_a_skip_fails_and_a_stopped_run_goes_on(workers, tmp_path):
    (tmp_path / "test_mixed.py").write_text(MIXED)
    options = (f"--results={tmp_path}/results", "-n", workers)

    def noted():
        return [(each.case.partition("::test_")[2], each.passed) for each in Results(tmp_path / "results").rows()]

    assert "no tool: install it" in run(tmp_path, *options, STOP="1").stdout
    first = [("passes", True), ("fails", False), ("skips", False), ("is_marked", False), ("leaks", False)]
    assert noted() == first
    assert [run(tmp_path, *options).returncode for _ in range(2)] == [0, 0]
    assert noted() == [*first, ("is_stopped", True)]
