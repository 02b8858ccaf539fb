"""Large temporary files go to a disk, and to the folder whose room was checked. /tmp is often in memory."""

import ast
from pathlib import Path

import pytest

from agent.bucket.snapshot_inspection import inspect_file
from agent.cli.shared.scratch import scratch_directory
from agent.model.bucket.snapshot import BackupInspection
from agent.model.known import Unknown
from tests.kit.checkout import ROOT

MAKERS = {"TemporaryDirectory", "TemporaryFile", "NamedTemporaryFile", "SpooledTemporaryFile", "mkdtemp", "mkstemp"}
SMALL = {"agent/system/transient_files.py"}
"""The modules whose temporary files may go wherever Python puts them."""


@pytest.fixture(params=["TMPDIR", "default"])
def expected(request: pytest.FixtureRequest, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder for large temporary files."""
    if request.param == "TMPDIR":
        monkeypatch.setenv("TMPDIR", str(tmp_path))
        return tmp_path
    monkeypatch.delenv("TMPDIR", raising=False)
    return Path("/var/tmp")


def test_a_backup_is_inspected_there(expected: Path) -> None:
    files: list[Path] = []
    inspect_file("a backup", BackupInspection(1), files.append)
    assert [file.parent.parent for file in files] == [expected]


def test_a_machine_without_a_data_root_runs_its_temporary_etcd_there(expected: Path) -> None:
    with scratch_directory(None) as folder:
        assert folder.parent == expected


def test_a_backup_that_would_fill_the_disk_is_not_downloaded_and_its_users_are_unknown(expected: Path) -> None:
    files: list[Path] = []
    users = inspect_file("a backup", BackupInspection(1 << 60), files.append).users
    assert files == []
    assert isinstance(users, Unknown)
    assert f"are free in {expected}" in users.detail
    assert "set TMPDIR" in users.detail


def names_no_folder(node: ast.AST) -> bool:
    """Return whether this is a call of `tempfile` without `dir`, which is its third parameter or a later one."""
    if not isinstance(node, ast.Call) or ast.unparse(node.func).removeprefix("tempfile.") not in MAKERS:
        return False
    return len(node.args) < 3 and all(keyword.arg != "dir" for keyword in node.keywords)


def test_no_module_leaves_the_choice_of_the_folder_to_python() -> None:
    sources = {str(path.relative_to(ROOT)): path.read_text() for path in (ROOT / "agent").rglob("*.py")}
    trees = {name: ast.parse(source) for name, source in sources.items() if "tempfile" in source}
    assert {name for name, tree in trees.items() if any(map(names_no_folder, ast.walk(tree)))} == SMALL
