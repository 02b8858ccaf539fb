"""`make everything`: run each suite that `make test` leaves out, and print one table.

A stopped run goes on with the cases that have no result, also on a later commit. The results are in .cache/everything.
Exit code 1 unless the suites that were asked for have passed.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
from pathlib import Path

from tests.kit.checkout import ROOT
from tests.suites.results import Results, this_commit
from tests.suites.standing import Standing, is_outdated, report, standing_of

SUITES = {
    "terraform": (),
    "delivery": (),
    "bad-day": ("MINUTES=10",),
    "clients": (),
    "chaos": (),
    "mutants": (),
    "simulate": (),
    "long": (),
}
"""Each suite's target in the Makefile, and its variables. Those that need most tools come first."""

NARROWING = (
    "MAKEFLAGS", "PYTEST_ADDOPTS", "ETCD_LINE",
    "SEEDS", "FIRST", "STEPS", "SIMULATION_SEEDS_TIMES", "CASE", "TIMES", "RANDOM_MINUTES", "ONLY",
)  # fmt: skip
"""Variables that no suite gets from here, because a part of it would then count as the whole."""


def main() -> int:
    wanted = _arguments()
    files = {suite: wanted.folder.resolve() / f"{suite}.jsonl" for suite in SUITES}
    asked = {suite: files[suite] for suite in wanted.suites or SUITES}
    for chosen in (files, asked):  # all first: a part of them on this commit would make the others look current
        if is_outdated(_standings(chosen), this_commit()):
            for each in chosen.values():
                each.unlink()
    try:
        for suite, standing in _standings(asked).items():
            if not standing.has_passed:
                _run(suite, files[suite])
    except KeyboardInterrupt:
        code = 130
    else:
        code = 0 if all(each.has_passed for each in _standings(asked).values()) else 1
    print("\n== everything", *report(_standings(files)), sep="\n")
    return code


def _standings(files: dict[str, Path]) -> dict[str, Standing]:
    return {suite: standing_of(Results(file).rows()) for suite, file in files.items()}


def _run(suite: str, file: Path) -> None:
    print(f"\n== make {' '.join((suite, *SUITES[suite]))}", flush=True)
    results = Results(file)
    results.begin()
    environment = {name: value for name, value in os.environ.items() if name not in NARROWING}
    done = subprocess.run(["make", suite, *SUITES[suite], f"RESULTS={file}"], cwd=ROOT, env=environment, check=False)
    if done.returncode < 0:  # a signal stopped it
        raise KeyboardInterrupt
    results.end(passed=done.returncode == 0)


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.suites", description=__doc__)
    parser.add_argument("suites", nargs="*", metavar="SUITE", help=f"only these of: {', '.join(SUITES)}")
    parser.add_argument("--folder", type=Path, default=ROOT / ".cache" / "everything", help="where the results are")
    wanted = parser.parse_args()
    if unknown := sorted({*wanted.suites} - {*SUITES}):
        parser.error(f"there is no suite {', '.join(unknown)}; there are {', '.join(SUITES)}")
    return wanted


if __name__ == "__main__":
    sys.exit(main())
