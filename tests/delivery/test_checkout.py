"""The commands that the pages type in a checkout, in a fresh clone. Like `make setup`, they need a package index."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path

import pytest

from lab.client import clean_up
from tests.delivery.releases import Releases
from tests.kit.checkout import ROOT
from tests.kit.etcd import versions
from tests.kit.manual.pages import Blocks, runs
from tests.kit.manual.small_benchmarks import SMALL_BENCHMARKS

pytestmark = [pytest.mark.etcd, pytest.mark.tier("night"), pytest.mark.timeout(3000)]

Shell = Callable[[str], str]


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The last commit. It has nothing installed but the etcd binaries, which can take long to build."""
    folder = tmp_path_factory.mktemp("checkout") / "clone"
    subprocess.run(["git", "clone", "--quiet", ROOT, folder], check=True)
    shutil.copytree(versions.versions_dir(), folder / ".cache/etcd", symlinks=True)
    return folder


@pytest.fixture(scope="module")
def shell(clone: Path) -> Iterator[Shell]:
    """Runs a command in the clone and returns its output. One that several pages have runs once."""
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("MAKE", "PYTHON", "PYTEST"))}
    environment = inherited | SMALL_BENCHMARKS | {"LAB_STATE_DIR": str(clone.parent / "lab")}

    @cache
    def run(command: str) -> str:
        done = subprocess.run(
            ["bash", "-euo", "pipefail", "-c", command],
            cwd=clone, env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False,
        )  # fmt: skip
        assert done.returncode == 0, f"{command}\n{done.stdout}{done.stderr}"
        return done.stdout

    yield run
    clean_up(clone.parent / "lab")


@runs("README.md#etcd-asg-agent")
def test_a_newcomer_sees_the_demo(shell: Shell, blocks: Blocks) -> None:
    said = "".join(shell(command) for block in blocks for command in block.commands if not is_ci(command))
    assert "no process and no file is left" in said


def is_ci(command: str) -> bool:
    """Return whether CI itself runs this command in a fresh clone, as it does `make test`."""
    return f"\n{command}\n" in (ROOT / ".ci/run").read_text()


@runs("CONTRIBUTING.md", "contributing/debugging.md")
def test_a_contributor_checks_the_code_and_reads_a_seeds_story(shell: Shell, blocks: Blocks, clone: Path) -> None:
    for command in (command for block in blocks for command in block.commands if not is_ci(command)):
        shell(command)
    assert "The cluster's page: http://" in shell("make lab")
    assert "Rest" in (clone / ".cache" / "story.txt").read_text()
    assert shell("git diff '*.py'") == "", "`make format` changed the code"


@runs("install.md#1-build-the-package", "image.md#build-it")
def test_the_packages_are_built_where_the_pages_look_for_them(shell: Shell, blocks: Blocks, clone: Path) -> None:
    for block in blocks:
        shell(block.script)
        assert list(clone.glob("dist/packages/etcd-asg-agent_*-1_amd64.deb")), block.section
    assert list(clone.glob("dist/packages/etcd-asg-agent_*-1_arm64.deb"))


@runs("README.md#install", "own-machine.md#install-the-command")
def test_the_command_is_installed_from_a_checkout_a_wheel_and_a_git_url(
    shell: Shell, blocks: Blocks, clone: Path, tmp_path: Path
) -> None:
    tools, command = tmp_path / "tools", tmp_path / "bin/etcd-asg-agent"
    shell(f"{sys.executable} -m venv {tools} && {tools}/bin/pip install pipx")
    shell(f"{tools}/bin/pip wheel --no-deps --wheel-dir dist .")
    places = f"PIPX_HOME={tmp_path}/home PIPX_BIN_DIR={command.parent} PIPX_MAN_DIR={tmp_path}/man"
    for line in (line for block in blocks for line in block.commands):
        shell(f"export PATH={tools}/bin:$PATH REPOSITORY_URL=file://{clone} {places}\n{line}")
        printed = subprocess.run([command, "runbook", "own-machine"], cwd=tmp_path, capture_output=True, check=True)
        assert b"Install the command" in printed.stdout, line
        shell(f"{places} {tools}/bin/pipx uninstall etcd-asg-agent")


@pytest.mark.parametrize("source", ["wheel", "git"])
def test_the_installed_command_fetches_etcd_and_runs_the_demo_outside_the_checkout(
    source: str, shell: Shell, clone: Path, tmp_path: Path
) -> None:
    url = f"git+file://localhost{clone}"  # older versions of pip require a host
    if source == "wheel":
        shell("make release PACKAGES='--target deb --arch amd64'")
        (url,) = (each.as_uri() for each in clone.glob("dist/release/*.whl"))
    shell(f"cd {tmp_path}\n{sys.executable} -m venv venv\nvenv/bin/pip install 'etcd-asg-agent[lab] @ {url}'")
    version = versions.pinned(versions.PRODUCTION_LINE)
    mirror = Releases(tmp_path / "mirror")
    mirror.pack(version, versions.versions_dir() / version)
    without_etcd = f"PATH=/usr/bin:/bin XDG_CACHE_HOME={tmp_path}/cache ETCD_RELEASE_URL={mirror.url}"
    demo = f"env -u LAB_STATE_DIR {without_etcd} venv/bin/etcd-asg-agent lab demo"
    assert "no process and no file is left" in shell(f"cd {tmp_path}\n{demo}")
    assert (tmp_path / "cache/etcd-asg-agent/etcd/etcdutl").exists()


@runs("tools/bench/README.md", "tests/methods.md")
def test_measurements_rewrite_their_pages(shell: Shell, blocks: Blocks) -> None:
    shell("sed -i '/^| all, until clients write/d' docs/reference/benchmarks.md")
    for block in blocks:  # a page's own size would take 16 GB of memory
        shell(re.sub(r"BENCH_KEYS=\d+", f"BENCH_KEYS={SMALL_BENCHMARKS['BENCH_KEYS']}", block.script))
    assert "| all, until clients write |" in shell("cat docs/reference/benchmarks.md")
    assert "## Forming" in shell("cat dist/bench/results.md")
    assert "| wipe-all |" in shell("cat dist/chaos/results.md")
