"""A 3.5 cluster has forgotten keys of the v2 API, on which 3.6 exits. They are named, and no voter is harmed."""

import http.client
from pathlib import Path

import pytest

from lab.client import Lab
from tests.kit.lab.etcd_upgrade import install, stop_etcd
from tests.kit.lab.evidence import quarantined
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import a_follower, alert_of, summary_of, wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK, on_machine, wait_recorded

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


def request(address: str, method: str, path: str, body: str | None = None) -> bytes | None:
    """Return the body of a successful answer of etcd."""
    connection = http.client.HTTPConnection(address, 2379, timeout=5)
    try:
        connection.request(method, path, body)
        answer = connection.getresponse()
        return answer.read() if answer.status < 300 else None
    except OSError, http.client.HTTPException:
        return None
    finally:
        connection.close()


def put_v2(address: str) -> None:
    wait_until(lambda: request(address, "PUT", "/v2/keys/old/key?value=v"), 60, "a v2 key")


def turn_the_api_off(lab: Lab) -> None:
    """Reboot each instance without the flag. Only etcd's files then show that the API was used."""
    lab.change(settings=QUICK)
    for each in lab.instances():
        lab.reboot(each.id)
        wait_until(lambda old=each: lab.instance(old.id).etcd_pids not in ((), old.etcd_pids), 60, "another etcd")
        wait_whole(lab, 3)
        assert not request(each.address, "GET", "/v2/keys/old/key")


def test_every_member_is_checked_before_the_upgrade_and_keeps_its_data(make_lab: MakeLab, tmp_path: Path) -> None:
    settings = QUICK | {"etcd": QUICK["etcd"] | {"extra": {"enable-v2": "true"}}}
    lab = make_lab(etcd=str(install(tmp_path / "bin", "3.5")), settings=settings, pace=PACE)
    before = wait_whole(lab, 3, 120)
    wait_recorded(lab)
    victim = a_follower(lab)
    put_v2(victim.address)
    wait_until(lambda: "no backup has the v2 keys" in summary_of(victim).get("verdict", ""), 60, "a warning")

    turn_the_api_off(lab)
    plan = on_machine(lab, victim, "upgrade", "plan", "--to", "3.6")
    assert plan.returncode == 1
    for each in lab.instances():
        assert f"{each.id} has requests of v2 clients" in plan.stdout

    install(tmp_path / "bin", "3.6")
    stop_etcd(lab, victim)
    wait_until(lambda: "exits on data of the v2 API" in alert_of(victim), 60, "an alert")
    install(tmp_path / "bin", "3.5")
    assert wait_whole(lab, 3) == before
    assert not quarantined(victim)
