"""A transient file is private, and gone after its process."""

import os
import signal
import subprocess
import sys

import pytest

from tests.kit.checkout import ROOT
from tests.kit.etcd.cluster import wait_until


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


@pytest.mark.parametrize("in_memory", [True, False])
def test_it_is_handed_on_to_another_program_and_ends_when_that_is_killed(in_memory: bool, tmp_path) -> None:
    script = (
        "import os; from agent.system import replacement, transient_files; "
        f"path = transient_files.transient_file(in_memory={in_memory}); path.write_text('key'); "
        "transient_files.hand_on(); "
        "replacement.become(['sh', '-c', 'cat $0 $0; kill -KILL 0', str(path)], os.environ)"
    )
    environment = {**os.environ, "TMPDIR": str(tmp_path)}
    command = [sys.executable, "-c", script]
    done = subprocess.run(command, env=environment, cwd=ROOT, capture_output=True, check=False, start_new_session=True)
    assert (done.stdout, done.returncode) == (b"keykey", -signal.SIGKILL)
    wait_until(lambda: not list(tmp_path.iterdir()), "the file is left")
