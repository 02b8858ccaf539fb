"""The packages: the same commit makes the same bytes, and nothing of the machine that made them is inside."""

import filecmp
import gzip
import json
import os
import re
import shutil
import subprocess
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from agent import __version__
from agent.cli.completion import all_parsers
from tests.delivery.paths import BUILDS, DEBIAN_12, the_deb
from tests.delivery.releases import ARCH
from tests.kit.checkout import ROOT
from tests.kit.releases import LAST_RELEASE

PACKAGE = ROOT / "packer" / "package"
MAN_PAGE = "usr/share/man/man1/etcd-asg-agent.1.gz"
INSTALLED_PATH = re.compile(r"(?:/opt|/usr/share|/usr/bin|/usr/lib)/[\w./-]*(?:etcd-asg-agent|install-etcd)[\w./-]*")
LOCKED = dict(re.findall(r"^([a-z0-9][a-z0-9._-]*)==(\S+)", (ROOT / "requirements.lock").read_text(), re.MULTILINE))
RELATIVE_LINK = re.compile(r"\]\((?!\w+:|#)([^)#\s]+)")

# ---- as they are written -------------------------------------------------------------------------------------------


def test_mistaken_arguments_are_one_line() -> None:
    for arguments in (["--target", "debian13"], ["--arch", "mips"], ["--target"], ["now"]):
        done = subprocess.run([PACKAGE / "build", *arguments], capture_output=True, text=True, check=False)
        assert done.returncode == 1
        assert len(done.stderr.splitlines()) == 1


def test_the_package_has_the_paths_that_the_unit_names() -> None:
    nfpm = (PACKAGE / "nfpm.yaml").read_text()
    unit = (ROOT / "systemd" / "etcd-asg-agent.service").read_text()
    binary = re.search(r"^ExecStart=(\S+)", unit, re.MULTILINE)
    assert binary is not None
    assert f"src: {binary[1]}, dst: /usr/bin/etcd-asg-agent, type: symlink" in nfpm
    assert 'sys.path.insert(0, "/opt/etcd-asg-agent/lib")' in (PACKAGE / "etcd-asg-agent").read_text()
    documented = re.findall(r"^Documentation=file:(\S+)$", unit, re.MULTILINE)
    links = yaml.safe_load(subprocess.check_output([sys.executable, PACKAGE / "layout.py", "links"], cwd=ROOT))
    assert documented
    assert set(documented) <= {each["dst"] for each in links}


def test_the_pages_link_only_to_files_that_the_packages_have() -> None:
    """Name any other file in backticks."""
    (copied,) = re.findall(r'copy "\$root/doc" (.*)', (PACKAGE / "build").read_text())
    shipped = {path for name in copied.split() for path in (ROOT / name, *(ROOT / name).rglob("*"))}
    for page in (each for each in shipped if each.suffix == ".md"):
        links = RELATIVE_LINK.findall(page.read_text())
        assert [link for link in links if (page.parent / link).resolve() not in shipped] == [], page.name


def test_the_layout_has_no_link_mode_or_litter_of_the_users_disk(tmp_path: Path) -> None:
    for name in ("SECURITY.md", "docs/c.md", "docs/a/security.md", "docs/a/b.md", "docs/a/.DS_Store"):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).touch(0o777)
    layout = [sys.executable, PACKAGE / "layout.py"]
    subprocess.run([*layout, "copy", "out", "SECURITY.md", "docs"], cwd=tmp_path, check=True)
    copies = [each for each in (tmp_path / "out").rglob("*") if not each.is_dir()]
    assert sorted(each.name for each in copies) == ["SECURITY.md", "b.md", "c.md", "security.md"]
    assert [each for each in copies if each.stat().st_mode & 0o111] == []

    links = yaml.safe_load(subprocess.check_output([*layout, "links"], cwd=tmp_path))
    assert {each["dst"].removeprefix("/usr/share/doc/etcd-asg-agent/"): each["src"] for each in links} == {
        "a": "docs/a",
        "b.md": "docs/a/b.md",
        "c.md": "docs/c.md",
        "security.md": "docs/a/security.md",
    }


# ---- as they are built ---------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def built(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The first of the two that `make delivery` made, unpacked."""
    folder = tmp_path_factory.mktemp("package")
    subprocess.run(["dpkg-deb", "--raw-extract", the_deb(), folder / "root"], check=True)
    yield folder / "root"
    shutil.rmtree(folder)


@pytest.mark.delivery
def test_the_same_commit_makes_the_same_bytes() -> None:
    one, two = the_deb("one"), the_deb("two")
    assert one.name == two.name == f"etcd-asg-agent_{__version__.replace('.dev', '~dev')}-1_{ARCH}.deb"
    assert filecmp.cmp(one, two, shallow=False)


@pytest.mark.delivery
def test_a_package_is_newer_than_the_last_release_and_not_newer_than_its_own() -> None:
    def version(package: Path) -> str:
        return subprocess.check_output(["dpkg-deb", "--field", package, "Version"], text=True).strip()

    final = f"{__version__.partition('.dev')[0]}-1"
    for comparison in (("gt", version(the_deb(LAST_RELEASE.name))), ("le", final)):
        subprocess.run(["dpkg", "--compare-versions", version(the_deb()), *comparison], check=True)


