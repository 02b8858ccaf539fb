"""A transient file is private, and gone after its process."""

import os
import subprocess
import sys

import pytest

from tests.kit.checkout import ROOT


@pytest.mark.parametrize("in_memory", [True, False])
def test_it_is_read_by_its_path_and_nothing_is_left(in_memory: bool, tmp_path) -> None:
    script = (
        f"from agent.system.transient_files import transient_file; path = transient_file(in_memory={in_memory}); "
        "path.write_text('key'); found = path.stat(); "
        "print(path.read_text(), path.read_text(), found.st_nlink and found.st_mode & 0o077)"
    )
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    done = subprocess.run([sys.executable, "-c", script], env=environment, cwd=ROOT, capture_output=True, check=True)
    assert (done.stdout, list(tmp_path.iterdir())) == (b"key key 0\n", [])
