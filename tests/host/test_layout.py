"""`layout` names a fault exactly if the real quarantine or the real restore fails.

A false fault would alert on a cluster that can heal, and make `recover` refuse. A missed one lets it stop a cluster
that cannot start again.
"""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from agent.host import layout
from agent.host.disk import DataRoot
from agent.model.host.disk import Data
from agent.system.clock import SystemClock
from tests.host.identities import IDENTITY
from tests.kit.checkout import ROOT

WORKS, NO_RESTORE, NO_QUARANTINE = "works", "no restore", "no quarantine"

LAYOUTS = {
    "true": WORKS,
    "rmdir quarantine scratch": WORKS,
    "mv data $OTHER/ && ln -s $OTHER/data data": WORKS,
    "mount -t tmpfs tmpfs data/member/wal": WORKS,
    "mkdir elsewhere && chown nobody elsewhere && rmdir quarantine && ln -s elsewhere quarantine": WORKS,
    "cd .. && mv root $OTHER/ && ln -s $OTHER/root root": WORKS,
    "mount --rbind . .": WORKS,  # as systemd's ReadWritePaths= does
    "chown root identity.json && chmod 644 identity.json": WORKS,
    "mv data $OTHER/ && mkdir data && mount --bind $OTHER/data data": NO_QUARANTINE,
    "mount --bind data data": NO_QUARANTINE,
    "mount --bind identity.json identity.json": NO_QUARANTINE,
    "mount --bind quarantine quarantine": NO_QUARANTINE,
    "mv quarantine $OTHER/ && ln -s $OTHER/quarantine quarantine": NO_QUARANTINE,
    "rmdir quarantine && ln -s nowhere quarantine": NO_QUARANTINE,
    "rmdir quarantine && touch quarantine": NO_QUARANTINE,
    "chown root quarantine": NO_QUARANTINE,
    "chown root data": NO_QUARANTINE,
    "chown root .": NO_QUARANTINE,
    "mount --bind -o ro . .": NO_QUARANTINE,
    "mount -t tmpfs tmpfs scratch": NO_RESTORE,
    "mv scratch $OTHER/ && ln -s $OTHER/scratch scratch": NO_RESTORE,
    "chown root scratch": NO_RESTORE,
}
"""Shell commands that change a member's data root, each with its effect. $OTHER is a folder on another filesystem."""

TRIALS = """
import glob  # pathlib imports it late, when the ordinary user may be unable to read this Python
import json, os, pwd, subprocess, sys
from pathlib import Path
from agent.host import layout
from agent.host.disk import DataRoot
from agent.model.faults import CallError
from agent.system.clock import SystemClock
from tests.host.identities import FENCED, IDENTITY

def tried(root):
    disk = DataRoot(root, SystemClock(), "b1")
    try:
        disk.quarantine("fenced")
    except CallError:
        return "no quarantine"
    try:
        disk.stamp(IDENTITY, prepare=True)
        (disk.restored(IDENTITY.nonce) / "member").mkdir(parents=True)
        disk.put_in_place(IDENTITY.nonce)
    except (CallError, OSError):
        return "no restore"
    return "works"

def forecast(root):
    faults = layout.faults(root)
    return "no quarantine" if any(each.stops_quarantine for each in faults) else "no restore" if faults else "works"

nobody = pwd.getpwnam("nobody").pw_uid
subprocess.run("mount -t tmpfs tmpfs /mnt", shell=True, check=True)
results = {}
for number, change in enumerate(json.loads(sys.argv[1])):
    root, other = Path(f"/mnt/{number}/root"), Path(f"/mnt/{number}/other")
    for folder in (root / "data/member/wal", root / "quarantine", root / "scratch", other):
        folder.mkdir(parents=True)
    DataRoot(root, SystemClock(), "b1").stamp(FENCED, prepare=False)
    script = f"mount -t tmpfs tmpfs $OTHER && chown -R nobody . && {change}"
    subprocess.run(script, shell=True, check=True, cwd=root, env=os.environ | {"OTHER": str(other)})

    os.setresuid(nobody, nobody, 0)
    results[change] = [forecast(root), tried(root)]
    os.setresuid(0, 0, 0)
print(json.dumps(results))
"""
"""Tries each layout as an ordinary user. It runs in a mount namespace of its own, so no mount outlasts it."""


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
@pytest.mark.root
def test_a_fault_is_named_exactly_if_the_renames_fail() -> None:
    command = ["unshare", "--mount", sys.executable, "-c", TRIALS, json.dumps(list(LAYOUTS))]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False, umask=0o022, timeout=120)
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == {change: [effect, effect] for change, effect in LAYOUTS.items()}


def test_a_data_root_that_does_not_exist_yet_has_no_fault(tmp_path: Path) -> None:
    assert layout.faults(tmp_path / "not/yet") == []


def test_a_new_instance_whose_image_makes_data_a_link_can_restore(tmp_path: Path) -> None:
    """No quarantine has moved the link aside there. After a total loss, every instance is such a new one."""
    (tmp_path / "other").mkdir()
    (tmp_path / "root").mkdir()
    (tmp_path / "root/data").symlink_to(tmp_path / "other")
    disk = DataRoot(tmp_path / "root", SystemClock(), "b1")
    disk.stamp(IDENTITY, prepare=True)
    (disk.restored(IDENTITY.nonce) / "member/wal").mkdir(parents=True)

    disk.put_in_place(IDENTITY.nonce)
    assert disk.read().data is Data.PRESENT
