"""`make etcd`: where the tests' binaries come from, and what an interrupted or impossible run leaves."""

import os
import re
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from agent.model.etcd import versions
from tests.delivery.releases import Releases, as_if_built, fake_etcd
from tests.kit.checkout import ROOT
from tests.kit.etcd.versions import INSTALLER, LINES, PRODUCTION_LINE, pinned

GET = ROOT / "tools/get_etcd"
LINE = LINES[-1]
VERSION = pinned(LINE)
WAYS_OUT = ("on PATH, such as 3.", "https_proxy", "ETCD_RELEASE_URL", "GOPROXY")


class Machine:
    """An empty store of binaries, an empty site of releases and proxy of modules, and a folder at the front of PATH."""

    def __init__(self, root: Path) -> None:
        self.store, self.bin, self.releases = root / "store", root / "bin", Releases(root / "releases")
        self.folder = self.store / VERSION
        self.builds = root / "builds"
        self.bin.mkdir()

    def command(self, name: str, script: str) -> None:
        (self.bin / name).write_text(f"#!/bin/sh\n{script}\n")
        (self.bin / name).chmod(0o755)

    def run(self, *command: str | Path) -> subprocess.CompletedProcess[str]:
        own = {"ETCD_VERSIONS_DIR": str(self.store), "ETCD_RELEASE_URL": self.releases.url}
        own |= {"ETCD_BUILDS_DIR": str(self.builds), "GOPROXY": self.releases.url}
        environment = os.environ | own | {"PATH": f"{self.bin}:{os.environ['PATH']}"}
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    def get(self, line: str = LINE) -> subprocess.CompletedProcess[str]:
        return self.run(GET, line)


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_every_supported_line_is_tested_at_an_acceptable_patch() -> None:
    for line, supported in zip(LINES, versions.LINES, strict=True):
        number = tuple(map(int, pinned(line).split(".")))
        assert number[:2] == supported.minor
        assert number >= supported.minimum


def test_install_etcd_names_the_releases_that_are_built_and_tested() -> None:
    installer = INSTALLER.read_text()
    assert re.findall(r"^BUILT='(.*)'", installer, re.MULTILINE) == [" ".join(map(pinned, LINES))]
    assert re.findall(r"^PINNED=(.*)", installer, re.MULTILINE) == [pinned(PRODUCTION_LINE)]


def test_the_release_is_taken_and_kept(machine: Machine) -> None:
    machine.releases.publish(VERSION)
    with ThreadPoolExecutor() as pool:
        runs = list(pool.map(machine.get, [LINE] * 3))
    machine.releases.archive(VERSION).unlink()
    again = machine.get()
    for done in (*runs, again):
        assert (done.returncode, done.stdout) == (0, f"etcd {VERSION} (release build)\n")
    assert sum("downloading the official release" in done.stderr for done in runs) == 1
    assert again.stderr == ""


def test_incomplete_folders_are_replaced(machine: Machine) -> None:
    machine.releases.publish(VERSION)
    for folder in (machine.folder, machine.store / ".new" / VERSION):
        (fake_etcd(folder, VERSION) / "etcdutl").unlink()
    assert machine.get().returncode == 0
    assert sorted(each.name for each in machine.folder.iterdir()) == ["etcd", "etcdctl", "etcdutl"]


def test_a_damaged_release_ends_the_run(machine: Machine) -> None:
    machine.releases.publish(VERSION)
    machine.releases.archive(VERSION).write_bytes(b"damaged")
    done = machine.get()
    assert done.returncode == 1
    assert "does not have the checksum" in done.stderr
    assert not machine.folder.exists()


def test_without_a_release_the_build_is_taken(machine: Machine) -> None:
    as_if_built(machine.builds)
    done = machine.get()
    assert done.returncode == 0, done.stderr
    assert sorted(each.name for each in machine.folder.iterdir()) == ["etcd", "etcdctl", "etcdutl"]


def test_without_a_release_and_a_proxy_it_fails(machine: Machine) -> None:
    done = machine.get()
    assert done.returncode == 1
    assert "Go cannot be downloaded" in done.stderr
    assert all(way in done.stderr for way in WAYS_OUT)
    assert not machine.folder.exists()


