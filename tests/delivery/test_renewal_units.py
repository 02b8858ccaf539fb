"""systemd's own check of the renewal job's units. `end_to_end/test_client_renewal.py` runs their command."""

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.kit.manual.renewal import SCRIPT, SERVICE, TIMER, units


@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="no systemd-analyze here")
def test_systemd_finds_nothing_wrong(tmp_path: Path) -> None:
    for name in (SERVICE, TIMER):
        (tmp_path / name).write_text(units()[name].replace(SCRIPT, "/bin/true"))
    instances = [str(tmp_path / name.replace("@", "@web-1.example.com")) for name in (SERVICE, TIMER)]
    done = subprocess.run(
        ["systemd-analyze", "verify", "--man=no", *instances], capture_output=True, text=True, check=False
    )
    assert [line for line in done.stderr.splitlines() if "etcd-renew" in line] == []
    assert done.returncode == 0, done.stderr
