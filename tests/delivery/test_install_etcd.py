"""packer/install-etcd against fake builds and releases in a folder: what it installs and what it refuses."""

import subprocess
from pathlib import Path

import pytest

from agent.model.etcd.known_bugs import bugs_of
from agent.model.etcd.versions import LINES, dotted, fatal_bug, next_minor, number_of
from tests.delivery.releases import ARCH, Releases, fake_build, fake_etcd
from tests.kit.etcd import versions
from tests.kit.etcd.versions import INSTALLER, PRODUCTION_LINE, pinned

pytestmark = pytest.mark.skipif(ARCH == "unknown", reason="etcd is released for x86_64 and aarch64")

FORMER = "3.6.17"


class Machine:
    """Has an etcd installed, a folder with the build of each line, and a site of releases."""

    def __init__(self, root: Path) -> None:
        self.into = fake_etcd(root / "bin", FORMER)
        self.releases = Releases(root / "releases")
        self.builds = root / "packages"
        for line in versions.LINES:
            fake_build(self.builds, pinned(line))

    def install(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        environment = {"PATH": f"{self.into}:/usr/bin:/bin", "ETCD_RELEASE_URL": self.releases.url}
        command = [INSTALLER, "--into", self.into, *arguments]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False, timeout=120)

    def refuses(self, *arguments: str | Path) -> str:
        done = self.install(*arguments)
        assert done.returncode == 1
        assert self.installed() == {FORMER}
        assert len(done.stderr.splitlines()) == 1
        return done.stderr

    def installed(self) -> set[str]:
        """Return the versions of the three programs."""
        assert sorted(each.name for each in self.into.iterdir()) == ["etcd", "etcdctl", "etcdutl"]
        return {each.read_text().split()[-1].strip("'") for each in self.into.iterdir()}


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_without_a_version_it_stops_and_says_how_to_name_the_line(machine: Machine) -> None:
    machine.releases.publish(pinned(PRODUCTION_LINE))
    for source in ((), ("--from", machine.builds), ("--sha256", "published")):
        assert f"--version {PRODUCTION_LINE} for a new cluster" in machine.refuses(*source)


@pytest.mark.parametrize("line", versions.LINES)
def test_a_line_gets_its_build_without_a_warning(line: str, machine: Machine) -> None:
    for named in (line, f"v{pinned(line)}"):
        done = machine.install("--version", named, "--from", machine.builds)
        assert done.stderr == f"install-etcd: etcd {pinned(line)} is in {machine.into}\n"
        assert machine.installed() == {pinned(line)}


def test_the_sbom_and_the_licences_are_always_those_of_the_installed_etcd(machine: Machine) -> None:
    def documents_after(*arguments: str | Path) -> dict[str, str]:
        assert machine.install(*arguments).returncode == 0
        return {file.name: file.read_text() for file in machine.into.parent.glob("share/doc/etcd/*")}

    version = pinned(PRODUCTION_LINE)
    of_the_build = {name: f"{name} of {version}" for name in ("sbom.cdx.json", "licenses.txt")}
    assert documents_after("--version", version, "--from", machine.builds) == of_the_build
    assert documents_after("--version", version, "--sha256", machine.releases.publish(version)) == {}

    assert documents_after("--version", version, "--from", machine.builds) == of_the_build
    fake_build(machine.builds, version, documents=())
    assert documents_after("--version", version, "--from", machine.builds) == {}


def test_etcd_is_installed_even_if_its_licences_cannot_be(machine: Machine) -> None:
    (machine.into.parent / "share").touch()
    done = machine.install("--version", PRODUCTION_LINE, "--from", machine.builds)
    assert done.returncode == 0
    assert "lacks the SBOM and the licences" in done.stderr
    assert machine.installed() == {pinned(PRODUCTION_LINE)}


