"""Manual recovery with the real `recover` command: excluded instances that come back, and a start without data."""

import json
import time

import pytest

from lab.client import Instance, Lab
from lab.etcd import members
from lab.spec import LabSpec
from tests.kit.lab import recovery
from tests.kit.lab.evidence import actions, etcd_pids, identity, log_size
from tests.kit.lab.harness import cluster_ids, decision_of, metrics, stays, wait_until, wait_whole
from tests.kit.lab.observation import checked_lab
from tests.kit.load import under_load

pytestmark = [pytest.mark.lab, pytest.mark.timeout(150)]

FENCED_WITHIN_S = 15.0
"""`head_interval` is 10 s here (the default is 5 minutes), and etcd takes its time to stop."""


# ---- an old majority that comes back ---------------------------------------------------------------------------------


def exclude_a_majority(lab: Lab) -> tuple[Instance, tuple[Instance, ...], int]:
    """Stop two of three and exclude them, so that the third forms the next generation.

    Return the third instance, the two others and their cluster ID.
    """
    generation = recovery.head(lab)
    recovery.wait_snapshot(lab, generation)
    time.sleep(5)  # `report_max_age` is 4 s here: reports from before the generation formed must expire
    three, (old_cluster,) = recovery.roles(lab), cluster_ids(lab)
    survivor, stopped = three.leader, (three.one, three.other)
    for each in stopped:
        lab.stop(each.id)
    excluding = [word for each in stopped for word in ("--exclude", each.id)]

    def excluded_ids() -> bool:
        """Exclude them once the survivor has reported its log. A longer one that is reported later would end that."""
        lines = recovery.on_machine(lab, survivor, "recover", "--dry-run").stdout.splitlines()
        if not any("intact data" in each and "no leader" in each and "too old" not in each for each in lines):
            return False
        return recovery.on_machine(lab, survivor, "recover", *excluding, "--why", "a test", "--yes").returncode == 0

    wait_until(excluded_ids, 40, "the exclusion to be accepted", every_s=0.5)
    record = recovery.wait_formed(lab, generation + 1)
    assert list(record["founders"]) == [survivor.id]
    assert sorted(record["cause"]["evidence"]["excluded"]) == sorted(each.id for each in stopped)
    wait_until(lambda: members.put(survivor.address, "next", "generation"), 20, "the next generation serves")
    return survivor, stopped, old_cluster


def serves_the_old(instances: tuple[Instance, ...], old_cluster: int) -> list[str]:
    """Return the instances whose etcd has a leader in the replaced cluster."""
    found = []
    for each in instances:
        status = members.status(each.address, 0.3)
        if status is not None and status.cluster_id == old_cluster and status.leader:
            found.append(each.id)
    return found


def runs_the_old(instance: Instance, generation: int) -> bool:
    """Return whether an etcd runs there on data of that generation."""
    pids = etcd_pids(instance.id)
    stamped = identity(instance)
    return bool(pids) and stamped is not None and stamped["generation"] == generation


def test_an_excluded_majority_never_starts_if_it_can_read_the_bucket(three: Lab) -> None:
    """The two would elect a leader and serve the replaced data."""
    lost = recovery.head(three)
    survivor, returning, old_cluster = exclude_a_majority(three)
    logged = {each.id: log_size(each) for each in returning}
    with under_load(three, (survivor.address,)) as load:
        for each in returning:
            three.start_again(each.id)
        deadline, seen = time.monotonic() + 60, []
        while not (len(members.member_list(survivor.address) or ()) == 3 and seen_whole(three)):
            seen += [each.id for each in returning if runs_the_old(each, lost)]
            seen += serves_the_old(returning, old_cluster)
            assert time.monotonic() < deadline, "they have not joined within a minute"
            time.sleep(0.02)
        assert seen == [], "an etcd of the old cluster was started"
        load.grows()
    recovery.wait_recovered(three, lost + 1)
    for each in returning:
        done = [line["action"] for line in actions(three.instance(each.id), logged[each.id])]
        assert done.index("Quarantine") < done.index("StartEtcd")
        recovery.set_aside(three.instance(each.id), lost)
    recovery.report("the two that returned never started their old etcds")
    assert load.missing(survivor.address) == []


def seen_whole(lab: Lab) -> bool:
    statuses = [members.status(each.address, 0.5) for each in lab.instances()]
    return len(statuses) == 3 and all(each is not None and each.leader and not each.is_learner for each in statuses)


