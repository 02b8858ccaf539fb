"""Where a command keeps its large temporary files."""

import os
import shutil
from pathlib import Path

import pytest

from agent.cli.shared.scratch import scratch_directory


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_root_leaves_the_scratch_directory_to_the_agents_user(tmp_path: Path) -> None:
    shutil.chown(tmp_path, 54321, 54321)
    with scratch_directory(tmp_path) as scratch:
        assert (scratch, scratch.stat().st_uid, scratch.stat().st_gid) == (tmp_path / "scratch", 54321, 54321)


def test_without_a_data_root_the_scratch_directory_is_temporary(tmp_path: Path) -> None:
    with scratch_directory(tmp_path / "absent") as scratch:
        assert scratch.is_dir()
    assert not scratch.exists()
    assert not (tmp_path / "absent").exists()
