"""The operator's pages, rehearsed word for word on the setup that we recommend. Each block is checked for its effect.

A block has the instance's role, unless its page asks for an operator or an administrator. The lab has the pages'
example names, so only IDs are filled in.
"""

import json
import re
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from lab.client import Lab
from lab.etcd import members
from tests.kit.lab import kept_volumes, recovery
from tests.kit.lab.cluster_bucket import ClusterBucket, later
from tests.kit.lab.harness import (
    all_ready,
    fetch,
    member_list,
    role_keys,
    stop_agent,
    the_leader,
    wait_until,
    wait_whole,
)
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.named_clusters import succeeded
from tests.kit.lab.observation import sample, wait_idle
from tests.kit.lab.production import OBSERVER, QUICKER, MakeProduction, Production, merged, production_lab
from tests.kit.manual.pages import Blocks, blocks_to_run, joined, runs, text_to_save

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

INSTANCE = "i-0abc123"
SETTINGS = merged(
    QUICKER,
    {
        "etcd": {"heartbeat_ms": 800, "election_ms": 4000, "quota_backend_bytes": 16 << 20},
        "timing": {"etcd_membership_timeout": "15s", "leaderless_grace": "20s", "report_max_age": "20s"},
    },
)
"""`doctor` fails a disk that is slower than a heartbeat, so that is long. The database is quick to fill.

The agents take only a generation's first snapshot, so any other is a block's.
"""


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory, etcd_binary: str) -> Iterator[Production]:
    with production_lab(tmp_path_factory.mktemp("runbook"), etcd_binary, SETTINGS) as production:
        yield production


@pytest.fixture
def prod(shared: Production) -> Production:
    """Three healthy voters with a snapshot, in any generation."""
    shared.wait_healthy()
    wait_whole(shared.lab, 3)
    wait_until(lambda: all_ready(shared.lab), 60, "three ready instances")
    wait_idle(shared.lab)
    return shared


def group_of(lab: Lab) -> dict[str, Any]:
    found: dict[str, Any] = lab.aws("autoscaling").describe_auto_scaling_groups()["AutoScalingGroups"][0]
    return found


def wait_write(lab: Lab, key: str, value: str = "x") -> None:
    wait_until(lambda: members.put(the_leader(lab).address, key, value, tls=lab.tls), 60, f"a write of {key}")


def wait_value(lab: Lab, key: str) -> str:
    return wait_until(lambda: members.get(the_leader(lab).address, key, tls=lab.tls), 60, f"a read of {key}")


# ---- looking --------------------------------------------------------------------------------------------------------

PRINTS = {
    "status.md#status": r'^Healthy.*"summary".*\nHealthy',
    "on-call.md#first-look": r"decision +no action is needed",
    "operate.md#prometheus-reaches-no-agent": r"(is healthy.*){3}",
    "operate.md#etcd-reports-corruption": r"HASH.*IS LEADER",
    "operate.md#a-disk-is-full": r"Mounted on.*/disk/data\n",
    "status.md#see-what-changed": r"generation 1",
    "security.md#the-instance-role": r"arn:aws:s3:::acme-etcd/etcd/prod/",
}
"""The sections whose blocks change nothing, with a pattern for what each prints on a healthy cluster."""


@runs(*PRINTS)
def test_blocks_that_only_look(prod: Production, blocks: Blocks) -> None:
    for block in blocks:
        said = prod.type_on("follower", block)
        assert re.search(PRINTS[block.section], said, re.DOTALL), f"{block.section}:\n{said}"


@runs("operate.md#report-a-bug")
def test_a_bug_report_has_every_output_and_no_secret(prod: Production, blocks: Blocks) -> None:
    (block,) = blocks
    prod.type("etcdctl put /app/reported a-private-value --command-timeout 30s")
    report = prod.type_on("follower", f"{block.script}\ncat report.txt\nrm report.txt")
    outputs = re.split(r"^\++ (?:etcd-asg-agent|journalctl) .*\n", report, flags=re.MULTILINE)[1:]
    assert len(outputs) == 8
    assert all(outputs)
    assert "usage:" not in report
    role = role_keys(prod.lab.instance("follower"))
    for secret in ("a-private-value", "PRIVATE KEY", role["aws_secret_access_key"]):
        assert secret not in report


