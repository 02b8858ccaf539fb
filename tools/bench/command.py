"""Runs a command of `etcd-asg-agent` in a process of its own, and measures it."""

import os
import subprocess
import sys
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from tests.kit.checkout import ROOT
from tools.bench.processes import open_bytes, peak_mb, timed

NOT_A_USERS = ("PYTHONUNBUFFERED", "PYTHONDONTWRITEBYTECODE")
SAMPLE_S = 0.05


@dataclass(frozen=True)
class Ran:
    code: int
    out: str
    err: str
    seconds: float
    cpu_seconds: float  # with its temporary etcd
    peak_mb: float  # without that
    disk_bytes: int  # the peak of the temporary files that it has open


def run(words: Iterable[str], environment: Mapping[str, str], folder: Path, *, keeps_output: bool = True) -> Ran:
    """Run the command with its files in `folder`. Memory is sampled: `ru_maxrss` would include this process's."""
    out, err, scratch = folder / "out" if keeps_output else Path(os.devnull), folder / "err", folder / "scratch"
    scratch.mkdir(exist_ok=True)
    command = [sys.executable, "-m", "agent.cli", *words]
    env = {name: value for name, value in environment.items() if name not in NOT_A_USERS} | {"TMPDIR": str(scratch)}
    memory_mb, disk_bytes = 0.0, 0
    with (
        out.open("w") as stdout,
        err.open("w") as stderr,
        timed() as taken,
        subprocess.Popen(command, cwd=ROOT, env=env, stdin=subprocess.DEVNULL, stdout=stdout, stderr=stderr) as process,
    ):
        while process.poll() is None:
            with suppress(OSError, IndexError):  # it has just closed a file, or ended
                memory_mb = max(memory_mb, peak_mb(process.pid))
                disk_bytes = max(disk_bytes, open_bytes(process.pid, scratch))
            time.sleep(SAMPLE_S)
    return Ran(process.returncode, out.read_text(), err.read_text(), taken[0], taken[1], memory_mb, disk_bytes)
