"""With the shipped rules and Alertmanager's configuration, an incident pages once, and planned work notifies no one."""

from __future__ import annotations

import re
import shutil
import subprocess
from datetime import timedelta
from pathlib import Path

import pytest

from agent.lab.client import Lab
from agent.lab.etcd import members
from agent.lab.spec import AGENT_COMMAND
from tests.chaos.certificates import Certificates
from tests.kit.alertmanager import ALERTMANAGER, OnCall, on_call
from tests.kit.background import in_background
from tests.kit.etcd.versions import of_line, pinned
from tests.kit.lab import etcd_upgrade, group
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import (
    all_ready,
    statuses,
    summary_of,
    the_leader,
    wait_until,
)
from tests.kit.lab.own_machine import own_machine
from tests.kit.lab.recovery import PACE
from tests.kit.prometheus import needs, shortened, without_tls

pytestmark = [
    pytest.mark.lab,
    pytest.mark.tier("release"),
    pytest.mark.timeout(900),
    needs("prometheus"),
    needs(ALERTMANAGER),
]

FASTER = 6
WITHIN_S = 240
QUOTA = 16 << 20
OF_THE_MACHINE = {"EtcdDiskSlow", "EtcdRequestsSlow", "EtcdPeersSlow", "EtcdDiskFills", "EtcdMemoryLow"}
"""Warnings that may be true of the machine that runs the tests."""
OF_ETCD = re.compile(r"\b(?:etcd_(?:server|mvcc|disk|network)|grpc_server|go|process)_\w+")
NOT_ALWAYS_EXPOSED = {
    "grpc_server_handling_seconds_bucket",  # with metrics=extensive
    "etcd_server_range_duration_seconds_bucket",  # from etcd 3.6
    "etcd_network_peer_sent_failures_total",  # after the first failure
}


def named(text: str) -> set[str]:
    """Return the runbook entries that a notification links to."""
    return set(re.findall(r"#([a-z-]+)$", text, re.MULTILINE)) - {each.lower() for each in OF_THE_MACHINE}


def wait_notified(operator: OnCall, *alerts: str) -> None:
    """Wait until each alert has fired for longer than Alertmanager waits to send it. No slower alert may follow."""
    query = f'ALERTS{{alertstate="firing"}} offset {150 // FASTER}s'
    wait_until(lambda: {*alerts} <= {*operator.prometheus.query(query, "alertname")}, WITHIN_S, f"{alerts}", 1)
    assert [each for each in operator.still_to_come() if each["alertname"] not in OF_THE_MACHINE] == []


def the_page(operator: OnCall) -> str:
    """Wait until the only page is resolved, and return its first text."""
    wait_until(lambda: all(each[-1] == "resolved" for each in operator.pages()), WITHIN_S, "the page's end", 1)
    (page,) = operator.pages()
    return page[0]


def assert_found_without_agents(operator: OnCall, alert: str) -> None:
    """Evaluate the alert's expression with none of the agents' metrics."""
    (rule,) = (each for each in operator.prometheus.get("rules")["groups"][0]["rules"] if each["name"] == alert)
    query = rule["query"].replace("etcd_asg_agent_", "absent_")
    wait_until(lambda: operator.prometheus.query(query, "job").keys() == {"lab"}, WITHIN_S, alert, 1)


@pytest.mark.every_line
def test_a_lost_quorum_pages_once(lab: Lab, tmp_path: Path) -> None:
    wait_until(lambda: all_ready(lab), WITHIN_S, "three voters", 1)
    lost = [each for each in lab.instances() if each.id != the_leader(lab).id]
    members.put(lab.addresses()[0], "key", "value", 30)
    with on_call(lab, tmp_path, FASTER, without_tls()) as operator:
        for each in lost:
            lab.freeze(each.id)
        wait_notified(operator, "EtcdNoQuorum", "EtcdRecoveryWaits", "EtcdMemberWithoutLeader", "EtcdAgentDown")
        assert_found_without_agents(operator, "EtcdNoQuorum")
        assert named(operator.warnings()) == set()
        assert named("".join(operator.pages()[0])) == {"etcdnoquorum"}
        lab.thaw(lost[0].id)
        assert re.search("sees a leader.*Without a quorum.*Run `etcd-asg-agent status`", the_page(operator))
        assert_found_without_agents(operator, "EtcdMemberMissing")
        lab.thaw(lost[1].id)

        exposed = operator.prometheus.get("label/__name__/values", **{"match[]": '{job="lab-etcd"}'})
        assert {*OF_ETCD.findall(shortened("alerts.yaml", 1))} - {*exposed} <= NOT_ALWAYS_EXPOSED


def test_expired_certificates_page_once(make_lab: MakeLab, tmp_path: Path) -> None:
    lab = make_lab(instances=0, settings=Certificates.settings(tmp_path / "tls"), pace=PACE)
    year = timedelta(days=365)
    certificates = Certificates.made(lab, tmp_path / "tls", year)
    lab.scale(3)
    wait_until(lambda: all_ready(lab), WITHIN_S, "three voters", 1)
    with on_call(lab, tmp_path, FASTER, without_tls()) as operator:
        certificates.renew(timedelta(seconds=10))
        wait_notified(operator, "EtcdClientTlsFails", "EtcdPeerTlsFails", "EtcdCertificateExpires")
        assert named(operator.warnings()) == set()
        assert named("".join(operator.pages()[0])) == {"etcdcertificatesexpired"}
        certificates.renew(year)
        assert re.search("Certificates have expired.*New connections.*Restart no etcd", the_page(operator))


