"""The note of the etcd version that last ran."""

from pathlib import Path

import pytest

from agent.host import version_note


def test_it_is_written_only_when_the_version_changes(tmp_path: Path) -> None:
    assert version_note.read(tmp_path) is None
    version_note.keep(tmp_path, "3.6.18")
    first = (tmp_path / "etcd-version").stat().st_ino
    version_note.keep(tmp_path, "3.6.18")
    assert (tmp_path / "etcd-version").stat().st_ino == first
    version_note.keep(tmp_path, "3.7.5")
    assert version_note.read(tmp_path) == "3.7.5"


@pytest.mark.parametrize("content", [b"", b"\xff\x00", b"3.6"])
def test_a_garbled_note_is_none(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "etcd-version").write_bytes(content)
    assert version_note.read(tmp_path) is None


def test_a_failed_write_is_ignored(tmp_path: Path) -> None:
    version_note.keep(tmp_path / "missing", "3.6.18")
    assert version_note.read(tmp_path / "missing") is None
