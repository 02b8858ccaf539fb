"""A quorum that may come back is waited for: the agents name the missing instances and create no generation.

The tests wait longer than a real recovery takes with these settings (test_recovery.py).
"""

import http.client
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from datetime import UTC, datetime

import pytest

from lab.client import Instance, Lab
from lab.spec import LabSpec
from tests.kit.lab import harness
from tests.kit.lab.evidence import Document, events
from tests.kit.lab.observation import checked_lab
from tests.kit.lab.recovery import (
    GRACE_S,
    PACE,
    assert_no_recovery,
    document,
    generations,
    on_machine,
    roles,
    root,
)
from tests.kit.lab.tls_files import SharedCertificates
from tests.kit.load import Writer, under_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

LONG_ENOUGH_S = 4 * GRACE_S
"""With these settings a real loss has its next generation within two to three graces."""


@contextmanager
def comes_back(lab: Lab) -> Iterator[Writer]:
    """Write during the block. Afterwards it must be the same cluster, with every acknowledged write."""
    before, (cluster,) = generations(lab), harness.cluster_ids(lab)
    with under_load(lab) as load:
        load.grows()
        yield load
        harness.wait_whole(lab, 3)
        load.grows()
    assert generations(lab) == before
    assert harness.cluster_ids(lab) == {cluster}
    assert [load.missing(address) for address in lab.addresses()] == [[], [], []]


def blockers(lab: Lab, instance: Instance) -> set[str]:
    """Return the instances that block recovery, according to `plan --json`."""
    said = on_machine(lab, instance, "plan", "--json")
    assert said.returncode == 0, said.stderr
    return instances_in(json.loads(said.stdout).get("recovery"))


def blockers_of_agent(instance: Instance) -> set[str]:
    """Return the instances that block recovery, according to the running agent."""
    return instances_in((harness.agent_status(instance) or {}).get("recovery"))


def instances_in(recovery: Document | None) -> set[str]:
    """Return the instance ID with which each blocker begins."""
    return {each["who"].partition(" ")[0] for each in (recovery or {}).get("blockers", ())}


def waits_for(lab: Lab, survivor: Instance, *others: Instance) -> None:
    """Assert that no generation is created, and that status, log and `plan` name the other instances."""
    names = {each.id for each in others}
    harness.wait_until(lambda: names <= blockers_of_agent(survivor), 30, f"an agent waits for {names}")
    assert_no_recovery(lab, LONG_ENOUGH_S)
    assert names <= blockers_of_agent(survivor)
    status = harness.agent_status(survivor)
    assert status is not None
    assert status["recovery"]["since"]
    assert not status["recovery"]["proven_lost"]
    waiting = [str(each) for each in events(survivor) if each["message"] in ("waiting", "recovery waits")]
    assert any(all(name in because for name in names) for because in waiting), "its log does not name them"
    assert names <= blockers(lab, survivor)


@pytest.mark.tier("push")
def test_two_stopped_instances_are_waited_for(three: Lab) -> None:
    chosen = roles(three)
    gone = (chosen.leader, chosen.other)
    with comes_back(three):
        for each in gone:
            three.stop(each.id)
        waits_for(three, chosen.one, *gone)
        for each in gone:
            three.start_again(each.id)


@pytest.mark.root
def test_two_isolated_instances_are_waited_for(three: Lab) -> None:
    """The isolated agents reach neither EC2 nor the third member. No etcd is restarted."""
    if three.status()["cannot_isolate"]:
        pytest.skip(three.status()["cannot_isolate"])
    chosen = roles(three)
    gone = (chosen.leader, chosen.other)
    pids = harness.etcd_processes(three)
    with comes_back(three):
        for each in gone:
            three.isolate(each.id)
        waits_for(three, chosen.one, *gone)
        for each in gone:
            three.heal(each.id)
    assert harness.etcd_processes(three) == pids, "an etcd was restarted"


