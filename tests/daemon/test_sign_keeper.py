"""The sign of life reaches the disk seldom, but at once with a new term."""

from dataclasses import replace
from datetime import timedelta
from pathlib import Path

import pytest

from agent.daemon.sign_keeper import SignKeeper
from agent.host import history_file
from agent.model.host.sign_of_life import SignOfLife
from tests.kit.examples.cluster import CLUSTER, MEMBERS, NOW, A

FIRST = SignOfLife(NOW, "boot", CLUSTER, MEMBERS[A], True, 5, 3)


@pytest.mark.parametrize(
    ("seconds", "term", "is_written"), [(9, 5, False), (10, 5, True), (-60, 5, True), (1, 6, True)]
)
def test_when_a_later_sign_is_written(tmp_path: Path, seconds: int, term: int, is_written: bool) -> None:
    later = replace(FIRST, at=NOW + timedelta(seconds=seconds), term=term)
    keeper = SignKeeper(tmp_path, iter([None, FIRST, later]).__next__)
    for _ in range(3):
        keeper.once()
    assert history_file.read_sign(tmp_path) == (later if is_written else FIRST)


def test_a_failed_write_is_repeated(tmp_path: Path) -> None:
    root = tmp_path / "not yet mounted"
    keeper = SignKeeper(root, lambda: FIRST)
    keeper.once()
    assert history_file.read_sign(root) is None
    root.mkdir()
    keeper.once()
    assert history_file.read_sign(root) == FIRST


@pytest.mark.parametrize("content", [b"", b"{}", b"\xff"])
def test_a_damaged_sign_counts_as_none(tmp_path: Path, content: bytes) -> None:
    (tmp_path / history_file.SIGN_NAME).write_bytes(content)
    assert history_file.read_sign(tmp_path) is None
