"""The results of one suite's cases, in a file that outlives a stopped run. A case is a test, a seed or a mutant.

- A case that passed does not run again.
- A case that failed runs again only on another commit, so a second run cannot hide a flaky one.
"""

import argparse
import hashlib
import json
import subprocess
import time
from contextlib import suppress
from dataclasses import asdict, dataclass
from enum import StrEnum
from pathlib import Path

from tests.kit.checkout import ROOT

HELP = "keep each case's result in this file, and leave out the cases that it has"


class Kind(StrEnum):
    BEGIN = "begin"  # of a run of the suite
    CASE = "case"
    END = "end"  # of a run that was not stopped


@dataclass(frozen=True)
class Row:
    """One line of the file."""

    kind: Kind
    commit: str
    at: float
    passed: bool = True
    case: str = ""
    why: str = ""
    """The cause of a failure. pytest shows it only at its end, which a killed run never reaches."""


class Results:
    """Reads and extends the file. Without a file, every case is due and nothing is kept."""

    def __init__(self, path: Path | str | None = None, commit: str = "") -> None:
        self._path = Path(path) if path else None
        self._commit = commit or (this_commit() if path else "")
        self._last = {each.case: each for each in self.rows() if each.kind == Kind.CASE}

    @property
    def are_kept(self) -> bool:
        return self._path is not None

    def rows(self) -> list[Row]:
        if self._path is None or not self._path.exists():
            return []
        rows = []
        for line in self._path.read_text().splitlines():
            with suppress(json.JSONDecodeError):  # a killed run may have left half a line
                rows.append(Row(**json.loads(line)))
        return rows

    def is_due(self, case: str) -> bool:
        last = self._last.get(case)
        return last is None or (not last.passed and last.commit != self._commit)

    def note(self, case: str, *, passed: bool, why: str = "") -> None:
        self._append(Row(Kind.CASE, self._commit, time.time(), passed, case, why))

    def begin(self) -> None:
        self._append(Row(Kind.BEGIN, self._commit, time.time()))

    def end(self, *, passed: bool) -> None:
        self._append(Row(Kind.END, self._commit, time.time(), passed))

    def _append(self, row: Row) -> None:
        if self._path is not None:
            self._path.parent.mkdir(parents=True, exist_ok=True)
            with self._path.open("a") as file:
                file.write(f"\n{json.dumps(asdict(row))}")


def add_option(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--results", type=Results, default=Results(), metavar="FILE", help=HELP)


def this_commit(root: Path = ROOT) -> str:
    """Return the checked-out commit, followed by a hash of the uncommitted changes if there are any."""

    def git(*words: str) -> bytes:
        return subprocess.run(["git", *words], cwd=root, capture_output=True, check=False).stdout

    commit, changes = git("rev-parse", "--short=8", "HEAD").decode().strip() or "unknown", git("diff", "HEAD")
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:4]}" if changes else commit
