"""The program behind `make everything`, with a stand-in for `make`."""

import os
import subprocess
import sys

from agent import __version__
from tests.kit.checkout import ROOT
from tools.suites import plan
from tools.suites.results import Results

SUITES = plan.night("")
RESULTS = f"everything-{__version__}"

MAKE = """#!/bin/sh
echo "ran $1 with [$MAKEFLAGS$SEEDS]"
echo "$@" >>"$0.calls"
[ "$1" != terraform ] || exit 2
for last; do :; done
printf '\\n{"kind": "case", "commit": "a", "at": 0, "case": "one"}' >>"${last#RESULTS=}"
"""


def everything(folder, *suites):
    (folder / "make").write_text(MAKE)
    (folder / "make").chmod(0o755)
    environment = os.environ | {"PATH": f"{folder}:{os.environ['PATH']}", "MAKEFLAGS": "SHARD=3/16", "SEEDS": "1"}
    command = [sys.executable, "-m", "tools.suites", "--folder", folder, "everything", *suites]
    done = subprocess.run(command, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    return done.returncode, [line for line in done.stdout.splitlines() if line.startswith("ran ")]


def test_a_failed_suite_stops_no_other_and_only_it_runs_again(tmp_path):
    assert everything(tmp_path, "terraform", "mutants") == (1, ["ran terraform with []", "ran mutants with []"])
    assert everything(tmp_path, "terraform", "mutants") == (1, ["ran terraform with []"])
    assert everything(tmp_path, "mutants") == (0, [])
    first, _, again = (tmp_path / "make.calls").read_text().splitlines()
    assert again == first, "a run that goes on keeps its draw"


def test_a_commit_that_has_passed_gets_only_new_seeds(tmp_path):
    everything(tmp_path, "mutants", "simulate")
    assert everything(tmp_path, "mutants", "simulate") == (0, ["ran simulate with []"])
    _, first, again = (tmp_path / "make.calls").read_text().splitlines()
    assert again != first


def passed_earlier(folder, *suites):
    for suite in suites:
        earlier = Results(folder / RESULTS / f"{suite}.jsonl", "earlier")
        earlier.note("old", passed=True)
        earlier.end(passed=True)


def test_one_suite_on_a_new_commit_does_not_keep_the_others_green(tmp_path):
    passed_earlier(tmp_path, *SUITES)
    everything(tmp_path, "mutants")
    assert everything(tmp_path)[1] == [f"ran {SUITES[each].split()[0]} with []" for each in SUITES if each != "mutants"]


def test_suites_that_all_passed_on_another_commit_begin_anew(tmp_path):
    passed_earlier(tmp_path, "mutants", "chaos")
    assert everything(tmp_path, "mutants") == (0, ["ran mutants with []"])
    assert ["old" in (tmp_path / RESULTS / f"{suite}.jsonl").read_text() for suite in ("mutants", "chaos")] == [
        False,
        True,
    ]
