"""Where the tests find what is delivered: the built files, Packer's templates and the user data."""

from dataclasses import dataclass
from pathlib import Path

from tests.kit.checkout import ROOT

CACHE = ROOT / ".cache" / "delivery"
OLD_PACKER = CACHE / "packer/usr/bin/packer"
RELEASED_ETCD = CACHE / "released-etcd"
"""The folder with the etcd of the last release's default image."""

BUILDS = CACHE / "packages"
"""Has a folder for each build. `one` and `two` are of this checkout, and `other_builds.py` makes the rest."""
PACKAGES = BUILDS / "one"
"""The folder with this checkout's .deb and its build of etcd."""
PYTHON = "/opt/etcd-asg-agent/python/bin/python3"

USER_DATA = ROOT / "terraform-example/modules/etcd-cluster/user-data.sh.tftpl"

PACKER = ROOT / "packer"
TEMPLATES = ("etcd.pkr.hcl", "plugins.pkr.hcl")


def the_deb(build: str = PACKAGES.name) -> Path:
    (package,) = (BUILDS / build).glob("*.deb")
    return package


@dataclass(frozen=True)
class Debian:
    """What `make delivery` has built for one version of Debian."""

    target: str

    @property
    def folder(self) -> Path:
        return CACHE / self.target

    @property
    def tree(self) -> Path:
        return self.folder / "tree"

    @property
    def downloaded(self) -> Path:
        """The tree, with the downloads of the install page in apt's cache."""
        return self.folder / "downloaded"

    @property
    def image(self) -> Path:
        return self.folder / "image"


DEBIAN_13, DEBIAN_12 = Debian("debian13"), Debian("debian12")
DEBIANS = {each.target: each for each in (DEBIAN_13, DEBIAN_12)}
