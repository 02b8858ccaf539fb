"""Real etcd clients reach the cluster through the lab's load balancer and by the names in its hosted zone."""

import subprocess

import pytest

from lab.binaries import beside
from lab.spec import ZONE_ID
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.group import terminate_in_group, wait_gone
from tests.kit.lab.harness import wait_until, wait_whole
from tests.kit.lab.recovery import PACE, QUICK
from tests.kit.lab.routing import DNS_NAME, healthy_targets, resolve

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]


def test_the_balancer_and_the_names_follow_a_replacement(make_lab: MakeLab, etcd_binary: str) -> None:
    settings = {**QUICK, "dns": {"zone_id": ZONE_ID, "name": DNS_NAME, "ttl": "1s"}}
    lab = make_lab(
        settings=settings, pace=PACE, balancer=True, launch_hook_s=120, terminate_hook_s=120, enforces_iam=True
    )
    etcdctl = [beside(etcd_binary, "etcdctl"), f"--endpoints={lab.balancer().url}", "--command-timeout=60s"]

    def wait_followed() -> None:
        wait_whole(lab, 3)
        wait_until(lambda: healthy_targets(lab) == {each.id for each in lab.instances()}, 60, "three healthy targets")
        wait_until(lambda: resolve(lab, DNS_NAME, "A") == set(lab.addresses()), 60, "their addresses in DNS")

    wait_followed()
    subprocess.run([*etcdctl, "put", "hello", "world"], check=True)
    terminating = lab.instance("leader")
    terminate_in_group(lab, terminating)
    wait_gone(lab, terminating, 120)
    wait_followed()

    assert subprocess.check_output([*etcdctl, "get", "hello"], text=True).split() == ["hello", "world"]
    hosts = [each.split()[-1] for each in resolve(lab, f"_etcd-client._tcp.{DNS_NAME}", "SRV")]
    assert hosts
    assert all(resolve(lab, host, "A") for host in hosts)
    assert resolve(lab, lab.balancer().name, "A") == {lab.balancer().address}