def test_an_alert_links_to_its_runbook_entry_everywhere(prod: Production) -> None:
    """The alert is for data that belongs to a cluster of another name."""
    chosen, entry = prod.lab.instance("follower"), "docs/operate.md#foreign-cluster"
    identity = chosen.disk / "identity.json"
    text = identity.read_text()
    stop_agent(prod.lab, chosen)
    identity.write_text(re.sub(r'("cluster": *)"[^"]*"', r'\1"another"', text))
    prod.lab.start_agent(chosen.id)
    try:
        wait_until(lambda: entry in (fetch(chosen, "/status") or (0, ""))[1], 30, "an alert")
        for command in ("status", "plan"):
            said = recovery.on_machine(prod.lab, chosen, command).stdout
            assert re.search(r"runbook.*foreign-cluster", said), command
        assert "runbook#foreign-cluster" in (fetch(chosen, "/") or (0, ""))[1]
        assert 'needs_human_reason{reason="foreign-cluster"} 1.0' in (fetch(chosen, "/metrics") or (0, ""))[1]
        assert entry in chosen.log.read_text()
    finally:
        stop_agent(prod.lab, chosen)
        identity.write_text(text)
        prod.lab.start_agent(chosen.id)


# ---- everyday work --------------------------------------------------------------------------------------------------


@runs("backups.md#snapshots-and-restore-tests")
def test_snapshots_are_taken_and_tested(prod: Production, blocks: Blocks) -> None:
    takes, lists, verifies, tests = blocks
    bucket = ClusterBucket(prod.lab)
    wait_write(prod.lab, "before", takes.section)
    before = bucket.sound()
    prod.type_on("follower", takes)
    taken = bucket.sound()[-1]
    assert taken not in before
    assert re.search(rf"{taken} .* recovery would use this", prod.type_on("follower", lists))
    assert re.search(rf"valid +{taken}", prod.type_on("follower", verifies))
    assert re.search(rf"passed +{taken}", prod.type_on("follower", tests))


@runs("operate.md#the-restore-test-fails-or-is-overdue")
def test_a_failed_restore_test_is_explained_after_a_newer_snapshot(
    make_production: MakeProduction, blocks: Blocks
) -> None:
    """It has its own cluster, because status reports a marked snapshot for a day."""
    prod = make_production(QUICKER)
    bucket = ClusterBucket(prod.lab)
    first = bucket.manifest(wait_until(bucket.sound, 60, "the first snapshot")[-1])
    wait_idle(prod.lab)
    for key in ("one", "two"):
        wait_write(prod.lab, key)
    damaged = bucket.forge(first, later(first.name, 1), data=b"cut").name
    prod.type_on("follower", f"etcd-asg-agent snapshot drill {damaged}", code=1)
    prod.type("etcd-asg-agent snapshot take")
    assert bucket.sound()[-1] > damaged

    def status() -> str:
        return " ".join(prod.type("etcd-asg-agent status || true").split())

    wait_until(lambda: f"{damaged} failed its restore test" in status(), 180, "the snapshot's name", 5)
    assert "it has 3 bytes" in status()
    mark, take, test = blocks
    prod.type(mark, code=1)
    assert damaged not in bucket.sound()
    prod.type_on("follower", take)
    prod.type_on("follower", test)
    wait_until(lambda: "restore test passed" in status(), 180, "the passed test", 5)


