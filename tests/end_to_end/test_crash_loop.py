"""A member whose etcd cannot run rejoins by itself, and no acknowledged write is lost."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Callable
from pathlib import Path

import pytest

from agent.etcd.files.records import ENTRY, records
from agent.lab.client import Instance, Lab
from tests.kit.lab.evidence import actions, etcd_pids, log_size, member_id, quarantined
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import a_follower, alert_of, cluster_ids, member_list, the_leader, wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK, wait_recorded
from tests.kit.load import Writer

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


def signal_etcd(instance: Instance, number: signal.Signals) -> None:
    for pid in etcd_pids(instance.id):
        os.kill(pid, number)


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
    except (FileNotFoundError, ProcessLookupError):  # a thread has ended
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


def spoil_database(instance: Instance) -> None:
    """Damage both of bolt's meta pages."""
    for page in (0, 1):
        spoil(instance.disk / "data" / "member" / "snap" / "db", page * os.sysconf("SC_PAGE_SIZE") + 16)


def seized(instance: Instance, port: int) -> socket.socket | None:
    """Kill etcd and take its port before the restart. Return None if that fails."""
    signal_etcd(instance, signal.SIGKILL)
    try:
        return socket.create_server((instance.address, port))
    except OSError:
        return None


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


def test_a_member_with_a_damaged_log_joins_again_under_load(three: Lab) -> None:
    rejoins(three, a_follower(three))


@pytest.mark.long
def test_a_leader_with_a_damaged_log_and_a_member_with_a_damaged_database_rejoin(make_lab: MakeLab) -> None:
    lab = make_lab(settings=QUICK, pace=PACE)
    wait_whole(lab, 3)
    rejoins(lab, the_leader(lab))
    other = next(each for each in lab.instances() if not quarantined(each))
    crash_with(spoil_database, other)
    wait_until(lambda: quarantined(other), 240, "the data in quarantine")
    wait_whole(lab, 3)


@pytest.mark.long
def test_a_port_that_is_taken_is_named_and_changes_no_membership(make_lab: MakeLab) -> None:
    lab = make_lab(settings=QUICK, pace=PACE)
    before = wait_whole(lab, 3)
    victim = a_follower(lab)
    taken = wait_until(lambda: seized(victim, 2380), 20, "the port to be free for a moment", every_s=0.02)
    with taken:
        wait_until(lambda: "port 2380" in alert_of(victim), 60, "an alert")
    assert [each.id for each in member_list(lab) or ()] == [each.id for each in before]
    assert wait_whole(lab, 3) == before
    assert not quarantined(victim)


@pytest.mark.long
def test_replace_unhealthy_replaces_an_instance_that_breaks_twice(make_lab: MakeLab) -> None:
    settings = {**QUICK, "autoscaling": {"replace_unhealthy": True}}
    lab = make_lab(settings=settings, pace=PACE, terminate_hook_s=60)
    wait_whole(lab, 3)
    victim = a_follower(lab)
    rejoins(lab, victim)
    crash_with(spoil_log, victim)
    wait_until(lambda: victim.id not in {each.id for each in lab.instances()}, 120, "the instance to be replaced")
    wait_whole(lab, 3, timeout_s=90)
