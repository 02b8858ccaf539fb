"""A command of root follows no link in a data root that belongs to another user. Each runs in a process of its own."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from agent.tls.certificate_sets import CertificateSets

PROBE = ("unshare", "--mount", "mount", "-t", "tmpfs", "-o", "nosymfollow", "tmpfs", "/tmp")
CAN_MOUNT = shutil.which(PROBE[0]) and subprocess.run(PROBE, capture_output=True, check=False).returncode == 0

pytestmark = [
    pytest.mark.root,
    pytest.mark.skipif(not CAN_MOUNT, reason="needs root that may mount"),
]

USER = 54321
REFUSED = "root's commands follow no link"


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """A data root of another user, beside root's own folder `secret`."""
    root = tmp_path / "etcd"
    for folder in (root, tmp_path / "secret" / "folder"):
        folder.mkdir(parents=True)
    (tmp_path / "secret" / "file").write_text("root's")
    (tmp_path / "config.toml").write_text(f'cluster.name = "prod"\nstorage.bucket = "b-1"\netcd.data_root = "{root}"\n')
    os.chown(root, USER, USER)
    return root


def run(*command: str | Path, cwd: Path | None = None) -> tuple[int, str]:
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout + done.stderr


def quarantine(root: Path, *words: str, within: tuple[str, ...] = ()) -> tuple[int, str]:
    return run(
        *within, sys.executable, "-m", "agent.cli", "quarantine", *words, "--config", root.parent / "config.toml"
    )


def in_a_command(root: Path, script: str) -> tuple[int, str]:
    """Run a shell in the data root, as the child of a protected process."""
    code = "import os, sys, pathlib; from agent.cli.shared.as_root import distrust_links as protect;"
    code += "protect(pathlib.Path.cwd()); os.execlp('sh', 'sh', '-c', sys.argv[1])"
    return run("env", "LC_ALL=C", sys.executable, "-c", code, script, cwd=root)


def test_a_link_in_the_place_of_the_quarantine_deletes_nothing(root: Path) -> None:
    (root / "quarantine").symlink_to(root.parent / "secret")
    code, said = quarantine(root, "delete", "folder", "--yes")
    assert (code, REFUSED in said, (root.parent / "secret" / "folder").exists()) == (1, True, True), said


@pytest.mark.tier("night")
def test_live_data_behind_a_link_is_still_not_deleted(root: Path) -> None:
    for name in ("live", "old"):
        (root / "quarantine" / name / "member").mkdir(parents=True)
    (root / "data").symlink_to("quarantine/live")
    assert "holds etcd's current data" in quarantine(root, "delete", "live", "--yes")[1]
    assert quarantine(root, "delete", "old", "--yes")[0] == 0
    assert os.listdir(root / "quarantine") == ["live"]  # noqa: PTH208 - only the names are needed


def test_no_link_is_followed_even_if_it_is_made_later_and_other_processes_notice_nothing(root: Path) -> None:
    code, said = in_a_command(root, f"ln -s ../secret/file log; cat log; echo lost >{root}/log; cat ../secret/file")
    assert (code, said.count("Too many levels"), said.count("root's")) == (0, 2, 1), said
    assert (root / "log").read_text() == "root's"
    assert str(root) not in Path("/proc/self/mountinfo").read_text()


@pytest.mark.parametrize("off_the_volume", [True, False])
def test_the_certificates_are_read_but_no_link_among_them(root: Path, off_the_volume: bool) -> None:
    state = root.with_name("state")
    state.mkdir()
    sets = CertificateSets(root, state if off_the_volume else None)
    sets.put_in_place("20270101T000000Z-a", {"agent.crt": "issued "})
    os.chown(sets.current, USER, USER)
    (sets.current / "agent.key").symlink_to(root.parent / "secret" / "file")
    (root / "tls" / "mine.crt").write_text("the operator's ")
    _, said = in_a_command(root, "cat tls/current/agent.crt tls/mine.crt tls/current/agent.key")
    assert said.startswith("issued the operator's cat: tls/current/agent.key: Too many levels"), said


def test_the_link_to_the_certificates_does_not_lead_into_roots_folders(root: Path) -> None:
    (root / "tls").mkdir()
    (root / "tls" / "current").symlink_to(root.parent / "secret")
    assert "Too many levels" in in_a_command(root, "cat tls/current/file")[1]


@pytest.mark.tier("night")
def test_without_the_capability_a_command_warns_and_works(root: Path) -> None:
    code, said = quarantine(root, "list", within=("setpriv", "--bounding-set=-sys_admin"))
    assert (code, "warning: root cannot be kept from following links" in said, "is empty" in said) == (0, True, True)
