"""A member whose etcd cannot run rejoins by itself, and no acknowledged write is lost."""

import os
import signal
import socket

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from tests.kit.lab.damage import crash_with, rejoins, spoil, spoil_log
from tests.kit.lab.evidence import etcd_pids, quarantined
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import a_follower, alert_of, member_list, summary_of, the_leader, wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK, generations, on_machine, wait_recorded, wait_snapshot

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


def signal_etcd(instance: Instance, number: signal.Signals) -> None:
    for pid in etcd_pids(instance.id):
        os.kill(pid, number)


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


@pytest.mark.every_line
def test_a_member_with_a_damaged_log_joins_again_under_load(three: Lab) -> None:
    rejoins(three, a_follower(three))


@pytest.mark.every_line
def test_a_leader_with_a_damaged_log_and_a_member_with_a_damaged_database_rejoin(make_lab: MakeLab) -> None:
    lab = make_lab(settings=QUICK, pace=PACE)
    wait_whole(lab, 3)
    rejoins(lab, the_leader(lab))
    other = next(each for each in lab.instances() if not quarantined(each))
    crash_with(spoil_database, other)
    wait_until(lambda: quarantined(other), 240, "the data in quarantine")
    wait_whole(lab, 3)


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


def test_replace_unhealthy_replaces_an_instance_that_breaks_twice(make_lab: MakeLab) -> None:
    settings = {**QUICK, "autoscaling": {"replace_unhealthy": True}}
    lab = make_lab(settings=settings, pace=PACE, terminate_hook_s=60)
    wait_whole(lab, 3)
    victim = a_follower(lab)
    rejoins(lab, victim)
    crash_with(spoil_log, victim)
    wait_until(lambda: victim.id not in {each.id for each in lab.instances()}, 120, "the instance to be replaced")
    wait_whole(lab, 3, timeout_s=90)


def tear_pages(instance: Instance, key: bytes) -> None:
    """Fill each page of the database that has this key with zeros."""
    path, size = instance.disk / "data" / "member" / "snap" / "db", os.sysconf("SC_PAGE_SIZE")
    content = path.read_bytes()
    pages = (content[at : at + size] for at in range(0, len(content), size))
    assert key in content
    path.write_bytes(b"".join(bytes(size) if key in each else each for each in pages))


@pytest.mark.tier("release")
def test_the_command_that_status_gives_for_two_torn_pages_brings_the_keys_back(make_lab: MakeLab) -> None:
    lab = make_lab(settings=QUICK, pace=PACE)
    wait_whole(lab, 3)
    wait_recorded(lab)
    wait_snapshot(lab, 1)
    sound = the_leader(lab)
    torn = [each for each in lab.instances() if each.id != sound.id]
    written = {f"k/{number}.": str(number) * 150 for number in range(100)}
    for key, value in written.items():
        assert members.put(sound.address, key, value, 30)
    wait_until(lambda: all(b"k/99." in (e.disk / "data/member/snap/db").read_bytes() for e in torn), 60, "the last key")
    for each in torn:
        lab.stop(each.id)
    wait_until(lambda: not any(etcd_pids(e.id) or lab.instance(e.id).state != "stopped" for e in torn), 60, "the stop")
    for each in torn:
        tear_pages(each, b"k/50.")
        (each.disk / "etcd.log").unlink()
        (each.disk / "etcd.log").symlink_to(os.devnull)  # as under systemd, the agent does not see a panic
        lab.start_again(each.id)

    def advised() -> list[str] | None:
        summary = summary_of(sound)
        commands = (step["command"] for step in summary["advice"] if {each.id for each in torn} <= {*step["command"]})
        return next(commands, None) if "damaged" in summary["verdict"] else None

    command = wait_until(advised, 120, "the damage and a command", 1)
    assert generations(lab) == [1]
    done = on_machine(lab, sound, *command[1:], "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "a damaged database" in done.stdout
    wait_whole(lab, 3, 120)
    for address in lab.addresses():
        assert {key: members.get(address, key, 30) for key in written} == written
    assert all(map(quarantined, torn))
