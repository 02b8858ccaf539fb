"""Damages a member's data in a lab, and checks that the member joins again."""

import os
import signal
from collections.abc import Callable
from pathlib import Path

from agent.etcd.files.records import ENTRY, records
from lab.client import Instance, Lab
from tests.kit.lab.evidence import actions, etcd_pids, log_size, member_id, quarantined
from tests.kit.lab.harness import cluster_ids, wait_until, wait_whole
from tests.kit.lab.recovery import wait_recorded
from tests.kit.load import Writer


def crash_with(damage: Callable[[Instance], None], instance: Instance) -> None:
    """Damage a member's data and kill its etcd. etcd is frozen meanwhile, so it cannot restart before the damage."""
    (pid,) = wait_until(lambda: etcd_pids(instance.id), 60, "its etcd")
    os.kill(pid, signal.SIGSTOP)
    wait_until(lambda: is_stopped(pid), 60, "etcd to stop: a write that is under way would undo the damage", 0.005)
    damage(instance)
    os.kill(pid, signal.SIGKILL)


def is_stopped(pid: int) -> bool:
    """Return whether every thread has stopped. A signal is delivered later than `kill` returns."""
    try:
        return all(each.read_text().rpartition(") ")[2][0] == "T" for each in Path(f"/proc/{pid}").glob("task/*/stat"))
    except FileNotFoundError, ProcessLookupError:  # a thread has ended
        return False


def spoil(path: Path, at: int) -> None:
    """Overwrite 64 bytes of a file."""
    with path.open("r+b") as file:
        file.seek(at)
        file.write(b"\xa5" * 64)


def spoil_log(instance: Instance) -> None:
    """Damage the content of an entry. At a damaged length, etcd would cut the log off and run on the rest."""
    (first, *_) = sorted((instance.disk / "data" / "member" / "wal").glob("*.wal"))
    content = first.read_bytes()
    spoil(first, content.index(next(data for kind, data in records(content) if kind == ENTRY and len(data) >= 64)))


def rejoins(lab: Lab, victim: Instance) -> None:
    """Damage a member's raft log. Assert that it is removed once, its data is quarantined, and it joins again."""
    wait_recorded(lab)
    before = wait_until(lambda: member_id(victim), 10, "the member's ID")
    cluster, since = cluster_ids(lab), log_size(victim)
    put_aside = quarantined(victim)
    with Writer(lab, pause_s=0.01) as writer:
        wait_until(lambda: len(writer.acknowledged) > 20, 20, "some writes")
        crash_with(spoil_log, victim)
        wait_until(lambda: len(quarantined(victim)) > len(put_aside), 40, "the data in quarantine")
        wait_whole(lab, 3)
        acknowledged = len(writer.acknowledged)
        wait_until(lambda: len(writer.acknowledged) > acknowledged + 20, 20, "more writes")
    for address in lab.addresses():
        assert writer.missing(address) == []
    wait_until(lambda: member_id(victim) not in (None, before), 10, "the new member's ID")
    assert cluster_ids(lab) == cluster
    assert quarantined(victim)[-1].name.endswith("-broken")
    assert [each["action"] for each in actions(victim, since)].count("RemoveMember") == 1