@runs("operate.md#the-bucket-lacks-a-disks-generation", "everyday.md#hold")
def test_a_hold_is_set_and_released(prod: Production, blocks: Blocks) -> None:
    sets, *sets_and_releases = blocks
    assert "acme-etcd" in prod.type_on("any", sets)
    assert "the records in the bucket are gone" in prod.type_on("any", "etcd-asg-agent hold")
    prod.type_on("any", "etcd-asg-agent hold off")
    assert "ticket 4711" in prod.type(joined(sets_and_releases))
    assert "ticket 4711" not in prod.type_on("any", "etcd-asg-agent hold")


@runs("everyday.md#find-or-change-the-leader")
def test_the_lead_is_handed_over(prod: Production, blocks: Blocks) -> None:
    (block,) = blocks
    before = the_leader(prod.lab)
    prod.type_on(before.id, block)
    wait_until(lambda: the_leader(prod.lab).id != before.id, 30, "another leader")


@runs("everyday.md#replace-an-instance")
def test_an_instance_is_replaced(prod: Production, blocks: Blocks) -> None:
    *steps, by_hand = blocks
    first, second, _ = (each.id for each in prod.lab.instances())
    prod.type(joined(steps).filled({INSTANCE: first}), answers=["replace"])
    assert first not in {each.name for each in member_list(prod.lab)}
    prod.type(by_hand.filled({INSTANCE: second}))
    wait_replaced(prod.lab, second)


def wait_replaced(lab: Lab, instance: str) -> None:
    wait_until(lambda: instance not in {each.name for each in wait_whole(lab, 3)}, 90, f"another member for {instance}")


@runs("operate.md#an-agent-is-down-or-stuck")
def test_the_agent_restarts_and_etcd_does_not(prod: Production, blocks: Blocks) -> None:
    (block,) = blocks
    before = prod.lab.instance("follower")
    prod.type_on(before.id, block)
    after = prod.lab.instance(before.id)
    assert (after.agent_starts, after.etcd_pids) == (before.agent_starts + 1, before.etcd_pids)


@runs("everyday.md#empty-the-quarantine")
def test_a_folder_is_deleted_from_the_quarantine(prod: Production, blocks: Blocks) -> None:
    block = joined(blocks)
    chosen = prod.lab.instance("any")
    folder = chosen.disk / "quarantine" / block.script.split()[-1]
    folder.mkdir(parents=True)
    prod.type_on(chosen.id, block, answers=["delete"])
    assert not folder.exists()


# ---- repairs --------------------------------------------------------------------------------------------------------


@runs("operate.md#a-setting-in-aws-endangers-the-quorum")
def test_the_group_stops_replacing_instances(prod: Production, blocks: Blocks) -> None:
    (block,) = blocks
    prod.type(block)
    suspended = [each["ProcessName"] for each in group_of(prod.lab)["SuspendedProcesses"]]
    prod.lab.aws("autoscaling").resume_processes(AutoScalingGroupName="prod")
    assert suspended == ["ReplaceUnhealthy"]


@runs("operate.md#rejoin-as-a-new-member")
def test_an_instance_that_is_started_anew_joins_as_a_new_member(prod: Production, blocks: Blocks) -> None:
    (block,) = blocks
    chosen = prod.lab.instance("follower")
    before = {each.id for each in wait_whole(prod.lab, 3)}
    prod.type_on(chosen.id, block)
    wait_until(lambda: {each.id for each in member_list(prod.lab) or ()} - before, 90, "a new member")
    assert chosen.id in {each.name for each in wait_whole(prod.lab, 3)}
    assert (chosen.disk / "quarantine/by-hand/data/member").is_dir(), "nothing was deleted"


@runs("operate.md#restore-an-object")
def test_a_deleted_record_is_put_back(prod: Production, blocks: Blocks) -> None:
    lists, downloads, uploads = blocks
    bucket, key = ClusterBucket(prod.lab), "generations/000001.json"
    before = bucket.body(key)
    prod.lab.aws("s3").delete_object(Bucket=bucket.bucket, Key=bucket.root + key)
    listed = json.loads(prod.type(lists))["Versions"]
    (version,) = (each["VersionId"] for each in listed if each["Key"].endswith(key))
    prod.type(downloads.filled({"VERSION": version}))
    prod.type(uploads)
    assert bucket.body(key) == before