def test_a_release_is_downloaded_only_with_a_checksum(machine: Machine) -> None:
    version = pinned(PRODUCTION_LINE)
    checksum = machine.releases.publish(version)
    assert "name one source" in machine.refuses("--version", version)
    assert "name one source" in machine.refuses("--version", version, "--from", machine.builds, "--sha256", checksum)
    assert f"make packages ETCD_LINE={PRODUCTION_LINE}" in machine.refuses("--version", version, "--from", "/nowhere")

    assert machine.install("--version", version, "--sha256", checksum).returncode == 0
    assert machine.installed() == {version}


def test_a_named_release_is_not_exchanged_for_the_build_of_its_line(machine: Machine) -> None:
    assert "pass --sha256" in machine.refuses("--version", "3.6.14", "--from", machine.builds)


def test_a_release_that_cannot_be_had_is_not_exchanged_for_the_installed_one(machine: Machine) -> None:
    assert "cannot be downloaded" in machine.refuses("--version", FORMER, "--sha256", "0" * 64)


def test_a_mirrors_login_is_not_printed(machine: Machine) -> None:
    machine.releases.url = f"http://me:secret@127.0.0.1:{'9' * 6}"  # no such port exists
    said = machine.refuses("--version", FORMER, "--sha256", "0" * 64)
    assert "cannot be downloaded from http://127.0.0.1" in said
    assert "secret" not in said


@pytest.mark.parametrize("is_published", [False, True])
def test_a_modified_release_is_refused(is_published: bool, machine: Machine) -> None:
    checksum = machine.releases.publish("3.6.99")
    with machine.releases.archive("3.6.99").open("ab") as archive:
        archive.write(b"\0")
    said = machine.refuses("--version", "3.6.99", "--sha256", "published" if is_published else checksum)
    assert "NOT installed" in said


def test_a_release_with_another_version_inside_is_refused(machine: Machine) -> None:
    checksum = machine.releases.publish("3.6.99", really="3.6.98")
    assert "has etcd 3.6.98, and not 3.6.99" in machine.refuses("--version", "3.6.99", "--sha256", checksum)


def test_a_build_that_is_cut_off_is_refused(machine: Machine) -> None:
    archive = fake_build(machine.builds, pinned(PRODUCTION_LINE))
    archive.write_bytes(archive.read_bytes()[:-4])
    assert "is damaged" in machine.install("--version", PRODUCTION_LINE, "--from", machine.builds).stderr
    assert machine.installed() == {FORMER}


@pytest.mark.parametrize(
    "number",
    sorted(
        {(3, 4, 45), (*next_minor(LINES[-1].minor), 0)}
        | {(*line.minor, patch) for line in LINES for patch in (0, 2, 3, 4, line.minimum[2], 100)}
    ),
    ids=str,
)
def test_it_judges_versions_as_the_agent_does(number: tuple[int, int, int], machine: Machine) -> None:
    version = dotted(number)
    done = machine.install("--version", version, "--sha256", machine.releases.publish(version))
    usable = fatal_bug(version) is None
    assert done.returncode == (0 if usable else 1), done.stderr
    assert machine.installed() == {version if usable else FORMER}

    is_too_old = number[:2] < LINES[0].minor
    assert ("has known bugs" in done.stderr) == (usable and (is_too_old or bool(bugs_of(number))))
    assert ("Upgrade the agent first" in done.stderr) == (number[:2] > LINES[-1].minor)


@pytest.mark.parametrize("line", versions.LINES)
def test_no_build_has_a_bug_that_a_patch_fixes(line: str) -> None:
    assert bugs_of(number_of(pinned(line))) == []


@pytest.mark.parametrize(
    "arguments",
    [
        ("--version",),
        ("--version", "newest", "--sha256", "published"),
        ("--version", "3.4", "--sha256", "published"),
        ("--version", "3.6", "--sha256", "0" * 64),
        ("--version", "3.6.18", "--sha256", "abc"),
        ("--into", ""),
        ("now",),
    ],
    ids=" ".join,
)
def test_mistaken_arguments(arguments: tuple[str, ...], machine: Machine) -> None:
    assert "downloaded" not in machine.refuses(*arguments)


def test_help(machine: Machine) -> None:
    done = machine.install("--help")
    assert done.returncode == 0
    assert "--into DIR" in done.stdout
