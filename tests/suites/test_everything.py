"""The program behind `make everything`, with a stand-in for `make`."""

import os
import subprocess
import sys

import pytest

from tests.kit.checkout import ROOT
from tests.suites.__main__ import SUITES
from tests.suites.results import Results

pytestmark = pytest.mark.slow

MAKE = """#!/bin/sh
echo "ran $1 with [$MAKEFLAGS$SEEDS]"
[ "$1" != terraform ] || exit 2
for last; do :; done
printf '\\n{"kind": "case", "commit": "a", "at": 0, "case": "one"}' >>"${last#RESULTS=}"
"""


def everything(folder, *suites):
    (folder / "make").write_text(MAKE)
    (folder / "make").chmod(0o755)
    environment = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "MAKEFLAGS": "SHARD=3/16", "SEEDS": "1"}
    command = [sys.executable, "-m", "tests.suites", "--folder", folder, *suites]
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    return done.returncode, [line for line in done.stdout.splitlines() if line.startswith("ran ")]


@pytest.mark.long
def test_a_failed_suite_stops_no_other_and_only_it_runs_again(tmp_path):
    assert everything(tmp_path, "terraform", "long") == (1, ["ran terraform with []", "ran long with []"])
    assert everything(tmp_path, "terraform", "long") == (1, ["ran terraform with []"])
    assert everything(tmp_path, "long") == (0, [])


def passed_earlier(folder, *suites):
    for suite in suites:
        earlier = Results(folder / f"{suite}.jsonl", "earlier")
        earlier.note("old", passed=True)
        earlier.end(passed=True)


@pytest.mark.long
def test_one_suite_on_a_new_commit_does_not_keep_the_others_green(tmp_path):
    passed_earlier(tmp_path, *SUITES)
    everything(tmp_path, "long")
    assert everything(tmp_path)[1] == [f"ran {each} with []" for each in SUITES if each != "long"]


@pytest.mark.long
def test_suites_that_all_passed_on_another_commit_begin_anew(tmp_path):
    passed_earlier(tmp_path, "long", "chaos")
    assert everything(tmp_path, "long") == (0, ["ran long with []"])
    assert ["old" in (tmp_path / f"{suite}.jsonl").read_text() for suite in ("long", "chaos")] == [False, True]