@runs("volumes.md#turn-it-on", "recovery.md#an-emptied-bucket")
def test_the_records_of_an_emptied_bucket_are_written_anew(make_production: MakeProduction, blocks: Blocks) -> None:
    lists, block = blocks
    prod = make_production(kept_volumes=True)
    lab = prod.lab
    kept_volumes.wait_settled(lab)
    assert prod.type_on("follower", lists).count("in-use: generation 1") == 3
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
    assert "it is generation 1" in prod.type_on(rebooted.id, block, answers=["yes"])
    assert records() == recorded
    wait_until(lambda: sample(lab, "needs_human") == 0 and all_ready(lab), 60, "the end of the alert")
    lab.terminate(rebooted.id)
    wait_replaced(lab, rebooted.id)
    assert {each.id for each in wait_whole(lab, 3)} == before, "the member has moved with its volume"


@pytest.mark.parametrize("place", ["an operator's machine", "an instance"])
@runs("operate.md#the-database-is-full")
def test_a_full_database_takes_writes_again(prod: Production, blocks: Blocks, place: str) -> None:
    """It takes over 100 writes. With fewer, a later test's new member would repeat them, and be full too."""
    block = joined(blocks)
    prefix = "/app/no-longer-needed/"
    type_in = partial(prod.type_on, recovery.roles(prod.lab).one.id) if place == "an instance" else prod.type

    fill_the_database(prod.lab, prefix)
    type_in(block.filled({"/no-longer-needed/": prefix}))
    assert_has_room(prod.lab)


def test_a_full_database_takes_writes_again_with_a_larger_quota(make_production: MakeProduction) -> None:
    """It has its own cluster, because the quota stays."""
    section = "operate.md#the-database-is-full"
    *_, disarms = blocks_to_run(section)
    prod = make_production(SETTINGS)
    lab = prod.lab
    fill_the_database(lab, "/app/needed/")

    for instance in lab.instances():
        file = instance.folder / "config.toml"
        without_a_quota = re.sub(r".*quota_backend_bytes.*\n", "", file.read_text())
        file.write_text(without_a_quota.replace("[etcd]\n", text_to_save(section)))
        prod.type_on(instance.id, "systemctl restart etcd-asg-agent")

    def is_due() -> bool:
        return "It applies the changed quota" in prod.type_on("any", "etcd-asg-agent restart --dry-run || true")

    wait_until(is_due, 60, "agents with the new quota")
    prod.type_on("any", "etcd-asg-agent restart", answers=["restart"])
    prod.type_on("any", disarms)
    assert_has_room(lab)


def alarms_of(lab: Lab) -> str:
    return succeeded(lab.etcdctl("alarm", "list", f"--user={OBSERVER}:{OBSERVER}", "--command-timeout=20s"))


def fill_the_database(lab: Lab, prefix: str) -> None:
    leader, keys = recovery.roles(lab).leader, (f"{prefix}{number}" for number in range(1000))
    while "NOSPACE" not in alarms_of(lab):
        members.put(leader.address, next(keys), "x" * 100_000, 20, lab.tls)


def assert_has_room(lab: Lab) -> None:
    for each in lab.instances():  # a member that is still full would raise the alarm again
        assert members.put(each.address, "after", "x" * 1_000_000, 20, lab.tls), each.id
    assert alarms_of(lab) == ""


