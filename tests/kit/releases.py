"""The releases that this checkout must work beside, and what each can do.

Both call themselves 0.1.0, so nothing may tell them apart by that number.
"""

from __future__ import annotations

import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.kit.checkout import ROOT

CHECKOUT = ROOT


@dataclass(frozen=True)
class Release:
    name: str
    commit: str
    etcd_line: str
    """The line that its image installs."""
    shares_its_view: bool
    """Whether its agents take part in the summary of the cluster."""
    archives: bool
    hands_over: bool

    def check_out(self, folder: Path, *paths: str) -> None:
        """Write these of its files and folders, or all, into a folder."""
        archive = subprocess.run(
            ["git", "archive", self.commit, *paths], cwd=CHECKOUT, capture_output=True, check=False
        )
        assert archive.returncode == 0, f"release {self.name} is not in this clone: run `git fetch --unshallow`"
        folder.mkdir(parents=True, exist_ok=True)
        subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)


RELEASES = (
    Release("0.1.0", "e99eb57", "3.5", shares_its_view=False, archives=False, hands_over=False),
    Release("0.2.0", "9822dcf", "3.6", shares_its_view=True, archives=True, hands_over=True),
)


def each_release(**can: bool) -> pytest.MarkDecorator:
    """Return the mark that runs a test with each `release`, or with each that can or cannot do this."""
    chosen = [each for each in RELEASES if all(getattr(each, name) == value for name, value in can.items())]
    return pytest.mark.parametrize("release", chosen, ids=lambda each: each.name)
