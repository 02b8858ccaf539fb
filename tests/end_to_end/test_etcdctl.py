"""`etcd-asg-agent etcdctl` on the production setup: on an operator's machine, and on an instance in an outage."""

import json

import pytest

from lab.spec import LabSpec
from tests.kit.lab import production, recovery
from tests.kit.lab.harness import wait_until
from tests.kit.lab.named_clusters import succeeded
from tests.kit.lab.namespace import network_of_its_own
from tests.kit.lab.observation import checked_lab

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

make_production = production.make_production

ETCDCTL = "etcd-asg-agent etcdctl"


def test_it_is_the_administrator_in_both_places_and_outlasts_the_agent_and_the_quorum(make_production):
    prod = make_production()
    lab = prod.lab
    survivor, *others = lab.instances()

    assert "permission denied" in prod.type("etcdctl put /other value", code=1)
    assert prod.type(f"printf value | {ETCDCTL} put /other --cluster prod") == "OK\n"
    hashed = json.loads(prod.type(f"{ETCDCTL} endpoint hashkv --member {survivor.id} --json"))
    assert [each["Endpoint"] for each in hashed] == [f"https://{survivor.address}:2379"]
    prod.type(f"{ETCDCTL} snapshot save saved.db && etcdutl snapshot status saved.db")
    assert "A viewer may not" in prod.type(f"{ETCDCTL} get /other", by=prod.role("viewer"), code=1)

    lab.stop_agent(survivor.id)
    assert prod.type_on(survivor.id, f"{ETCDCTL} endpoint health").count("is healthy") == 3
    for each in others:
        lab.stop(each.id)
    wait_until(lambda: not lab.access(survivor).status(survivor.address).leader, 60, "the loss of the quorum")
    read = f"{ETCDCTL} get /other --consistency=s --print-value-only"
    assert prod.type(read) == "value\n"
    assert "value" in prod.type_on(survivor.id, read)
    report = prod.type_on(survivor.id, f"{ETCDCTL} endpoint status --command-timeout 2s", code=1)
    assert report.count("Failed to get the status") == 2
    assert "etcdserver: no leader" in report


@pytest.mark.root
def test_it_reaches_a_member_by_ipv6(etcd_binary, tmp_path):
    settings = {**production.QUICKER, "tls": {"mode": "ca"}}
    spec = LabSpec(instances=1, etcd=etcd_binary, settings=settings, pace=recovery.PACE, network="ipv6")
    with network_of_its_own(), checked_lab(spec, tmp_path / "lab") as lab:
        recovery.wait_snapshot(lab, 1)
        said = succeeded(recovery.on_machine(lab, lab.instance("any"), "etcdctl", "endpoint", "hashkv"))
        assert said.startswith("https://[")