def grow(address: str) -> int:
    """Add 100 kB of history, and return the database's size."""
    members.put(address, "bulk/key", "x" * 100_000, 10)
    return int((members.ask(address, "/v3/maintenance/status", {}, 10) or {}).get("dbSize", 0))


@pytest.mark.root
def test_disk_and_quota_warn_while_writes_work_and_a_full_database_pages_once(
    make_lab: MakeLab, tmp_path: Path, request: pytest.FixtureRequest
) -> None:
    small_disk = ("sh", "-c", 'mountpoint -q disk || mount -t tmpfs -o size=1g lab disk; exec "$@"', "-")
    lab = make_lab(settings={"etcd": {"quota_backend_bytes": QUOTA}}, agent_command=(*small_disk, *AGENT_COMMAND))
    request.addfinalizer(
        lambda: subprocess.run(["umount", "--lazy", *(each.disk for each in lab.instances())], check=True)
    )
    wait_until(lambda: all_ready(lab), WITHIN_S, "three voters", 1)
    one = lab.instances()[0]
    with on_call(lab, tmp_path, FASTER, without_tls()) as operator:
        wait_until(lambda: grow(one.address) > 0.82 * QUOTA, WITHIN_S, "a nearly full database")
        other_files = one.disk / "other"
        subprocess.run(["fallocate", "-l", str(shutil.disk_usage(one.disk).free - (80 << 20)), other_files], check=True)
        ahead = {"etcddisklow", "etcddatabasenearlyfull"}
        wait_until(lambda: named(operator.warnings()) == ahead, WITHIN_S, "both warnings", 1)
        assert members.acknowledged(one.address, "key", "value", 30)
        wait_until(lambda: all_ready(lab), WITHIN_S, "/readyz to pass despite the warnings", 1)
        assert operator.pages() == []
        other_files.unlink()

        with in_background(lambda: grow(one.address), 0.2):
            wait_notified(operator, "EtcdDatabaseFull", "EtcdAgentNeedsHuman")
            assert_found_without_agents(operator, "EtcdDatabaseFull")
        assert named("".join(operator.pages()[0])) == {"etcddatabasefull"}
        assert lab.etcdctl("del", "--prefix", "bulk/").returncode == 0
        revision = max(each.revision for each in statuses(lab).values())
        for words in (("compact", str(revision), "--physical"), ("defrag",), ("alarm", "disarm")):
            assert lab.etcdctl(*words, "--command-timeout=60s").returncode == 0
        assert re.search("is full.*can only read and delete.*`etcd-asg-agent space`", the_page(operator))


def assert_quiet(lab: Lab, operator: OnCall) -> None:
    """No alert has fired, and none would with more time."""
    group.wait_in_service(lab, 3)

    def is_healthy() -> bool:
        return all(summary_of(each).get("verdict", "").startswith("Healthy:") for each in lab.instances())

    def is_scraped() -> bool:
        healthy = operator.prometheus.query('etcd_asg_agent_cluster_health{health="healthy"} offset 5s == 1')
        return set(healthy) == {each.id for each in lab.instances()}

    wait_until(lambda: is_healthy() and is_scraped(), WITHIN_S, "a healthy cluster", 1)
    passing = {"EtcdAgentCannotTell", "EtcdRequestsFail"}  # they count past failures, for less time than they wait
    wait_until(lambda: operator.alerts() <= passing | OF_THE_MACHINE, WITHIN_S, "no pending alert", 1)
    assert {
        *operator.prometheus.query('count_over_time(ALERTS{alertstate="firing"}[1h])', "alertname")
    } <= OF_THE_MACHINE
    assert (operator.pages(), named(operator.warnings())) == ([], set())


def test_forming_restart_replacement_and_upgrade_notify_no_one(make_lab: MakeLab, tmp_path: Path) -> None:
    hooks = {"launch_hook_s": 3600, "terminate_hook_s": 3600}
    lab = make_lab(instances=0, etcd=str(of_line("3.5").etcd), images=etcd_upgrade.images(), pace=PACE, **hooks)
    with on_call(lab, tmp_path, configuration=without_tls()) as operator:
        lab.scale(3)
        wait_until(lambda: all_ready(lab), WITHIN_S, "three voters", 1)
        assert_quiet(lab, operator)
        assert set(operator.prometheus.query("etcd_asg_agent_snapshot_interval_seconds").values()) == {300}
        assert operator.prometheus.query("0 < etcd_asg_agent_memory_available_bytes < etcd_asg_agent_memory_size_bytes")
        assert operator.prometheus.query("abs(etcd_asg_agent_clock_timestamp_seconds - time()) < 60")

        with in_background(lambda: [members.put(each, "key", "value") for each in lab.addresses()], 2):
            with own_machine(lab) as machine:
                done = machine.run("restart", "--yes", "--cluster", "lab", timeout=400)
            assert done.returncode == 0, done.stdout + done.stderr
            assert_quiet(lab, operator)

            old = the_leader(lab)
            group.terminate_in_group(lab, old)
            group.wait_gone(lab, old, WITHIN_S)
            assert_quiet(lab, operator)

            etcd_upgrade.roll_out(lab, etcd_upgrade.IMAGES["3.6"])
            group.refresh(lab, SkipMatching=True)
            assert_quiet(lab, operator)
        assert etcd_upgrade.versions(lab) == [pinned("3.6")] * 3
