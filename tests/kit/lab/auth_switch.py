"""Switches authentication on with `auth enable`, in a lab that is ready for it."""

import json
import subprocess
from pathlib import Path
from typing import Any

from lab.client import Instance, Lab
from tests.kit.lab.harness import fetch, ready, wait_until
from tests.kit.lab.observation import CALM
from tests.kit.lab.recovery import on_machine

SETTINGS: dict[str, dict[str, Any]] = {
    **CALM,
    # On a busy machine, one late answer would be a reason to refuse.
    "timing": {**CALM["timing"], "etcd_status_timeout": "10s", "etcd_read_timeout": "10s"},
    "snapshots": {"drill_interval": "0s"},
}


def with_password(folder: Path) -> dict[str, dict[str, Any]]:
    for name in ("secret", "another"):
        (folder / name).touch(0o600)
        (folder / name).write_text(name)
    return {**SETTINGS, "auth": {"user": "root", "password_file": str(folder / "secret")}}


def auth(lab: Lab, *words: str) -> subprocess.CompletedProcess[str]:
    return on_machine(lab, lab.instances()[0], "auth", *words)


def wait_settled(lab: Lab, size: int = 3) -> None:
    wait_until(lambda: len(lab.instances()) == size and all(map(ready, lab.instances())), 120, "ready instances")
    wait_until(lambda: all(map(has_quorum, lab.instances())), 60, "a quorum for each agent")


def has_quorum(instance: Instance) -> bool:
    code, body = fetch(instance, "/auth") or (0, "")
    return code == 200 and json.loads(body)["quorum_at"] is not None


def switch_on(lab: Lab) -> None:
    done = auth(lab, "enable", "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
