"""Every suite and shard runs each night, and a suite that lacks a tool says how to get it."""

import shutil
import subprocess

import yaml

from tests.kit.checkout import ROOT
from tests.suites.__main__ import SUITES


def test_the_night_runs_each_suite_and_each_shard():
    workflow = yaml.safe_load((ROOT / ".github/workflows/nightly.yml").read_text())
    targets = workflow["jobs"]["suite"]["strategy"]["matrix"]["target"]
    whole = [suite for suite in SUITES if suite != "long"]
    assert targets == ["audit", *whole, *(f"long SHARD={number}/16" for number in range(1, 17))]


def test_a_suite_without_its_tools_fails_and_names_each(tmp_path):
    for folder in ("bin", "tests"):
        (tmp_path / folder).mkdir()
    for program in ("bash", "cat", "dirname", "id", "sort", "tr"):
        (tmp_path / "bin" / program).symlink_to(shutil.which(program))
    command = [shutil.copy(ROOT / "tests/tools", tmp_path / "tests"), "check", "terraform"]
    done = subprocess.run(command, env={"PATH": str(tmp_path / "bin")}, capture_output=True, text=True, check=False)
    assert done.returncode == 1
    assert "curl: apt-get install curl" in done.stderr
    assert "terraform: put it on PATH, or install micromamba" in done.stderr
