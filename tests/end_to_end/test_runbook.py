"""The operator's pages, rehearsed in the lab word for word. Each block is checked for its effect.

The labs have the pages' example names, so only IDs are filled in.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from agent.lab.client import Instance, Lab
from agent.lab.etcd import members
from agent.lab.spec import LabSpec
from tests.kit.lab import recovery
from tests.kit.lab.cluster_bucket import ClusterBucket
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.group import wait_in_service
from tests.kit.lab.harness import (
    agent_status,
    all_ready,
    fetch,
    member_list,
    stop_agent,
    the_leader,
    wait_until,
    wait_whole,
)
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.kept_volumes import kept_lab
from tests.kit.lab.observation import CALM, checked_lab, sample, wait_idle
from tests.kit.lab.shell import AS_OPERATOR, type_on
from tests.kit.manual.pages import Blocks, runs

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

NAMES: dict[str, Any] = {"cluster": "prod", "bucket": "acme-etcd", "keeps_versions": True, "pace": recovery.PACE}
INSTANCE = "i-0abc123"
SNAPSHOTS = {"interval": "1h", "drill_interval": "0s"}
"""The agents take only a generation's first snapshot, so any other is a block's."""


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Lab]:
    """`doctor` fails a disk that is slower than a heartbeat, so this one is long."""
    settings = {**CALM, "etcd": {"heartbeat_ms": 800, "election_ms": 4000}, "snapshots": SNAPSHOTS}
    spec = replace(LabSpec(etcd=etcd_binary, settings=settings), **NAMES)
    with checked_lab(spec, tmp_path_factory.mktemp("runbook") / "lab") as lab:
        recovery.wait_snapshot(lab, 1)
        yield lab


@pytest.fixture
def prod(shared: Lab) -> Lab:
    """Three healthy voters with a snapshot."""
    wait_whole(shared, 3)
    wait_until(lambda: all_ready(shared), 60, "three ready instances")
    wait_idle(shared)
    wait_until(lambda: all(map(says_healthy, shared.instances())), 60, "every agent to say healthy")
    return shared


def says_healthy(instance: Instance) -> bool:
    return ((agent_status(instance) or {}).get("summary") or {}).get("health") == "healthy"


def group_of(lab: Lab) -> dict[str, Any]:
    found: dict[str, Any] = lab.aws("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"][0]
    return found


def wait_write(lab: Lab, key: str, value: str = "x") -> None:
    wait_until(lambda: members.put(the_leader(lab).address, key, value), 60, f"a write of {key}")


def wait_value(lab: Lab, key: str) -> str:
    return wait_until(lambda: members.get(the_leader(lab).address, key), 60, f"a read of {key}")


# ---- looking --------------------------------------------------------------------------------------------------------

PRINTS = {
    "status.md#status": r'^Healthy.*"summary".*\nHealthy',
    "operate.md#first-look": r"decision +no action is needed",
    "operate.md#etcdagentsabsent": r"(is healthy.*){3}",
    "operate.md#corruption": r"HASH.*IS LEADER",
    "operate.md#disk-full": r"Mounted on.*/disk/data\n",
    "everyday.md#see-what-changed": r"generation 1",
    "security.md#the-instance-role": r"arn:aws:s3:::acme-etcd/etcd/prod/",
}
"""The sections whose blocks change nothing, with a pattern for what each prints on a healthy cluster."""


@runs(*PRINTS)
def test_blocks_that_only_look(prod: Lab, blocks: Blocks) -> None:
    for block in blocks:
        said = type_on(prod, "follower", block)
        assert re.search(PRINTS[block.section], said, re.DOTALL), f"{block.section}:\n{said}"


def test_an_alert_links_to_its_runbook_entry_everywhere(prod: Lab) -> None:
    """The alert is for data that belongs to a cluster of another name."""
    chosen, entry = prod.instance("follower"), "docs/operate.md#foreign-cluster"
    identity = chosen.disk / "identity.json"
    text = identity.read_text()
    stop_agent(prod, chosen)
    identity.write_text(re.sub(r'("cluster": *)"[^"]*"', r'\1"another"', text))
    prod.start_agent(chosen.id)
    try:
        wait_until(lambda: entry in (fetch(chosen, "/status") or (0, ""))[1], 30, "an alert")
        for command in ("status", "plan"):
            assert re.search(r"runbook.*foreign-cluster", recovery.on_machine(prod, chosen, command).stdout), command
        assert "runbook#foreign-cluster" in (fetch(chosen, "/") or (0, ""))[1]
        assert 'needs_human_reason{reason="foreign-cluster"} 1.0' in (fetch(chosen, "/metrics") or (0, ""))[1]
        assert entry in chosen.log.read_text()
    finally:
        stop_agent(prod, chosen)
        identity.write_text(text)
        prod.start_agent(chosen.id)


# ---- everyday work --------------------------------------------------------------------------------------------------


@runs("backups.md#snapshots-and-restore-tests", "operate.md#etcddrillfailed")
def test_snapshots_are_taken_and_tested(prod: Lab, blocks: Blocks) -> None:
    bucket = ClusterBucket(prod)
    for block in blocks:
        wait_write(prod, "before", block.section)
        before = bucket.sound()
        said = type_on(prod, "follower", block)
        assert bucket.sound()[-1] not in before
        assert "passed" in said


@runs("backups.md#save-a-file")
def test_a_saved_file_is_restored_by_hand(prod: Lab, blocks: Blocks, etcd_binary: str) -> None:
    (block,) = blocks
    chosen = prod.instance("any")
    type_on(prod, chosen.id, block, first=f'PATH="$PATH:{Path(etcd_binary).parent}"')
    assert (chosen.folder / "restored/member/snap/db").is_file()


@runs("operate.md#bucket-behind-disk", "everyday.md#hold")
def test_a_hold_is_set_and_released(prod: Lab, blocks: Blocks) -> None:
    sets, sets_and_releases = blocks
    assert "acme-etcd" in type_on(prod, "any", sets)
    assert "the records in the bucket are gone" in type_on(prod, "any", replace(sets, script="etcd-asg-agent hold"))
    type_on(prod, "any", replace(sets, script="etcd-asg-agent hold off"))
    assert "ticket 4711" in type_on(prod, "any", sets_and_releases)
    assert "ticket 4711" not in type_on(prod, "any", replace(sets, script="etcd-asg-agent hold"))


@runs("everyday.md#hand-over-the-lead")
def test_the_lead_is_handed_over(prod: Lab, blocks: Blocks) -> None:
    (block,) = blocks
    before = the_leader(prod)
    type_on(prod, before.id, block)
    wait_until(lambda: the_leader(prod).id != before.id, 30, "another leader")


@runs("everyday.md#replace-an-instance")
def test_an_instance_is_replaced(make_lab: MakeLab, blocks: Blocks) -> None:
    command, by_hand = blocks
    lab = make_lab(launch_hook_s=120, terminate_hook_s=120, settings=recovery.QUICK, enforces_iam=True, **NAMES)
    wait_in_service(lab, 3)
    first, second, stays = (each.id for each in lab.instances())
    type_on(lab, stays, command.filled({INSTANCE: first}), first=AS_OPERATOR, answers=["replace"])
    assert first not in {each.name for each in member_list(lab)}
    type_on(lab, stays, by_hand.filled({INSTANCE: second}), first=AS_OPERATOR)
    wait_replaced(lab, second)


def wait_replaced(lab: Lab, instance: str) -> None:
    wait_until(lambda: instance not in {each.name for each in wait_whole(lab, 3)}, 90, f"another member for {instance}")


@runs("operate.md#etcdagentstuck")
def test_the_agent_restarts_and_etcd_does_not(prod: Lab, blocks: Blocks) -> None:
    (block,) = blocks
    before = prod.instance("follower")
    type_on(prod, before.id, block)
    after = prod.instance(before.id)
    assert (after.agent_starts, after.etcd_pids) == (before.agent_starts + 1, before.etcd_pids)


@runs("limits.md#the-quarantine")
def test_a_folder_is_deleted_from_the_quarantine(prod: Lab, blocks: Blocks) -> None:
    (block,) = blocks
    chosen = prod.instance("any")
    folder = chosen.disk / "quarantine" / block.script.split()[-1]
    folder.mkdir(parents=True)
    type_on(prod, chosen.id, block, answers=["delete"])
    assert not folder.exists()


# ---- repairs --------------------------------------------------------------------------------------------------------


@runs("operate.md#etcdquorumendangered")
def test_the_group_stops_replacing_instances(prod: Lab, blocks: Blocks) -> None:
    (block,) = blocks
    type_on(prod, "any", block)
    suspended = [each["ProcessName"] for each in group_of(prod)["SuspendedProcesses"]]
    prod.aws("autoscaling").resume_processes(AutoScalingGroupName="prod")
    assert suspended == ["ReplaceUnhealthy"]


@runs("operate.md#rejoin-as-a-new-member")
def test_an_instance_that_is_started_anew_joins_as_a_new_member(prod: Lab, blocks: Blocks) -> None:
    (block,) = blocks
    chosen = prod.instance("follower")
    before = {each.id for each in wait_whole(prod, 3)}
    type_on(prod, chosen.id, block)
    wait_until(lambda: {each.id for each in member_list(prod) or ()} - before, 90, "a new member")
    assert chosen.id in {each.name for each in wait_whole(prod, 3)}
    assert (chosen.disk / "quarantine/by-hand/data/member").is_dir(), "nothing was deleted"


@runs("operate.md#restore-an-object")
def test_a_deleted_record_is_put_back(make_lab: MakeLab, blocks: Blocks) -> None:
    (block,) = blocks
    lab = make_lab(instances=1, **NAMES)
    recovery.wait_formed(lab, 1)
    bucket, key = ClusterBucket(lab), "generations/000001.json"
    before = bucket.body(key)
    lab.aws("s3").delete_object(Bucket=bucket.bucket, Key=bucket.root + key)
    listed = json.loads(type_on(lab, "any", block.split()[0]))["Versions"]
    (version,) = (each["VersionId"] for each in listed if each["Key"].endswith(key))
    type_on(lab, "any", block.filled({"VERSION": version}))
    assert bucket.body(key) == before


@runs("recovery.md#an-emptied-bucket")
def test_the_records_of_an_emptied_bucket_are_written_anew(make_lab: MakeLab, blocks: Blocks) -> None:
    (block,) = blocks
    lab = kept_lab(make_lab, enforces_iam=True)
    before, bucket, s3 = {each.id for each in wait_whole(lab, 3)}, ClusterBucket(lab), lab.aws("s3")

    def keys() -> set[str]:
        return {each["Key"] for each in s3.list_objects_v2(Bucket=bucket.bucket).get("Contents", ())}

    def records() -> set[str]:
        return {key for key in keys() if "generations/" in key and "generations/settings/" not in key}

    recorded = records()
    for key in keys():
        s3.delete_object(Bucket=bucket.bucket, Key=key)
    rebooted = lab.instance("follower")
    lab.reboot(rebooted.id)
    wait_until(lambda: set(lab.instance(rebooted.id).etcd_pids) - set(rebooted.etcd_pids), 60, "etcd's restart")
    wait_until(lambda: sample(lab, "needs_human") >= 1, 60, "an alert")
    assert "it is generation 1" in type_on(lab, rebooted.id, block, answers=["yes"])
    assert records() == recorded
    wait_until(lambda: sample(lab, "needs_human") == 0 and all_ready(lab), 60, "the end of the alert")
    lab.terminate(rebooted.id)
    wait_replaced(lab, rebooted.id)
    assert {each.id for each in wait_whole(lab, 3)} == before, "the member has moved with its volume"


@runs("operate.md#database-full")
def test_a_full_database_takes_writes_again(make_lab: MakeLab, blocks: Blocks) -> None:
    (block,) = blocks
    settings = {**CALM, "etcd": {**CALM["etcd"], "quota_backend_bytes": 16 << 20}}
    lab = make_lab(settings=settings, **NAMES)
    cast, keys = recovery.roles(lab), (f"/no-longer-needed/{number}" for number in range(100))

    def alarms() -> str:
        return lab.etcdctl("alarm", "list").stdout

    while "NOSPACE" not in alarms():
        members.put(cast.leader.address, next(keys), "x" * 1_000_000, 20)
    type_on(lab, cast.one.id, block)
    for each in lab.instances():  # a member that is still full would raise the alarm again
        assert members.put(each.address, "after", "x" * 1_000_000, 20), each.id
    assert alarms() == ""


@runs("security.md#a-compromised-instance")
def test_a_compromised_instance_is_isolated_and_replaced(prod: Lab, blocks: Blocks) -> None:
    """The emulated AWS stores the security group and the policy, but does not enforce them."""
    contains, audits = blocks
    cast, ec2, iam = recovery.roles(prod), prod.aws("ec2"), prod.aws("iam")
    (described,) = ec2.describe_instances(InstanceIds=[cast.one.id])["Reservations"][0]["Instances"]
    empty = ec2.create_security_group(GroupName="quarantine", Description="no rules", VpcId=described["VpcId"])
    iam.create_role(RoleName="prod-etcd", AssumeRolePolicyDocument="{}")
    older = {"DateLessThan": {"aws:TokenIssueTime": "2026-11-22T07:00:00Z"}}
    denial = {"Effect": "Deny", "Action": "*", "Resource": "*", "Condition": older}
    policy = {"Version": "2012-10-17", "Statement": [denial]}
    (cast.other.folder / "deny-older-sessions.json").write_text(json.dumps(policy))

    type_on(prod, cast.other.id, contains.filled({INSTANCE: cast.one.id, "sg-0quarantine": empty["GroupId"]}))
    assert iam.get_role_policy(RoleName="prod-etcd", PolicyName="revoke-older-sessions")["PolicyDocument"] == policy
    wait_replaced(prod, cast.one.id)
    said = type_on(prod, cast.other.id, audits)
    assert all(each.id in said for each in prod.instances())


# ---- recoveries -----------------------------------------------------------------------------------------------------


@pytest.fixture
def backed_up(make_lab: MakeLab) -> Lab:
    """Three voters of their own, whose newest snapshot has the key `state` with the value `saved`."""
    lab = make_lab(settings={"timing": recovery.TIMING_UNDER_LOAD, "snapshots": SNAPSHOTS}, enforces_iam=True, **NAMES)
    wait_whole(lab, 3)
    recovery.wait_snapshot(lab, 1)
    wait_write(lab, "state", "saved")
    recovery.take_snapshot(lab, the_leader(lab))
    return lab


@runs("recovery.md#recover-from-a-lost-quorum", "recovery.md#exclude-an-instance", "recovery.md#afterwards")
def test_a_lost_quorum_is_recovered_without_a_stopped_instance(backed_up: Lab, blocks: Blocks) -> None:
    lab, (looks, excludes, checks) = backed_up, blocks
    cast, first = recovery.roles(lab), {each.id for each in lab.instances()}
    wait_write(lab, "state", "newer than the snapshot")
    lab.stop(cast.one.id)
    lab.stop(cast.other.id)
    lab.wait_for("two stopped instances", lambda lab: len(lab.addresses()) == 1)
    lab.terminate(cast.other.id)

    def only_the_stopped_one_blocks() -> bool:
        report = json.loads(recovery.on_machine(lab, cast.leader, "recover", "--dry-run", "--json").stdout or "{}")
        blockers = {each["who"].split()[0] for each in report.get("verdict", {}).get("blockers", ())}
        replacement = {each["instance"] for each in report.get("reports", ())} - first
        return blockers == {cast.one.id} and bool(replacement)

    wait_until(only_the_stopped_one_blocks, 120, "reports of the survivor and the replacement", every_s=1)
    said = type_on(lab, cast.leader.id, looks, code=1)  # the dry run has no plan while an instance blocks
    assert f"{cast.one.id}: EC2 says stopped" in said
    type_on(lab, cast.leader.id, excludes.filled({INSTANCE: cast.one.id}), answers=["yes"])
    recovery.wait_formed(lab, 2, 180)
    lab.terminate(cast.one.id)
    record = recovery.wait_recovered(lab, 2)
    assert wait_value(lab, "state") == "newer than the snapshot"
    assert record["seed"]["sha256"] in type_on(lab, cast.leader.id, checks)


@runs("recovery.md#from-a-snapshot", "recovery.md#from-a-backup-file")
def test_a_living_cluster_is_replaced_from_each_source(backed_up: Lab, blocks: Blocks, tmp_path: Path) -> None:
    lab, (snapshots, file) = backed_up, blocks
    saved = str(ClusterBucket(lab).newest().name)
    example = re.findall(r"snapshots/\S+", snapshots.script)[0]
    lists, plans, restores = snapshots.filled({example: saved}).split()
    assert saved in type_on(lab, "any", lists)
    assert saved in type_on(lab, "any", plans)
    backup = replace(file, script=f"etcdctl snapshot save {tmp_path}/backup.db")
    type_on(lab, "leader", backup)
    lab.aws("s3").create_bucket(Bucket="backups", CreateBucketConfiguration={"LocationConstraint": lab.region})
    lab.aws("s3").put_object(Bucket="backups", Key="prod/2026-11-22.db", Body=(tmp_path / "backup.db").read_bytes())
    RolePolicy(lab).add_the_one_named_in(type_on(lab, "leader", file, code=1))

    for generation, block in enumerate([restores, file], start=2):
        wait_write(lab, "state", "to be undone")
        type_on(lab, "leader", block, answers=["prod"])
        recovery.wait_formed(lab, generation, 180)
        recovery.wait_recovered(lab, generation)
        assert wait_value(lab, "state") == "saved", block.script
