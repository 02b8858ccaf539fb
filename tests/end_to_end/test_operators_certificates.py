"""`tls.mode = "files"` on real etcd: certificates that expire, and a change of the authority."""

import time
from datetime import timedelta
from pathlib import Path

import pytest

from lab.client import Lab
from lab.etcd import members
from lab.etcd.members import ClientTls
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.harness import all_ready, cannot_see_its_etcd, etcd_processes, fetch, metrics, summary_of, wait_until
from tests.kit.lab.recovery import PACE, acted, generations, on_machine
from tests.kit.tls_material import Authority
from tools.chaos.certificates import HOUR, Certificates

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

WITHIN_S = 180


def started(make_lab: MakeLab, folder: Path) -> tuple[Lab, Certificates]:
    lab = make_lab(instances=0, settings=Certificates.settings(folder), pace=PACE)
    certificates = Certificates.made(lab, folder)
    lab.scale(3)
    wait_until(lambda: len(lab.instances()) == 3 and all_ready(lab), WITHIN_S, "three voters")
    return lab, certificates


def gauges(lab: Lab, name: str) -> set[float | None]:
    return {(metrics(each) or {}).get(f"etcd_asg_agent_{name}") for each in lab.instances()}


def wait_for_verdict(lab: Lab, words: str, exit_code: int) -> None:
    def says_so() -> bool:
        done = on_machine(lab, lab.instances()[0], "status", "--check")
        return done.returncode == exit_code and words in done.stdout

    wait_until(says_so, WITHIN_S, f"exit code {exit_code} with {words!r}", every_s=1)


def trust(certificates: Certificates, *authorities: Authority) -> None:
    for name in ("ca.pem", "peer-ca.pem"):
        new = certificates.folder / "new"
        new.write_text("".join(each.cert.read_text() for each in authorities))
        new.replace(certificates.folder / name)


def test_an_expiry_is_announced_fails_the_checks_and_is_no_lost_quorum(make_lab: MakeLab, tmp_path: Path) -> None:
    lab, certificates = started(make_lab, tmp_path / "tls")
    pids = etcd_processes(lab)
    wait_for_verdict(lab, "the server certificate in", 0)
    assert gauges(lab, "certificate_expires_soon") == {1}
    for name in ("certificate", "authority"):
        assert all(0 < each - time.time() < 3600 for each in gauges(lab, f"{name}_expiry_timestamp_seconds"))

    certificates.renew(timedelta(seconds=10), ("peer-",))
    wait_for_verdict(lab, "members cannot reconnect", 3)
    plan = on_machine(lab, lab.instances()[0], "upgrade", "plan", "--to", "3.7.99")
    assert (plan.returncode, "in the way: members cannot reconnect" in plan.stdout) == (1, True), plan

    certificates.renew(timedelta(seconds=10))
    wait_for_verdict(lab, "new clients cannot connect", 3)
    wait_until(lambda: all("expired at" in str(fetch(each, "/readyz")) for each in lab.instances()), 60, "/readyz")
    assert not all_ready(lab)

    trust(certificates, certificates.authority, Authority(tmp_path, "next"))  # it also ends the agents' connections
    for each in lab.instances():
        lab.kill_agent(each.id)
    wait_until(lambda: all(map(cannot_see_its_etcd, lab.instances())), WITHIN_S, "agents without connections")
    wait_for_verdict(lab, "Degraded: new clients cannot connect", 3)
    wait_until(lambda: gauges(lab, "has_leader") == {1}, 60, "a leader in the metrics")

    trust(certificates, certificates.authority)
    certificates.renew(HOUR)
    wait_for_verdict(lab, "Healthy", 0)
    assert (etcd_processes(lab), generations(lab)) == (pids, [1])


def test_a_new_authority_of_the_same_name_is_loaded_in_turn(make_lab: MakeLab, tmp_path: Path) -> None:
    lab, old = started(make_lab, tmp_path / "tls")
    authority = Authority(tmp_path, "authority")
    pair = authority.issue("client")
    new = Certificates(old.folder, old.addresses, authority, ClientTls(authority.cert, pair.cert, pair.key))

    def have_restarted() -> bool:
        reloads = [len(acted(each, "ReloadEtcd")) for each in lab.instances()]
        return reloads == [1, 1, 1] and gauges(lab, "etcd_reload_due") == {0} and all_ready(lab)

    trust(old, old.authority, authority)
    wait_until(lambda: "must restart" in str(summary_of(lab.instances()[0])), 60, "status names the restarts")
    wait_until(have_restarted, WITHIN_S, "one restart of each etcd")
    new.renew(HOUR)
    restarted = lab.instances()[1]
    pids = restarted.etcd_pids
    lab.kill_etcd(restarted.id)
    wait_until(lambda: lab.instance(restarted.id).etcd_pids not in ((), pids), 60, "another etcd")
    wait_until(lambda: members.acknowledged(restarted.address, "k", "v", 2, new.client), 60, "a write through it")
    wait_until(have_restarted, 60, "no further restart")