@pytest.mark.tier("night")
def test_a_slow_build_says_that_it_goes_on(machine: Machine) -> None:
    """The build ends only after its progress has been read."""
    seen = machine.bin / "seen"
    machine.command("python", f'[ "$1" = -c ] || until [ -e {seen} ]; do sleep 0.1; done')
    watch = f'"$0" {LINE} 2>&1 | while read -r line; do echo "$line"; [[ $line != still* ]] || touch {seen}; done'
    said = machine.run("env", f"PYTHON={machine.bin}/python", "bash", "-c", watch, GET).stdout
    assert "getting a build instead\nstill at it after" in said


def test_another_version_in_the_folder_is_an_error(machine: Machine) -> None:
    fake_etcd(machine.folder, "3.4.23")
    done = machine.get()
    assert done.returncode == 1
    assert f"is not etcd {VERSION}" in done.stderr


def test_an_unknown_line_is_an_error(machine: Machine) -> None:
    done = machine.get("3.4")
    assert done.returncode == 1
    assert " ".join(LINES) in done.stderr


def etcd_of_make_demo(machine: Machine, *variables: str) -> Path:
    """Return the etcd that `make demo` would run. No etcd of this computer is on PATH."""
    for line in LINES:
        machine.releases.publish(pinned(line))
    machine.command("etcd-asg-agent", 'echo "$@"')
    machine.command("python", f'PATH={machine.bin}:{machine.bin}/later exec {sys.executable} "$@"')
    make = ("make", "-C", ROOT, "-o", "setup", "demo", f"BIN={machine.bin}")
    done = machine.run("env", "-u", "ETCD_LINE", *make, f"PYTHON={machine.bin}/python", *variables)
    assert done.returncode == 0, done.stderr
    return Path(done.stdout.partition("lab demo --etcd ")[2].splitlines()[0])


@pytest.mark.parametrize(
    ("target", "system", "said"),
    [
        *((target, "Linux", "No etcd can be had") for target in ("demo", "lab", "test")),
        ("demo", "Darwin", "need Linux"),
    ],
)
def test_nothing_is_installed_where_no_lab_can_run(machine: Machine, target: str, system: str, said: str) -> None:
    machine.command("uname", f'[ "$1" = -s ] && echo {system} || echo x86_64')
    machine.command("python", f'PATH={machine.bin} exec {sys.executable} -S "$@"')  # it has no library yet
    venv = machine.bin / "venv"
    make = ("make", "-C", ROOT, target, f"VENV={venv}", f"PYTHON={machine.bin}/python")
    done = machine.run("env", "-u", "ETCD_LINE", "PIP_NO_INDEX=1", *make)
    assert done.returncode == 2
    assert said in done.stderr
    assert not venv.exists()


def test_make_demo_gets_one_version_and_runs_that_one(machine: Machine) -> None:
    fake_etcd(machine.bin, pinned(LINES[0]))
    assert etcd_of_make_demo(machine, f"ETCD_LINE={LINE}") == machine.folder / "etcd"
    assert list(machine.store.glob("*/etcd")) == [machine.folder / "etcd"]


def test_make_demo_prefers_the_first_supported_etcd_on_path(machine: Machine) -> None:
    fake_etcd(machine.bin, "3.4.23")
    assert fake_etcd(machine.bin / "later", VERSION) / "etcd" == etcd_of_make_demo(machine)
    assert not machine.store.exists()


@pytest.mark.parametrize(
    ("version", "lacks"), [("3.4.23", ()), ("3.6.2", ()), ("4.0.0", ()), ("unknown", ()), (VERSION, ("etcdutl",))]
)
def test_make_demo_passes_over_an_etcd_on_path_that_is_unfit(machine: Machine, version: str, lacks: tuple) -> None:
    fake_etcd(machine.store / pinned(PRODUCTION_LINE), pinned(PRODUCTION_LINE))
    fake_etcd(machine.bin, version)
    for tool in lacks:
        (machine.bin / tool).unlink()
    assert etcd_of_make_demo(machine) == machine.store / pinned(PRODUCTION_LINE) / "etcd"
