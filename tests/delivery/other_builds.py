"""Builds what `make delivery` tests beside this commit's .deb. The tests themselves have no network.

- A folder with the last release's version as its name: the packages of that release.
- `next/`: those of this checkout, with a higher version and a changed default settings file.
- `release/`: what `make release` builds, with one package.
"""

import argparse
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from tests.delivery.paths import BUILDS
from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE

NEXT_VERSION = "999.0.0"
NEW_DEFAULT = "# a line that the next version adds"


def build(source: Path, arch: str, into: Path) -> None:
    shutil.rmtree(into, ignore_errors=True)
    command = [f"{source}/packer/package/build", "--arch", arch, "--into", str(into)]
    subprocess.run(command, env={**os.environ, "SOURCE_DATE_EPOCH": "1700000000"}, check=True)


def copy_checkout(folder: Path) -> None:
    shutil.copytree(ROOT, folder, ignore=shutil.ignore_patterns(".*", "dist", "__pycache__"), dirs_exist_ok=True)


def build_release(arch: str, into: Path) -> None:
    """Run `make release` in a copy, because it replaces dist/release."""
    shutil.rmtree(into, ignore_errors=True)
    committed = subprocess.check_output(["git", "log", "-1", "--format=%ct"], cwd=ROOT, text=True).strip()
    defaults = {"SOURCE_DATE_EPOCH": committed, "ETCD_BUILDS_DIR": str(ROOT / ".cache/etcd-builds")}
    with tempfile.TemporaryDirectory() as folder:
        copy_checkout(Path(folder))
        command = ["make", "release", f"PACKAGES=--target deb --arch {arch}"]
        subprocess.run(command, cwd=folder, env=defaults | os.environ, check=True)
        shutil.move(Path(folder, "dist/release"), into)


def check_out_next(folder: Path) -> None:
    copy_checkout(folder)
    (folder / "agent/__init__.py").write_text(f'__version__ = "{NEXT_VERSION}"\n')
    with (folder / "agent/settings/printing.py").open("a") as printing:
        printing.write(f"\n_example = example\nexample = lambda: _example() + '{NEW_DEFAULT}\\n'\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("arch")
    args = parser.parse_args()
    for name, check_out in ((LAST_RELEASE.name, LAST_RELEASE.check_out), ("next", check_out_next)):
        with tempfile.TemporaryDirectory() as folder:
            check_out(Path(folder))
            build(Path(folder), args.arch, BUILDS / name)
    build_release(args.arch, BUILDS / "release")


if __name__ == "__main__":
    main()
