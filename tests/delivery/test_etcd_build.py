"""packer/etcd/build.py with a folder as its proxy, and a script as Go. `make delivery` runs the real Go."""

import os
import re
import shutil
import subprocess
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest

from packer.etcd.build import module_checksum
from tests.delivery.releases import ARCH
from tests.kit.etcd.versions import BUILDS, LINES, PRODUCTION_LINE, pinned

TOOLCHAIN = f"v0.0.1-go1.99.0.linux-{ARCH}"
GO = """#!/bin/sh
echo ran >>{log}
[ -z "$FAILS" ] || {{ echo "checksum mismatch" >&2; exit 1; }}
while [ "$1" != -o ]; do shift; done
for name in server etcdctl etcdutl; do echo "$name $GOOS $GOARCH $GOTOOLCHAIN $GOFLAGS $GOAMD64" >"$2$name"; done
"""


class Checkout:
    """A copy of packer/etcd that pins the Go of its own proxy."""

    def __init__(self, root: Path) -> None:
        self.root, self.log, self.into = root, root / "go.log", root / "packages"
        self.pins = shutil.copytree(BUILDS, root / "packer/etcd")
        self.go = root / f"proxy/golang.org/toolchain/@v/{TOOLCHAIN}.zip"
        self.go.parent.mkdir(parents=True)
        self.serve(GO.format(log=self.log))
        (self.pins / "toolchain.sum").write_text(f"golang.org/toolchain {TOOLCHAIN} {module_checksum(self.go)}\n")

    def serve(self, go: str) -> None:
        with zipfile.ZipFile(self.go, "w") as archive:
            archive.writestr(f"golang.org/toolchain@{TOOLCHAIN}/bin/go", go)

    def build(self, *options: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": os.defpath, "GOPROXY": f"file://{self.root}/proxy,direct", **variables}
        command = [sys.executable, "-S", self.pins / "build.py", PRODUCTION_LINE, "--into", self.into, *options]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    return Checkout(tmp_path)


def test_the_programs_are_built_for_linux_whatever_the_shell_has_set(checkout: Checkout) -> None:
    done = checkout.build("--arch", "arm64", GOOS="darwin", GOAMD64="v4", GOFLAGS="-mod=mod", GOTOOLCHAIN="auto")
    assert done.stdout == f"{checkout.into}/etcd_{pinned(PRODUCTION_LINE)}_arm64.tar.gz\n", done.stderr
    with tarfile.open(done.stdout.strip()) as archive:
        assert archive.getnames() == ["etcd", "etcdctl", "etcdutl"]
        assert archive.extractfile("etcd").read() == b"server linux arm64 local -mod=readonly -modcacherw \n"


@pytest.mark.parametrize("pin", ["toolchain.sum", f"{PRODUCTION_LINE}/go.mod", f"{PRODUCTION_LINE}/go.sum"])
def test_it_is_built_once_until_a_pin_changes(pin: str, checkout: Checkout) -> None:
    first = Path(checkout.build().stdout.strip()).read_bytes()
    assert checkout.build().stderr == ""
    assert checkout.log.read_text() == "ran\n"

    with (checkout.pins / pin).open("a") as file:
        file.write("\n")
    assert Path(checkout.build().stdout.strip()).read_bytes() == first
    assert checkout.log.read_text() == "ran\nran\n"


@pytest.mark.parametrize(
    ("trouble", "said"),
    [
        (lambda checkout: checkout.serve(f"#!/bin/sh\necho altered >{checkout.log}\n"), "does not have the checksum"),
        (lambda checkout: checkout.go.write_bytes(checkout.go.read_bytes()[:50]), "does not have the checksum"),
        (lambda checkout: checkout.go.unlink(), "set GOPROXY"),
    ],
    ids=["altered", "cut off", "absent"],
)
def test_only_the_pinned_go_is_run(trouble, said: str, checkout: Checkout) -> None:
    trouble(checkout)
    done = checkout.build()
    assert done.returncode == 1
    assert said in done.stderr
    assert not checkout.log.exists()
    assert list(checkout.into.iterdir()) == []


def test_the_proxy_of_an_installed_go_is_used(checkout: Checkout) -> None:
    (installed := checkout.root / "go").write_text(f"#!/bin/sh\necho file://{checkout.root}/proxy,direct\n")
    installed.chmod(0o755)
    done = checkout.build(GOPROXY="", PATH=f"{checkout.root}:{os.defpath}")
    assert done.returncode == 0, done.stderr


def test_a_failed_build_shows_gos_message_and_leaves_no_archive(checkout: Checkout) -> None:
    done = checkout.build(FAILS="yes")
    assert done.returncode == 1
    assert "checksum mismatch\netcd was not built" in done.stderr
    assert list(checkout.root.rglob("*.tar.gz")) == []


def test_one_go_is_pinned_for_every_machine_and_compiles_every_line() -> None:
    found = re.findall(r"-go([\d.]+)\.(\w+-\w+) h1:\S{44}$", (BUILDS / "toolchain.sum").read_text(), re.MULTILINE)
    assert [host for _, host in found] == ["darwin-amd64", "darwin-arm64", "linux-amd64", "linux-arm64"]
    (go,) = {tuple(map(int, version.split("."))) for version, _ in found}
    for line in LINES:
        (needed,) = re.findall(r"^go (\S+)$", (BUILDS / line / "go.mod").read_text(), re.MULTILINE)
        assert go >= tuple(map(int, needed.split(".")))
