"""A member whose etcd cannot run rejoins by itself, and no acknowledged write is lost."""

from __future__ import annotations

import os
import signal
import socket

import pytest

from agent.lab.client import Instance, Lab
from tests.kit.lab.damage import crash_with, rejoins, spoil, spoil_log
from tests.kit.lab.evidence import etcd_pids, quarantined
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import a_follower, alert_of, member_list, the_leader, wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK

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
