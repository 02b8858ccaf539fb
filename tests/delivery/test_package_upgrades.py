"""Real dpkg and rpm install, upgrade and remove the packages with no terminal to ask on. The settings survive."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.delivery.booted import copied
from tests.delivery.other_builds import NEW_DEFAULT, NEXT_VERSION
from tests.delivery.paths import BUILDS, DEBIAN_12, the_deb
from tests.kit.releases import LAST_RELEASE

RELEASED = LAST_RELEASE.name
SETTINGS = "etc/etcd-asg-agent/config.toml"
EDITED = '\ufeff[cluster]\r\nname = "prod"\r\n[storage]\r\nbucket = "acme"\r\n'.encode()

pytestmark = [
    pytest.mark.delivery,
    pytest.mark.root,
    pytest.mark.timeout(900),
    pytest.mark.skipif(os.geteuid() != 0, reason="needs root"),
    pytest.mark.skipif(not (BUILDS / "next").exists(), reason="no packages: run `make delivery`"),
]


@pytest.fixture
def root(tmp_path: Path) -> Iterator[Path]:
    yield copied(DEBIAN_12.tree, tmp_path / "root")
    shutil.rmtree(tmp_path / "root")


def run(*command: str | Path) -> str:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def dpkg_install(root: Path, build: str, *options: str) -> None:
    shutil.copy(the_deb(build), root / "root/package.deb")
    run("chroot", root, "dpkg", *options, "--install", "/root/package.deb")


def agent(root: Path, *words: str) -> str:
    return run("chroot", root, "etcd-asg-agent", *words)


@pytest.mark.parametrize("builds", [f"{RELEASED} one next", f"{RELEASED} next {RELEASED}", "one next"])
def test_a_deb_keeps_edited_settings_without_asking(builds: str, root: Path) -> None:
    first, *later = builds.split()
    dpkg_install(root, first)
    assert "\n#bucket = " in (root / SETTINGS).read_text()
    (root / SETTINGS).write_bytes(EDITED)
    for build in later:
        dpkg_install(root, build)
        assert [each.read_bytes() for each in (root / SETTINGS).parent.iterdir()] == [EDITED]
        if build == "next":
            assert NEW_DEFAULT in (root / "opt/etcd-asg-agent/share/config.toml").read_text()
            assert "The settings are good" in agent(root, "config", "check")
    run("chroot", root, "dpkg", "--remove", "etcd-asg-agent")
    assert (root / SETTINGS).read_bytes() == EDITED
    run("chroot", root, "dpkg", "--purge", "etcd-asg-agent")
    assert not list(root.glob("*/etcd-asg-agent"))


def test_a_deb_on_a_minimal_system_with_settings_from_cloud_init(root: Path) -> None:
    """The settings are there before the package, and dpkg is told to install no documentation."""
    (root / SETTINGS).parent.mkdir()
    (root / SETTINGS).write_bytes(EDITED)
    dpkg_install(root, "one", "--path-exclude=/usr/share/doc/*")
    assert (root / SETTINGS).read_bytes() == EDITED
    assert agent(root, "runbook", "disk-full").startswith("A disk is full\n")
    assert "_shtab_etcd_asg_agent" in agent(root, "completion", "bash")
    assert run("chroot", root, "install-etcd", "--help").startswith("Usage: install-etcd")


@pytest.mark.skipif(shutil.which("rpm") is None, reason="needs rpm")
def test_an_rpm_keeps_edited_settings_without_asking(root: Path) -> None:
    """On Debian, which has no rpm database to satisfy the dependencies."""
    rpm = ("rpm", "--root", str(root), "--nodeps")
    run(*rpm, "--install", *(BUILDS / RELEASED).glob("*.rpm"))
    (root / SETTINGS).write_bytes(EDITED)
    run(*rpm, "--upgrade", *(BUILDS / "next").glob("*.rpm"))
    assert (root / SETTINGS).read_bytes() == EDITED
    assert NEW_DEFAULT in (root / f"{SETTINGS}.rpmnew").read_text()
    assert NEXT_VERSION in agent(root, "--version")
    assert "The settings are good" in agent(root, "config", "check")
    assert agent(root, "runbook", "disk-full").startswith("A disk is full\n")
    assert (root / "usr/share/doc/etcd-asg-agent/operate.md").is_file()
    run(*rpm, "--erase", "etcd-asg-agent")
    assert (root / f"{SETTINGS}.rpmsave").read_bytes() == EDITED
    assert list(root.glob("opt/*")) == []


@pytest.mark.skipif(shutil.which("rpm") is None, reason="needs rpm")
def test_an_rpm_goes_back(root: Path) -> None:
    rpm = ("rpm", "--root", str(root), "--nodeps")
    run(*rpm, "--install", *(BUILDS / "next").glob("*.rpm"))
    run(*rpm, "--upgrade", "--oldpackage", *(BUILDS / RELEASED).glob("*.rpm"))
    assert RELEASED in agent(root, "--version")


def test_a_failed_upgrade_leaves_the_installed_deb_as_it_was(root: Path) -> None:
    dpkg_install(root, "one")
    before = sorted(root.glob("opt/**"))
    whole = the_deb("next").read_bytes()
    (root / "root/cut.deb").write_bytes(whole[: len(whole) // 2])
    assert subprocess.run(["chroot", root, "dpkg", "--install", "/root/cut.deb"], check=False).returncode != 0
    assert sorted(root.glob("opt/**")) == before
