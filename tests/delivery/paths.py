"""Where the tests find what is delivered: the built files, Packer's templates and the user data."""

from dataclasses import dataclass
from pathlib import Path

from tests.kit.checkout import ROOT

CACHE = ROOT / ".cache" / "delivery"
OLD_PACKER = CACHE / "packer/usr/bin/packer"
RELEASED_ETCD = CACHE / "released-etcd"
"""The folder with the etcd of the last release's default image."""

USER_DATA = ROOT / "terraform-example/modules/etcd-cluster/user-data.sh.tftpl"

PACKER = ROOT / "packer"
TEMPLATES = ("etcd.pkr.hcl", "plugins.pkr.hcl")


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
    def packages(self) -> Path:
        """The folder with this checkout's package and its build of etcd."""
        return self.folder / "one"

    @property
    def downloaded(self) -> Path:
        """The tree, with the downloads of the install page in apt's cache."""
        return self.folder / "downloaded"

    @property
    def image(self) -> Path:
        return self.folder / "image"


DEBIAN_13, DEBIAN_12 = Debian("debian13"), Debian("debian12")
DEBIANS = {each.target: each for each in (DEBIAN_13, DEBIAN_12)}
