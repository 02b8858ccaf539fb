"""packer/etcd/build.py with a folder as its proxy, and a script as Go. `make delivery` runs the real Go."""

import hashlib
import json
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
case $1 in
  build)
    echo ran >>{root}/go.log
    [ -z "$FAILS" ] || {{ eval "echo \\"$FAILS\\"" >&2; exit 1; }}
    while [ "$1" != -o ]; do shift; done
    for name in server etcdctl etcdutl; do echo "$name $GOOS $GOARCH $GOTOOLCHAIN $GOFLAGS $GOAMD64" >"$2$name"; done ;;
  version) for file; do :; done; sed "s/PROGRAM/${{file##*/}}/" {root}/build-info.json ;;
  list) printf 'example.com/raft\\t%s\\t%s\\n' {root}/raft {root}/raft/forked/btree ;;
esac
"""
BUILD_INFO = {
    "GoVersion": "go1.99.0",
    "Main": {"Path": "example.com/PROGRAM", "Version": "v3.0.0", "Sum": f"h1:{'A' * 43}="},
    "Deps": [{"Path": "example.com/raft", "Version": "v2.0.0+incompatible", "Sum": f"h1:{'/' * 42}8="}],
}
FILES_OF_RAFT = ("LICENSE", "NOTICE.txt", "license.go", "forked/LICENSE.md", "forked/btree/a.go", "unlinked/COPYING")


class Checkout:
    """A copy of packer/etcd that pins the Go of its own proxy."""

    def __init__(self, root: Path) -> None:
        self.root, self.log, self.into = root, root / "go.log", root / "packages"
        self.pins = shutil.copytree(BUILDS, root / "packer/etcd")
        self.go = root / f"proxy/golang.org/toolchain/@v/{TOOLCHAIN}.zip"
        self.go.parent.mkdir(parents=True)
        self.serve(GO.format(root=root))
        (root / "build-info.json").write_text(json.dumps(BUILD_INFO))
        for name in FILES_OF_RAFT:
            (root / "raft" / name).parent.mkdir(parents=True, exist_ok=True)
            (root / "raft" / name).write_text(f"text of {name}")
        (self.pins / "toolchain.sum").write_text(f"golang.org/toolchain {TOOLCHAIN} {module_checksum(self.go)}\n")

    def serve(self, go: str) -> None:
        with zipfile.ZipFile(self.go, "w") as archive:
            archive.writestr(f"golang.org/toolchain@{TOOLCHAIN}/bin/go", go)

    def build(self, *options: str, **variables: str) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": os.defpath, "GOPROXY": f"file://{self.root}/proxy,off", **variables}
        command = [sys.executable, "-S", self.pins / "build.py", PRODUCTION_LINE, "--into", self.into, *options]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    return Checkout(tmp_path)


def test_the_programs_are_built_for_linux_whatever_the_shell_has_set(checkout: Checkout) -> None:
    done = checkout.build("--arch", "arm64", GOOS="darwin", GOAMD64="v4", GOFLAGS="-mod=mod", GOTOOLCHAIN="auto")
    assert done.stdout == f"{checkout.into}/etcd_{pinned(PRODUCTION_LINE)}_arm64.tar.gz\n", done.stderr
    with tarfile.open(done.stdout.strip()) as archive:
        assert archive.getnames() == ["etcd", "etcdctl", "etcdutl", "sbom.cdx.json", "licenses.txt"]
        assert archive.extractfile("etcd").read() == b"server linux arm64 local -mod=readonly -modcacherw \n"


def packed(checkout: Checkout, name: str) -> bytes:
    with tarfile.open(checkout.build().stdout.strip()) as archive:
        return archive.extractfile(name).read()


def test_the_sbom_has_each_program_and_what_is_linked_into_it(checkout: Checkout) -> None:
    inside = packed(checkout, "sbom.cdx.json")
    assert (checkout.into / f"etcd_{pinned(PRODUCTION_LINE)}_{ARCH}.tar.gz.cdx.json").read_bytes() == inside

    sbom = json.loads(inside)
    hashes = {each["bom-ref"]: [entry["content"] for entry in each.get("hashes", [])] for each in sbom["components"]}
    (linked,) = (each["dependsOn"] for each in sbom["dependencies"] if each["ref"] == "bin/etcd")
    assert sbom["metadata"]["component"]["version"] == pinned(PRODUCTION_LINE)
    assert hashes["bin/etcd"] == [hashlib.sha256(packed(checkout, "etcd")).hexdigest()]
    assert {purl: hashes[purl] for purl in linked} == {
        "pkg:golang/example.com/raft@v2.0.0%2Bincompatible": ["f" * 64],
        "pkg:golang/example.com/server@v3.0.0": ["0" * 64],
        "pkg:golang/stdlib@v1.99.0": [],
    }


def test_the_licences_are_those_of_the_linked_packages(checkout: Checkout) -> None:
    names = ("LICENSE", "NOTICE.txt", "forked/LICENSE.md")
    expected = "".join(f"==> example.com/raft/{name} <==\n\ntext of {name}\n\n" for name in names)
    assert packed(checkout, "licenses.txt").decode() == expected


def test_a_module_without_a_licence_is_not_packed(checkout: Checkout) -> None:
    for name in FILES_OF_RAFT:
        (checkout.root / "raft" / name).unlink()
    assert "example.com/raft has no licence file" in checkout.build().stderr
    assert list(checkout.root.rglob("*.tar.gz")) == []


def test_a_kept_archive_without_an_sbom_is_built_again(checkout: Checkout) -> None:
    checkout.build()
    (sbom,) = checkout.root.glob(".cache/etcd-builds/*/*.cdx.json")
    sbom.unlink()
    assert checkout.build().returncode == 0
    assert checkout.log.read_text() == "ran\nran\n"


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
    installed = checkout.root / "go"
    installed.write_text(f"#!/bin/sh\n[ $2 != GOPROXY ] || echo file://{checkout.root}/proxy,off\n")
    installed.chmod(0o755)
    done = checkout.build(GOPROXY="", PATH=f"{checkout.root}:{os.defpath}")
    assert done.returncode == 0, done.stderr


def test_a_failed_build_shows_gos_message_and_leaves_no_archive(checkout: Checkout) -> None:
    done = checkout.build(FAILS="checksum mismatch")
    assert done.returncode == 1
    assert "checksum mismatch\netcd was not built" in done.stderr
    assert list(checkout.root.rglob("*.tar.gz")) == []


def test_go_gets_the_logins_and_its_message_shows_none(checkout: Checkout) -> None:
    done = checkout.build(
        GOPROXY=f"file://{checkout.root}/proxy|https://secret@127.0.0.1:1/go",
        GOAUTH="helper",
        GOOGLE_APPLICATION_CREDENTIALS="for-the-helper",
        FAILS="$GOAUTH $GOOGLE_APPLICATION_CREDENTIALS $GOPROXY",
    )
    assert f"helper for-the-helper file://{checkout.root}/proxy|https://127.0.0.1:1/…\n" in done.stderr


def test_one_go_is_pinned_for_every_machine_and_compiles_every_line() -> None:
    found = re.findall(r"-go([\d.]+)\.(\w+-\w+) h1:\S{44}$", (BUILDS / "toolchain.sum").read_text(), re.MULTILINE)
    assert [host for _, host in found] == ["darwin-amd64", "darwin-arm64", "linux-amd64", "linux-arm64"]
    (go,) = {tuple(map(int, version.split("."))) for version, _ in found}
    for line in LINES:
        (needed,) = re.findall(r"^go (\S+)$", (BUILDS / line / "go.mod").read_text(), re.MULTILINE)
        assert go >= tuple(map(int, needed.split(".")))
