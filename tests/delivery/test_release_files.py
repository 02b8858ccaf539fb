"""`make release`: the tags that it refuses, and the files that it builds."""

import json
import shutil
import subprocess
import tarfile
import zipfile
from pathlib import Path

import pytest

from agent import __version__
from tests.delivery.paths import BUILDS, the_deb
from tests.delivery.releases import ARCH
from tests.kit.checkout import ROOT
from tests.kit.etcd.versions import PRODUCTION_LINE, pinned

SCRIPT = "packer/package/release"
BUILT = BUILDS / "release"
WHEEL = f"etcd_asg_agent-{__version__}-py3-none-any.whl"
SDIST = f"etcd_asg_agent-{__version__}.tar.gz"
PACKAGE = f"etcd-asg-agent_{__version__}-1_{ARCH}.deb"
SBOM = f"{PACKAGE}.cdx.json"
ETCD = f"etcd_{pinned(PRODUCTION_LINE)}_{ARCH}.tar.gz"


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    """A repository that is ready for the tag v1.2.3, with an earlier release's file. It cannot build packages."""
    files = {
        ".gitignore": "dist/\n",
        "CHANGELOG.md": "# Changelog\n\n## [1.2.3] - 2030-01-02\n",
        "agent/__init__.py": '__version__ = "1.2.3"\n',
        "dist/release/earlier.whl": "",
    }
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    shutil.copytree(ROOT / "packer/package", tmp_path / "packer/package")
    git = ("git", "-c", "user.name=test", "-c", "user.email=test@localhost", "-c", "commit.gpgsign=false")
    for words in (("init", "-q"), ("add", "."), ("commit", "-qm", "Release")):
        subprocess.run([*git, *words], cwd=tmp_path, check=True)
    return tmp_path


def error_of(checkout: Path, *arguments: str) -> str:
    done = subprocess.run([checkout / SCRIPT, *arguments], capture_output=True, text=True, check=False)
    assert done.returncode == 1
    (line,) = done.stderr.splitlines()
    return line


@pytest.mark.parametrize(
    ("arguments", "files", "said"),
    [
        ("--tag", {}, "needs a value"),
        ("--into elsewhere", {}, "unknown argument"),
        ("--tag 1.2.3", {}, "not of the form"),
        ("--tag v1.2.4", {}, "has the version 1.2.3"),
        ("--tag v1.2.3", {"agent/__init__.py": '__version__ = "1.2.3.dev0"\n'}, "has the version 1.2.3.dev0"),
        ("--tag v1.2.3", {"CHANGELOG.md": "## [1.2.3]\n"}, "YYYY-MM-DD"),
        ("--tag v1.2.3", {"CHANGELOG.md": "## [Unreleased]\n## [1.2.3] - 2030-01-02\n"}, "does not begin with"),
        ("--tag v1.2.3", {"agent/stray.py": ""}, "uncommitted"),
    ],
)
def test_a_mistake_is_one_line_and_changes_nothing(checkout: Path, arguments: str, files: dict, said: str) -> None:
    for name, text in files.items():
        (checkout / name).write_text(text)
    assert said in error_of(checkout, *arguments.split())
    assert (checkout / "dist/release/earlier.whl").exists()


def test_a_fitting_tag_reaches_the_build_whose_failure_leaves_no_earlier_files(checkout: Path) -> None:
    arguments = ("--tag", "v1.2.3", "--etcd", PRODUCTION_LINE, "--target", "debian1")
    assert error_of(checkout, *arguments).startswith("build: no target")
    assert not (checkout / "dist/release").exists()


@pytest.mark.delivery
def test_the_checksums_cover_exactly_the_files_of_a_release() -> None:
    names = sorted((PACKAGE, SBOM, WHEEL, SDIST, ETCD, f"{ETCD}.cdx.json"))
    assert {each.name for each in BUILT.iterdir()} == {"SHA256SUMS", *names}
    assert (BUILT / "SHA256SUMS").read_bytes() == subprocess.check_output(["sha256sum", *names], cwd=BUILT)


@pytest.mark.delivery
def test_the_package_is_the_tested_one_and_has_that_sbom(tmp_path: Path) -> None:
    tested = the_deb()
    subprocess.run(["cmp", tested, BUILT / PACKAGE], check=True)
    subprocess.run(["dpkg-deb", "--extract", tested, tmp_path], check=True)
    inside = tmp_path / "opt/etcd-asg-agent/share/sbom.cdx.json"
    assert json.loads((BUILT / SBOM).read_text()) == json.loads(inside.read_text())


def tracked(*paths: str) -> set[str]:
    return set(subprocess.check_output(["git", "ls-files", *paths], cwd=ROOT, text=True).splitlines())


@pytest.mark.delivery
def test_the_wheel_has_all_code_and_pages() -> None:
    with zipfile.ZipFile(BUILT / WHEEL) as wheel:
        assert tracked("agent", "lab") | {f"agent/{page}" for page in tracked("docs")} <= set(wheel.namelist())


@pytest.mark.delivery
def test_the_sdist_has_what_builds_the_packages() -> None:
    with tarfile.open(BUILT / SDIST) as sdist:
        names = {name.partition("/")[2] for name in sdist.getnames()}
    pages = (":(glob)*.md", ":(glob)tests/*.md", ":(glob)tools/*.md", "contributing")
    assert tracked("Makefile", "requirements.lock", "packer", "systemd", *pages) <= names
