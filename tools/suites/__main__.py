"""`make release-check` and `make everything`: run their suites one after another, and print one table.

A stopped run goes on with the cases that have no result, also on a later commit. The results are in .cache/results.
Exit code 1 unless the suites that were asked for have passed.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path

from agent import __version__
from tests.kit.checkout import ROOT
from tools.suites import plan
from tools.suites.results import Results, this_commit
from tools.suites.standing import Standing, is_outdated, report, standing_of

NARROWING = (
    "MAKEFLAGS", "PYTEST_ADDOPTS", "ETCD_LINE",
    "SEEDS", "FIRST", "STEPS", "ALSO", "SIMULATION_SEEDS_TIMES", "CASE", "TIMES", "MINUTES", "RANDOM_MINUTES", "ONLY",
)  # fmt: skip
"""Variables that no suite gets from here, because a part of it would then count as the whole."""


def main() -> int:
    wanted = _arguments()
    folder = wanted.folder.resolve() / f"{wanted.run}-{__version__}"
    files = {suite: folder / f"{suite}.jsonl" for suite in _suites_of(wanted.run)}
    asked = {suite: files[suite] for suite in wanted.suites or files}
    for chosen in (files, asked):  # all first: a part of them on this commit would make the others look current
        if is_outdated(_standings(chosen), this_commit()):
            for each in chosen.values():
                each.unlink()
    if wanted.run == "everything" and all(each.has_passed for each in _standings(asked).values()):
        for suite in asked.keys() & plan.RANDOM_WALKS:
            asked[suite].unlink()
    try:
        for suite, standing in _standings(asked).items():
            if not standing.has_passed:
                _run(wanted.run, suite, files[suite])
    except KeyboardInterrupt:
        code = 130
    else:
        code = 0 if all(each.has_passed for each in _standings(asked).values()) else 1
    print(f"\n== {wanted.run}", *report(_standings(files)), sep="\n")
    return code


def _suites_of(run: str, began: float = 0) -> dict[str, str]:
    return plan.night(str(began)) if run == "everything" else plan.release_check(__version__)


def _standings(files: dict[str, Path]) -> dict[str, Standing]:
    return {suite: standing_of(Results(file).rows()) for suite, file in files.items()}


def _run(run: str, suite: str, file: Path) -> None:
    results = Results(file)
    results.begin()
    target = _suites_of(run, began=results.rows()[0].at)[suite]  # a run that goes on keeps its draw
    print(f"\n== {suite}: make {target}", flush=True)
    environment = {name: value for name, value in os.environ.items() if name not in NARROWING}
    done = subprocess.run(
        ["make", *target.split(), "--no-print-directory", f"RESULTS={file}"], cwd=ROOT, env=environment, check=False
    )
    if done.returncode < 0:  # a signal stopped it
        raise KeyboardInterrupt
    results.end(passed=done.returncode == 0)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tools.suites", description=__doc__)
    parser.add_argument("run", choices=("release-check", "everything"))
    parser.add_argument("suites", nargs="*", metavar="SUITE", help="only these")
    parser.add_argument("--folder", type=Path, default=ROOT / ".cache" / "results", help="where the results are")
    wanted = parser.parse_args()
    known = _suites_of(wanted.run)
    if unknown := sorted({*wanted.suites} - {*known}):
        parser.error(f"there is no suite {', '.join(unknown)}; there are {', '.join(known)}")
    return wanted


if __name__ == "__main__":
    sys.exit(main())
