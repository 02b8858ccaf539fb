"""The etcd binaries of the tests: one release of each line, which `make etcd` puts into .cache/etcd/VERSION.

packer/etcd/LINE/go.mod pins the release. A missing binary fails its tests: nothing is skipped or downloaded here.
ETCD_VERSIONS_DIR names another folder of the same layout. ETCD_LINE names the line that labs run.
`make test` sets ONLY_ETCD to the one binary that it has, which may be the user's own.
"""

import os
import re
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import pytest

from tests.kit.checkout import ROOT

BUILDS = ROOT / "packer" / "etcd"

LINES = tuple(sorted(each.parent.name for each in BUILDS.glob("*/go.mod")))
"""Oldest first, such as `3.6`."""

INSTALLER = ROOT / "packer" / "install-etcd"

PRODUCTION_LINE: str = re.findall(r"^PINNED=(\d+\.\d+)", INSTALLER.read_text(), re.MULTILINE)[0]
"""The line of a new cluster's image."""


@dataclass(frozen=True, order=True)
class EtcdVersion:
    """One etcd that can be run here."""

    number: tuple[int, int, int]
    folder: Path

    def __str__(self) -> str:
        return ".".join(map(str, self.number))

    @property
    def line(self) -> str:
        return "{}.{}".format(*self.number)

    @property
    def etcd(self) -> Path:
        return self.folder / "etcd"

    @property
    def etcdctl(self) -> Path:
        return self.folder / "etcdctl"

    @property
    def etcdutl(self) -> Path:
        return self.folder / "etcdutl"


def versions_dir() -> Path:
    return Path(os.environ.get("ETCD_VERSIONS_DIR") or ROOT / ".cache" / "etcd")


def pinned(line: str) -> str:
    """The release of this line that the tests run, such as `3.6.18`."""
    if line not in LINES:
        pytest.fail(f"etcd {line!r} is not a line of the tests: choose one of {' '.join(LINES)}", pytrace=False)
    (version,) = re.findall(r"go\.etcd\.io/etcd/server/v3 v(\S+)", (BUILDS / line / "go.mod").read_text())
    return str(version)


@cache
def _only_etcd() -> EtcdVersion | None:
    if not (etcd := os.environ.get("ONLY_ETCD")):
        return None
    said = subprocess.check_output([etcd, "--version"], text=True)
    major, minor, patch = map(int, re.findall(r"etcd Version: (\d+)\.(\d+)\.(\d+)", said)[0])
    return EtcdVersion((major, minor, patch), Path(etcd).parent)


def of_line(line: str) -> EtcdVersion:
    """The pinned release of this line. Fails the test if it is not there."""
    if only := _only_etcd():
        if line != only.line:
            pytest.fail(f'`make test` has no etcd {line}: mark this test with tier("push")', pytrace=False)
        return only
    version = pinned(line)
    major, minor, patch = map(int, version.split("."))
    found = EtcdVersion((major, minor, patch), versions_dir() / version)
    if not os.access(found.etcd, os.X_OK):
        pytest.fail(f"no etcd {version} in {versions_dir()}: run `make etcd`", pytrace=False)
    return found


def newest() -> EtcdVersion:
    """The etcd of the contracts that do not depend on the version."""
    return of_line(LINES[-1])


def default_line() -> str:
    only = _only_etcd()
    return only.line if only else os.environ.get("ETCD_LINE") or PRODUCTION_LINE


def default() -> EtcdVersion:
    """The etcd of labs, chaos runs and benchmarks."""
    return of_line(default_line())
