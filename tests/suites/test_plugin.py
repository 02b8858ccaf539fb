"""Real pytest with the options of the suites, on a few tests of its own."""

import argparse
import os
import re
import subprocess
import sys

import pytest

from tests.kit.checkout import ROOT
from tests.kit.etcd.versions import LINES
from tools.suites.results import Results
from tools.suites.shards import Shard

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
def test_contract(line): pass
@pytest.mark.every_line
def test_format(line): pass
@pytest.mark.lab
def test_feature(line): pass
@pytest.mark.lab
@pytest.mark.every_line
@pytest.mark.tier("push")
def test_rescue(line): pass
@pytest.mark.parametrize("size, line", [(1, "own")])
def test_with_a_line(size, line): pass
"""


def run(folder, *options, **variables):
    plugins = ("-p", "tools.suites.plugin", "-p", "tests.kit.fixtures", "-p", "xdist")
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("PYTEST", "ETCD_LINE"))}
    return subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, "--suite=scenarios,features,versions", "-v", *options],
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
    usual, *others = LINES

    def of(tier):
        return set(re.findall(r"::test_(\S+) PASSED", run(tmp_path, f"--tier={tier}", ETCD_LINE=usual).stdout))

    assert of("change") == {f"contract[etcd-{usual}]", f"format[etcd-{usual}]", "with_a_line[1-own]"}
    assert of("push") == {f"rescue[etcd-{usual}]", *(f"format[etcd-{each}]" for each in others)}
    assert of("night") == {"feature", *(f"{name}[etcd-{each}]" for name in ("contract", "rescue") for each in others)}


def test_neither_the_order_of_a_run_nor_a_filter_changes_a_tier(tmp_path):
    (tmp_path / "simulation").mkdir()
    (tmp_path / "simulation/test_many.py").write_text(MANY.format(30, ""))
    shuffled = run(tmp_path, "--tier=change", "-p", "randomly", "--randomly-seed=1")
    assert re.findall(r"::(\S+) PASSED", shuffled.stdout) == ["test_it[0]"]
    assert "test_it[29] PASSED" in run(tmp_path, "--tier=release", "-k", "test_it[29]").stdout


def test_a_mistyped_tier_is_refused(tmp_path):
    (tmp_path / "test_typo.py").write_text("import pytest\n@pytest.mark.tier('nihgt')\ndef test_it(): pass")
    assert "test_typo.py::test_it: 'nihgt' is no tier; there are change," in run(tmp_path, "--tier=change").stderr


def test_a_name_has_the_same_shard_everywhere():
    assert [n for n in range(1, 17) if Shard(n, 16).has("tests/lab/test_doctor.py")] == [10]


@pytest.mark.parametrize("text", ["0/16", "17/16", "3", "3/0", "a/b", "-1/4", "1/2/3", ""])
def test_a_wrong_shard_is_refused(text):
    with pytest.raises(argparse.ArgumentTypeError, match="NUMBER/COUNT"):
        Shard.parse(text)


@pytest.mark.tier("night")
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


def test_the_seed_decides_the_examples_on_a_ci_service_too():
    program = "import hypothesis, tests.conftest; print(hypothesis.settings().derandomize)"
    env = {**os.environ, "CI": "true"}
    assert subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, env=env, text=True) == "False\n"
