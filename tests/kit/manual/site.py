"""Builds the manual's site."""

import subprocess
import sys
from pathlib import Path

from tests.kit.checkout import ROOT


def build(folder, changelog="# Changelog\n"):
    """Run `make docs` on the `docs/` in a folder, which then has the site in `dist/site`."""
    (folder / "CHANGELOG.md").write_text(changelog)
    (folder / "tools").symlink_to(ROOT / "tools")
    command = ["make", "-f", ROOT / "Makefile", "--old-file=setup", f"BIN={Path(sys.executable).parent}", "docs"]
    return subprocess.run(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
