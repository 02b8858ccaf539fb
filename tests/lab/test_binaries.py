"""Which of the fetched etcd binaries a lab runs."""

from __future__ import annotations

from pathlib import Path

import pytest

from agent.lab.binaries import fetched_etcd, find_etcd
from agent.lab.spec import LabError
from tests.kit.etcd.versions import LINES, PRODUCTION_LINE, pinned


def fetch(folder: Path, *names: str, mode: int = 0o755) -> None:
    for name in names:
        (folder / name).mkdir()
        (folder / name / "etcd").touch(mode)


@pytest.mark.parametrize(
    ("names", "chosen"),
    [
        ([pinned(line) for line in LINES], pinned(PRODUCTION_LINE)),
        (["3.6.9", "3.6.18", "3.7.5"], "3.6.18"),
        (["3.5.37", "3.7.5"], "3.7.5"),
        (["3.5.37", "3.6.18.new", "build"], "3.5.37"),
    ],
)
def test_the_line_of_the_image_is_preferred_and_then_the_newest(names: list[str], chosen: str, tmp_path: Path) -> None:
    fetch(tmp_path, *names)
    assert fetched_etcd(tmp_path) == tmp_path / chosen / "etcd"


def test_without_an_executable_etcd_the_error_says_what_to_do(tmp_path: Path) -> None:
    fetch(tmp_path, "3.6.18", mode=0o644)
    with pytest.raises(LabError, match="run `make etcd`"):
        fetched_etcd(tmp_path)


def test_a_relative_path_becomes_absolute_and_a_bare_name_stays() -> None:
    assert find_etcd("bin/etcd") == str(Path.cwd() / "bin/etcd")
    assert find_etcd("etcd-3.6") == "etcd-3.6"