@runs("security.md#a-compromised-instance")
def test_a_compromised_instance_is_isolated_and_replaced(prod: Production, blocks: Blocks) -> None:
    """The emulated AWS stores the security group and the policy, but does not enforce them."""
    contains, audits = blocks
    cast, ec2, iam = recovery.roles(prod.lab), prod.lab.aws("ec2"), prod.lab.aws("iam")
    (described,) = ec2.describe_instances(InstanceIds=[cast.one.id])["Reservations"][0]["Instances"]
    empty = ec2.create_security_group(GroupName="quarantine", Description="no rules", VpcId=described["VpcId"])
    iam.create_role(RoleName="prod-etcd", AssumeRolePolicyDocument="{}")
    older = {"DateLessThan": {"aws:TokenIssueTime": "2026-11-22T07:00:00Z"}}
    denial = {"Effect": "Deny", "Action": "*", "Resource": "*", "Condition": older}
    policy = {"Version": "2012-10-17", "Statement": [denial]}
    (prod.administrator.home / "deny-older-sessions.json").write_text(json.dumps(policy))

    prod.type(contains.filled({INSTANCE: cast.one.id, "sg-0quarantine": empty["GroupId"]}), by=prod.administrator)
    assert iam.get_role_policy(RoleName="prod-etcd", PolicyName="revoke-older-sessions")["PolicyDocument"] == policy
    wait_replaced(prod.lab, cast.one.id)
    said = prod.type_on(cast.other.id, audits)
    assert all(each.id in said for each in prod.lab.instances())


# ---- recoveries -----------------------------------------------------------------------------------------------------


@pytest.fixture
def backed_up(prod: Production) -> Production:
    """The newest snapshot has the key `state` with the value `saved`."""
    wait_write(prod.lab, "state", "saved")
    recovery.take_snapshot(prod.lab, the_leader(prod.lab))
    return prod


@runs("recovery.md#recover-from-a-lost-quorum", "recovery.md#exclude-an-instance", "recovery.md#afterwards")
def test_a_lost_quorum_is_recovered_without_a_stopped_instance(backed_up: Production, blocks: Blocks) -> None:
    looks, plans, excludes, checks = blocks
    lab, generation = backed_up.lab, recovery.head(backed_up.lab) + 1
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
    for type_in in (partial(backed_up.type_on, cast.leader.id), backed_up.type):
        assert "No quorum" in type_in(looks)
        said = type_in(plans, code=1)  # the dry run has no plan while an instance blocks
        assert f"{cast.one.id}: EC2 says stopped" in said
    backed_up.type_on(cast.leader.id, excludes.filled({INSTANCE: cast.one.id}), answers=["yes"])
    recovery.wait_formed(lab, generation, 180)
    lab.terminate(cast.one.id)
    record = recovery.wait_recovered(lab, generation)
    assert wait_value(lab, "state") == "newer than the snapshot"
    assert f"generation {generation} was created" in backed_up.type_on(cast.leader.id, checks)
    assert record["seed"]["sha256"] in backed_up.type_on(cast.leader.id, "etcd-asg-agent plan --json")


@runs("restore.md#from-a-snapshot", "restore.md#from-a-backup-file")
def test_a_living_cluster_is_replaced_from_each_source(backed_up: Production, blocks: Blocks) -> None:
    snapshots, file = blocks
    lab, type_on = backed_up.lab, backed_up.type_on
    saved = str(ClusterBucket(lab).newest().name)
    example = re.findall(r"snapshots/\S+", snapshots.script)[0]
    restores = snapshots.filled({example: saved})
    backed_up.type("etcd-asg-agent etcdctl snapshot save backup.db")
    backup = (backed_up.operator.home / "backup.db").read_bytes()
    lab.aws("s3").create_bucket(Bucket="backups", CreateBucketConfiguration={"LocationConstraint": lab.region})
    lab.aws("s3").put_object(Bucket="backups", Key="prod/2026-11-22.db", Body=backup)
    RolePolicy(lab).add_the_one_named_in(type_on("leader", file, code=1))

    for generation, block in enumerate([restores, file], start=recovery.head(lab) + 1):
        wait_write(lab, "state", "to be undone")
        type_on("leader", block, answers=["prod"])
        recovery.wait_formed(lab, generation, 180)
        recovery.wait_recovered(lab, generation)
        assert wait_value(lab, "state") == "saved", block.script