# ---- the agents' own keys --------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def shared_keys(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[SharedCertificates]:
    folder = tmp_path_factory.mktemp("tls")
    spec = LabSpec(instances=0, etcd=etcd_binary, settings=SharedCertificates.settings(folder), pace=PACE)
    with checked_lab(spec, folder / "lab") as lab:
        found = SharedCertificates(lab, folder)
        found.make()
        lab.scale(3)
        yield found


@pytest.fixture
def tls(shared_keys: SharedCertificates) -> Iterator[SharedCertificates]:
    """Three voters with TLS. Their files are restored after each test."""
    harness.wait_until(lambda: harness.all_ready(shared_keys.lab), 60, "three members that serve over TLS")
    yield shared_keys
    shared_keys.restore_files()
    harness.print_logs(shared_keys.lab.folder)


def sees_a_leader(instance: Instance) -> bool:
    """Read etcd's metrics, on the port that needs no certificate."""
    connection = http.client.HTTPConnection(instance.address, 2381, timeout=2)
    try:
        connection.request("GET", "/metrics")
        return b"\netcd_server_has_leader 1\n" in connection.getresponse().read()
    finally:
        connection.close()


def sights(lab: Lab, since: datetime) -> set[str]:
    """Return what the reports written since then say about a leader."""
    bucket, prefix = root(lab)
    listed = lab.aws("s3").list_objects_v2(Bucket=bucket, Prefix=f"{prefix}assembly/0").get("Contents", ())
    fresh = [each["Key"].removeprefix(prefix) for each in listed if each["LastModified"] > since]
    return {document(lab, key)["sight"] for key in fresh}


@pytest.mark.parametrize(
    "spoil", [SharedCertificates.another_authority, SharedCertificates.expired], ids=["another-authority", "expired"]
)
def test_agents_with_unusable_certificates_change_nothing(
    spoil: Callable[[SharedCertificates], None], tls: SharedCertificates
) -> None:
    """All agents are affected, and are then restarted so that none remembers the healthy cluster."""
    lab = tls.lab
    assert tls.etcdctl("put", "before", "it").returncode == 0
    before = etcd_as_it_is(tls)
    spoiled = datetime.now(UTC)
    spoil(tls)
    harness.wait_until(
        lambda: all(map(harness.cannot_see_its_etcd, lab.instances())), 30, "no agent can speak to its etcd"
    )
    for each in lab.instances():
        lab.kill_agent(each.id)
    harness.wait_until(lambda: all(map(harness.cannot_see_its_etcd, lab.instances())), 30, "no new agent can either")
    seen: set[str] = set()

    def as_before() -> bool:
        seen.update(sights(lab, spoiled))
        return all(map(sees_a_leader, lab.instances()))

    assert_no_recovery(lab, 2.5 * GRACE_S, also=as_before)
    if spoil is SharedCertificates.another_authority:  # only the agents have the wrong CA, so other clients are served
        assert tls.etcdctl("put", "meanwhile", "it").returncode == 0
    assert seen, "no report was written"
    assert seen <= {"leader", "untold"}, "an agent took its own failure for a loss of the quorum"
    tls.restore_files()
    harness.wait_until(lambda: harness.all_ready(lab), 40, "three members that serve, as their agents see it")
    assert etcd_as_it_is(tls) == before
    assert tls.etcdctl("get", "before", "--print-value-only").stdout.strip() == "it"


def etcd_as_it_is(tls: SharedCertificates) -> tuple[dict[str, tuple[int, ...]], set[tuple[int, int]]]:
    """Return the etcd processes, and the cluster ID and member ID of each member that answers."""
    said = tls.etcdctl("endpoint", "status", "--write-out=json")
    assert said.returncode == 0, said.stderr
    headers = [each["Status"]["header"] for each in json.loads(said.stdout)]
    pids = harness.etcd_processes(tls.lab)
    return pids, {(each["cluster_id"], each["member_id"]) for each in headers}
