"""Runs `etcd-asg-agent lab` as a process."""

import subprocess
import sys
from pathlib import Path


def lab_command(*arguments: str, folder: Path) -> list[str]:
    return [sys.executable, "-m", "agent.cli", "lab", *arguments, "--state-dir", str(folder)]


def run_lab(*arguments: str, folder: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        lab_command(*arguments, folder=folder), capture_output=True, text=True, timeout=120, check=False
    )
