"""A member with an intact disk returns from a reboot although the account has changed, or status says why not."""

import pytest

from lab.client import Lab
from tests.kit.lab import recovery
from tests.kit.lab.harness import alert_of, etcd_processes, stop_agent, summary_of, wait_until, wait_whole
from tests.kit.lab.production import BUCKET, WITHIN_S, MakeProduction

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

OLD_VERSIONS = {
    "ID": "save-money",
    "Status": "Enabled",
    "Filter": {"Prefix": ""},
    "NoncurrentVersionExpiration": {"NoncurrentDays": 365},
}


def return_from_a_reboot(lab: Lab, *names: str) -> None:
    members = wait_whole(lab, 3)
    before = etcd_processes(lab)
    for name in names:
        lab.reboot(name)

    def runs_again(name: str) -> bool:
        instance = lab.instance(name)
        assert instance.agent_exit != 2, instance.log.read_text().splitlines()[-1]
        return instance.etcd_pids not in ((), before[name])

    wait_until(lambda: all(map(runs_again, names)), WITHIN_S, "etcd after the reboots", 0.5)
    assert wait_whole(lab, 3) == members


def test_a_rule_for_old_versions_stops_no_restart_replacement_or_recovery(make_production: MakeProduction) -> None:
    production = make_production()
    lab = production.lab
    lab.aws("s3").put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration={"Rules": [OLD_VERSIONS]})
    first, second, third = lab.instances()
    return_from_a_reboot(lab, first.id, second.id)

    lab.terminate(third.id)
    wait_until(lambda: third.id not in etcd_processes(lab), WITHIN_S, "the termination", 0.5)
    production.wait_healthy()
    assert recovery.head(lab) == 1

    recovery.take_snapshot(lab, first)
    recovery.terminate_together(lab, *lab.instances())
    recovery.wait_formed(lab, 2, WITHIN_S)
    production.wait_healthy()
    assert production.type("etcdctl get /app/hello --print-value-only") == "world\n"


def test_a_restart_needs_the_instances_identity_but_no_conditional_writes(make_lab) -> None:
    lab = make_lab(kept_volumes=True)
    wait_whole(lab, 3, WITHIN_S)
    recovery.wait_recorded(lab)
    first, second, third = lab.instances()

    lab.imds_fault(first.id, "refuse")
    stop_agent(lab, first)
    lab.kill_etcd(first.id)
    lab.start_agent(first.id)
    named = f"Degraded: {first.id} needs an operator: its agent starts no etcd without the instance metadata service"
    wait_until(lambda: summary_of(third).get("verdict", "").startswith(named), 60, "status to name IMDS", 1)
    lab.imds_fault(first.id, None)

    lab.change(honours_preconditions=False)
    return_from_a_reboot(lab, first.id, second.id)
    wait_until(lambda: "If-None-Match" in alert_of(first), 60, "the alert about the bucket")
