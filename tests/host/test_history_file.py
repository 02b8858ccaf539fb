"""The file of changes beside etcd's data."""

import os
from collections.abc import Callable
from dataclasses import replace
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from agent.host import history_file
from agent.host.disk import DataRoot
from agent.model.change import Absence, Change
from agent.model.known import Unknown, UnknownReason
from agent.model.limits import DOCUMENT
from agent.system.clock import SystemClock

AT = datetime(2026, 3, 1, 12, 0, 0, 123456, tzinfo=UTC)
ONE = (Change(AT, "i-0123456789abcdef0", "joined as a learner"),)


def test_the_newest_changes_are_kept_oldest_first(tmp_path: Path) -> None:
    assert history_file.read(tmp_path) == ()
    changes = [Change(AT + timedelta(seconds=n), "leader", f"change {n}") for n in range(250)]
    history_file.write(tmp_path, changes)
    assert history_file.read(tmp_path) == tuple(changes[50:])
    assert [each.name for each in tmp_path.iterdir()] == ["history.json"]


@pytest.mark.parametrize("fields", [2, 5], ids=["without an event", "with one"])
def test_the_largest_file_that_is_written_can_be_read(tmp_path: Path, fields: int) -> None:
    forged = Absence(AT, AT, -1, 10**99, 10**99)
    history_file.write(tmp_path, [replace(Change(AT, *["🔥" * 5000] * fields), served_at=AT, absence=forged)] * 200)
    found = history_file.read(tmp_path)
    assert not isinstance(found, Unknown)
    assert (len(found), found[0].text[-1]) == (200, "…")


def test_a_missing_data_root_is_not_created(tmp_path: Path) -> None:
    with pytest.raises(OSError, match="No such file"):
        history_file.write(tmp_path / "missing", ONE)
    assert history_file.read(tmp_path / "missing") == ()
    assert not list(tmp_path.iterdir())


def test_fields_of_a_newer_agent_and_a_byte_order_mark_are_accepted(tmp_path: Path) -> None:
    text = '{"v": 2, "changes": [{"at": "2026-03-01T13:00:00+01:00", "subject": "hold", "text": "on", "by": 1}]}\r\n'
    (tmp_path / "history.json").write_text(text, encoding="utf-8-sig")
    assert history_file.read(tmp_path) == (Change(AT.replace(microsecond=0), "hold", "on"),)


DAMAGE: dict[str, Callable[[Path], object]] = {
    "empty": lambda path: path.write_bytes(b""),
    "cut off": lambda path: path.write_bytes(b'{"changes": [{"at": "20'),
    "not text": lambda path: path.write_bytes(b"\xff\xfa\x00"),
    "a string": lambda path: path.write_bytes(b'"changes"'),
    "a list": lambda path: path.write_bytes(b"[]"),
    "no zone": lambda path: path.write_bytes(b'{"changes": [{"at": "2026-03-01T12:00", "subject": "", "text": ""}]}'),
    "deep": lambda path: path.write_bytes(b"[" * 100_000),
    "huge": lambda path: path.write_bytes(b'{"changes": []}' + b" " * DOCUMENT.most),
    "a pipe": os.mkfifo,
    "an endless device": lambda path: path.symlink_to("/dev/zero"),
    "a dangling link": lambda path: path.symlink_to("nowhere"),
}


@pytest.mark.parametrize("damage", DAMAGE)
def test_a_damaged_file_is_unknown_until_the_next_write(tmp_path: Path, damage: str) -> None:
    DAMAGE[damage](tmp_path / "history.json")
    found = history_file.read(tmp_path)
    assert isinstance(found, Unknown)
    assert found.why is UnknownReason.MALFORMED
    assert str(tmp_path / "history.json") in found.detail
    history_file.write(tmp_path, ONE)
    assert history_file.read(tmp_path) == ONE


def test_an_unreadable_file_is_unknown(tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    assert isinstance(history_file.read(tmp_path / "file"), Unknown)


@pytest.mark.parametrize("leftover", [os.mkfifo, lambda path: path.symlink_to("identity.json")], ids=["pipe", "link"])
def test_an_odd_temporary_file_fails_one_write_and_harms_nothing(
    tmp_path: Path, leftover: Callable[[Path], None]
) -> None:
    (tmp_path / "identity.json").write_text("mine")
    leftover(tmp_path / ".history.json.new")
    with pytest.raises(OSError, match="writing"):
        history_file.write(tmp_path, ONE)
    history_file.write(tmp_path, ONE)
    assert (history_file.read(tmp_path), (tmp_path / "identity.json").read_text()) == (ONE, "mine")


def test_the_state_of_the_disk_does_not_depend_on_it_and_a_quarantine_leaves_it(tmp_path: Path) -> None:
    root = DataRoot(tmp_path, SystemClock(), boot_id="b")
    before = root.read()
    history_file.write(tmp_path, ONE)
    (tmp_path / ".history.json.new").write_text("left by a crash")
    assert root.read() == before
    root.quarantine("a test")
    assert history_file.read(tmp_path) == ONE


def test_etcds_user_can_read_what_an_agent_wrote_as_root(tmp_path: Path) -> None:
    previous = os.umask(0o077)
    try:
        history_file.write(tmp_path, ONE)
    finally:
        os.umask(previous)
    assert (tmp_path / "history.json").stat().st_mode & 0o777 == 0o644