def test_an_excluded_majority_is_fenced_as_soon_as_it_can_read_the_bucket(three: Lab) -> None:
    """Without the bucket the two start on their data, and are a quorum of the old cluster."""
    lost = recovery.head(three)
    survivor, returning, old_cluster = exclude_a_majority(three)
    outages = [three.fault(service="s3", caller=each.id, status=503, code="SlowDown") for each in returning]
    began = time.monotonic()
    with under_load(three, (survivor.address,)) as load:
        for each in returning:
            three.start_again(each.id)
        wait_until(lambda: serves_the_old(returning, old_cluster), 40, "the old cluster to serve")
        recovery.report(f"the old majority served {time.monotonic() - began:.1f} s after its start, without the bucket")
        for outage in outages:
            three.clear_faults(outage)
        readable = time.monotonic()
        wait_until(
            lambda: not any(runs_the_old(each, lost) for each in returning), 40, "the old cluster's etcds to stop", 0.02
        )
        fenced_s = time.monotonic() - readable
        recovery.report(f"it was stopped {fenced_s:.1f} s after the bucket could be read again")
        assert fenced_s < FENCED_WITHIN_S
        stays(lambda: not serves_the_old(returning, old_cluster), 2, "the old cluster is down")
        recovery.wait_recovered(three, lost + 1)
        load.grows()
    assert load.missing(survivor.address) == []
    for each in returning:
        recovery.set_aside(three.instance(each.id), lost)


# ---- nothing to restore from -----------------------------------------------------------------------------------------


def test_without_any_data_the_agents_alert_until_an_operator_starts_empty(
    tmp_path_factory: pytest.TempPathFactory, etcd_binary: str
) -> None:
    """All three disks are lost, and no backup ever reached S3."""
    spec = LabSpec(instances=0, etcd=etcd_binary, settings=recovery.UNDER_LOAD, pace=recovery.PACE)
    with checked_lab(spec, tmp_path_factory.mktemp("nothing") / "lab") as lab:
        for folder in ("/snapshots/", "/log/"):
            lab.fault(service="s3", operation="PutObject", match=folder, status=403, code="AccessDenied")
        lab.scale(3)
        wait_whole(lab, 3)
        with under_load(lab) as load:
            load.grows()
        recovery.wait_formed(lab, 1)
        assert recovery.manifests(lab, 1) == []
        recovery.terminate_together(lab, *lab.instances())
        wait_until(lambda: all_alert(lab), 60, "three new instances to alert")
        recovery.assert_no_recovery(lab, 6, also=lambda: all_alert(lab))
        asked = recovery.on_machine(lab, lab.instances()[0], "plan", "--json")
        assert json.loads(asked.stdout)["recovery"]["proven_lost"]

        done = recovery.on_machine(
            lab, lab.instances()[0], "recover", "--from", "empty", "--yes", "--why", "the data is gone"
        )
        assert done.returncode == 0, done.stdout + done.stderr
        record = recovery.wait_recovered(lab, 2)
        assert (record["seed"], "revisions are not raised" in done.stderr) == (None, True)
        assert record["cause"]["kind"] == "operator"
        assert recovery.generations(lab) == [1, 2]
        assert cluster_ids(lab) != {int(recovery.document(lab, recovery.formed_key(1))["cluster_id"], 16)}
        wait_until(lambda: not any(alerts(each) for each in lab.instances()), 20, "the alerts to end")
        assert [members.get_prefix(address, "ledger/") for address in lab.addresses()] == [{}, {}, {}]

        lab.clear_faults()
        before = wait_until(lambda: members.put(lab.addresses()[0], "ledger/", "v"), 60, "a write")
        again = recovery.on_machine(
            lab, lab.instances()[0], "recover", "--from", "empty", "--yes", "--replace-living-cluster"
        )
        assert again.returncode == 0, again.stdout + again.stderr
        recovery.wait_recovered(lab, 3)
        assert [members.get_prefix(address, "ledger/") for address in lab.addresses()] == [{}, {}, {}]
        assert wait_until(lambda: members.put(lab.addresses()[0], "k", "v"), 60, "a write") > before + 10**9


def all_alert(lab: Lab) -> bool:
    """Return whether three agents alert and one of them says what to do."""
    instances = lab.instances()
    return len(instances) == 3 and all(map(alerts, instances)) and any(map(says_what_to_do, instances))


def alerts(instance: Instance) -> bool:
    return (metrics(instance) or {}).get("etcd_asg_agent_needs_human") == 1


def says_what_to_do(instance: Instance) -> bool:
    decision = decision_of(instance)
    return decision.get("action") != "CallHuman" or "recover --from" in json.dumps(decision["details"])
