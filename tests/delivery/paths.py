"""Where the tests find what is delivered: the built files, Packer's templates and the user data."""

from __future__ import annotations

from tests.kit.checkout import ROOT

CACHE = ROOT / ".cache" / "delivery"

USER_DATA = ROOT / "terraform-example/modules/etcd-cluster/user-data.sh.tftpl"

PACKER = ROOT / "packer"
TEMPLATES = ("etcd.pkr.hcl", "plugins.pkr.hcl")