@pytest.mark.delivery
def test_nothing_of_the_building_machine_is_inside(built: Path) -> None:
    here = str(ROOT).encode()
    files = [each for each in built.rglob("*") if each.is_file() and not each.is_symlink()]
    assert len(files) > 1000
    (when,) = {int(each.stat().st_mtime) for each in files if "DEBIAN" not in each.parts}
    assert when <= _commit_time(), "a commit's time: of this one, or of an earlier one that it was built from"
    assert not [each for each in files if here in each.read_bytes()]
    assert not [each for each in files if each.suffix == ".pyc" or each.name in ("RECORD", "direct_url.json")]
    assert not [each for each in files if each.stat().st_mode & 0o022]


@pytest.mark.delivery
def test_dependencies_are_those_of_the_lock(built: Path) -> None:
    library = built / "opt/etcd-asg-agent/lib"
    found = [each.name.removesuffix(".dist-info").rpartition("-") for each in library.glob("*.dist-info")]
    assert {name.replace("_", "-"): version for name, _, version in found} == LOCKED


@pytest.mark.delivery
def test_the_sbom_names_the_agent_and_exactly_what_the_locks_have(built: Path) -> None:
    sbom = json.loads((built / "opt/etcd-asg-agent/share/sbom.cdx.json").read_text())
    agent = sbom["metadata"]["component"]
    assert (sbom["bomFormat"], agent["name"], agent["version"]) == ("CycloneDX", "etcd-asg-agent", __version__)

    carried = [each for each in sbom["components"] if each["purl"].startswith("pkg:conda/")]
    libraries = {each["purl"] for each in sbom["components"] if each not in carried}
    assert libraries == {f"pkg:pypi/{name}@{at}" for name, at in LOCKED.items()}
    subdir = {"amd64": "linux-64", "arm64": "linux-aarch64"}[ARCH]
    locked = re.findall(rf"^(\w+)  {subdir}/(.+)-(.+)-", (PACKAGE / "python.lock").read_text(), re.MULTILINE)
    assert {(each["hashes"][0]["content"], each["name"], each["version"]) for each in carried} == set(locked)
    for each in carried:
        assert each["licenses"][0]["expression"]
        assert list(built.glob(f"opt/etcd-asg-agent/python/licences/{each['name']}/*"))


@pytest.mark.delivery
def test_its_settings_name_no_bucket(built: Path) -> None:
    """Unedited settings must fail, and must not point to a bucket of another account."""
    settings = (built / "opt/etcd-asg-agent/share/config.toml").read_text()
    assert "\n#name = " in settings
    assert "\n#bucket = " in settings
    assert not re.search(r"^[a-z_]+ = ", settings, re.MULTILINE)


@pytest.mark.delivery
def test_all_that_installed_files_point_to_is_installed(built: Path) -> None:
    """Paths in the code, the units, the pages and the man page; and the pages' links."""
    doc, code = built / "usr/share/doc/etcd-asg-agent", built / "opt/etcd-asg-agent/lib/agent"
    pages = [each for each in doc.rglob("*.md") if not each.is_symlink()]
    files = [*pages, *code.rglob("*.py"), *(built / "usr/lib/systemd").rglob("*.service")]
    of_the_image = ("packer/image/root/**", "packer/image/*.py", "systemd/volumes/**")
    files += [each for pattern in of_the_image for each in ROOT.glob(pattern) if each.is_file()]
    texts = [each.read_text() for each in files]
    texts.append(gzip.decompress((built / MAN_PAGE).read_bytes()).decode().replace("\\-", "-"))
    paths = {path.rstrip(".") for text in texts for path in INSTALLED_PATH.findall(text)}
    assert {"/usr/share/doc/etcd-asg-agent/operate.md", "/usr/bin/install-etcd"} <= paths
    dangling = [path for path in paths if not os.path.lexists(f"{built}{path}")]
    for page in pages:
        links = RELATIVE_LINK.findall(page.read_text())
        dangling += [f"{page.name}: {link}" for link in links if not (page.parent / link).exists()]
    for link in (each for each in built.rglob("*") if each.is_symlink()):
        target = link.readlink()
        places = [Path(f"{root}{target}") for root in (built, DEBIAN_12.tree)] if target.is_absolute() else [link]
        dangling += [] if any(each.exists() for each in places) else [str(link)]
    assert dangling == []
    assert sorted(each.name for each in (code / "docs").iterdir()) == sorted(os.listdir(ROOT / "docs"))  # noqa: PTH208


@pytest.mark.delivery
def test_the_man_page_has_every_command(built: Path) -> None:
    page = gzip.decompress((built / MAN_PAGE).read_bytes()).decode().replace("\\-", "-")
    missing = {each.prog for each in all_parsers() if f"\n{each.prog} " not in page}
    assert missing == {each.prog for each in all_parsers() if each.prog.startswith("etcd-asg-agent lab ")}
    assert str(Path.home() / ".local") not in page


@pytest.mark.delivery
def test_a_wheel_has_the_pages_and_install_etcd(tmp_path: Path) -> None:
    (wheel,) = (BUILDS / "release").glob("*.whl")
    with zipfile.ZipFile(wheel) as archive:
        archive.extractall(tmp_path)
    assert list(tmp_path.glob("*.data/scripts/install-etcd"))
    code = "from agent.telemetry import runbook as r; print(r.files()['operate'], r.served_page('/runbook'))"
    said = subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path, text=True)
    assert said.startswith(f"{tmp_path}/agent/docs/operate.md <!doctype html>")


def _commit_time() -> int:
    command = ["git", "log", "-1", "--format=%ct"]
    return int(os.environ.get("SOURCE_DATE_EPOCH") or subprocess.check_output(command, cwd=ROOT))
