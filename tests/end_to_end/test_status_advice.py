"""Outages of a cluster with every feature on are ended by a script that reads only `status --json`, and follows it."""

import json
from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from tests.kit.lab.all_features import PATIENT, SETTINGS, Cluster, LabMeans, everything_on, succeeds
from tests.kit.lab.evidence import etcd_pids
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.follower import Follower
from tests.kit.lab.harness import stop_agent, summary_of, wait_until
from tests.kit.lab.instance_role import RolePolicy
from tests.kit.lab.kept_volumes import GROUP, WITHIN_S
from tests.kit.lab.recover_command import SURE, recovering
from tests.kit.lab.recovery import generations, keys, on_machine, root, terminate_together

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

SHORT_WAIT = {**SETTINGS["timing"], "volume_wait": "30s"}
"""For outages in which the agents, or an instance that boots, first wait for a volume."""
START_AGENT = ["systemctl", "start", "etcd-asg-agent"]
"""Status cannot tell an instance that boots slowly from one whose agent has ended, and this step does no harm there."""


@pytest.fixture
def cluster(make_lab: MakeLab, tmp_path: Path) -> Cluster:
    return everything_on(make_lab, tmp_path)


def follow(
    cluster: Cluster,
    *,
    takes: Collection[str],
    facts: Mapping[str, Collection[str]] | None = None,
    repairs: Mapping[str, Callable[[Sequence[str]], None]] | None = None,
) -> Follower:
    """Let the follower end the outage, once status shows it. `takes`: the kinds of step that it needs."""
    means = LabMeans(cluster.lab)

    def shows_the_outage() -> bool:
        summary = (means.status() or {}).get("summary")
        return bool(summary) and summary["health"] != "healthy"

    wait_until(shows_the_outage, WITHIN_S, "status to show the outage")
    follower = Follower(means, repairs or {}, facts or {})
    summary = follower.follow()
    assert cluster.write(*PATIENT), f"a new client cannot write, but status says: {summary['verdict']}"
    assert summary["voters"]["answering"] == 3
    assert set(takes) <= follower.kinds, follower.taken
    needless = [step for step in follower.taken if step["do"] not in {"wait", *takes}]
    assert all(step["command"] == START_AGENT for step in needless), needless
    assert follower.was_warned_of_loss or not cluster.missing()
    assert "Status: true" in succeeds(cluster.root, "auth", "status")
    return follower


def scale_to_zero(lab: Lab) -> None:
    lab.scale(0)
    wait_until(lambda: not lab.instances(), WITHIN_S, "no instances")


def delete_volumes(lab: Lab, *instances: Instance) -> None:
    ec2, names = lab.aws("ec2"), [each.volume for each in instances]
    wait_until(
        lambda: all(each["State"] == "available" for each in ec2.describe_volumes(VolumeIds=names)["Volumes"]),
        WITHIN_S,
        "the volumes to be detached",
    )
    for name in names:
        ec2.delete_volume(VolumeId=name)


def test_a_stopped_majority(cluster: Cluster) -> None:
    with cluster.under_load():
        for each in cluster.lab.instances()[1:]:
            cluster.lab.stop(each.id)
    follow(cluster, takes={"start"})
    assert generations(cluster.lab) == [1]


def test_a_stopped_voter_and_a_terminated_one_whose_zone_is_down(make_lab: MakeLab, tmp_path: Path) -> None:
    cluster = everything_on(make_lab, tmp_path, timing=SHORT_WAIT)
    survivor, stopped, terminated = cluster.lab.instances()
    cluster.lab.change(refusals=[f"zone-down={terminated.zone[-1]}"])
    with cluster.under_load():
        cluster.lab.stop(stopped.id)
        cluster.lab.terminate(terminated.id)
    wait_until(lambda: "Launch" in summary_of(survivor).get("todo", ""), WITHIN_S, "the volume to be overdue", 1)
    assert not follow(cluster, takes={"start", "launch"}).was_warned_of_loss


def test_a_terminated_majority_while_launches_are_suspended(cluster: Cluster) -> None:
    cluster.lab.aws("autoscaling").suspend_processes(AutoScalingGroupName=GROUP, ScalingProcesses=["Launch"])
    with cluster.under_load():
        terminate_together(cluster.lab, *cluster.lab.instances()[1:])
    assert not follow(cluster, takes={"run"}).was_warned_of_loss


def test_the_end_of_all_instances(cluster: Cluster) -> None:
    with cluster.under_load():
        terminate_together(cluster.lab, *cluster.lab.instances())
    assert not follow(cluster, takes={"wait"}).was_warned_of_loss


def test_deleted_volumes(make_lab: MakeLab, tmp_path: Path) -> None:
    """Status says that the bucket has every write before the volumes go."""
    cluster = everything_on(make_lab, tmp_path, timing=SHORT_WAIT)
    before = cluster.lab.instances()
    assert cluster.write()
    wait_until(lambda: summary_of(before[0]).get("backups", {}).get("unsaved_seconds") == 0, WITHIN_S, "no loss", 1)
    scale_to_zero(cluster.lab)
    delete_volumes(cluster.lab, *before)
    cluster.lab.scale(3)
    assert follow(cluster, takes={"run"}).was_warned_of_loss
    assert not cluster.missing()


def test_the_loss_of_the_majority_on_hold(cluster: Cluster) -> None:
    survivor, *lost = cluster.lab.instances()
    assert on_machine(cluster.lab, survivor, "hold", "on", "--why", "forgotten").returncode == 0
    with cluster.under_load():
        terminate_together(cluster.lab, *lost)
    assert not follow(cluster, takes={"run"}, facts={"the hold is no longer needed": ()}).was_warned_of_loss


def test_members_that_die_while_every_agent_is_stopped(cluster: Cluster) -> None:
    for each in cluster.lab.instances():
        stop_agent(cluster.lab, each)
    with cluster.under_load():
        for each in cluster.lab.instances()[:2]:
            cluster.lab.kill_etcd(each.id)
    follow(cluster, takes={"run"})
    assert generations(cluster.lab) == [1]


@pytest.mark.parametrize("awaits_alert", [False, True], ids=["at-once", "after-the-alert"])
def test_a_hung_majority(make_lab: MakeLab, tmp_path: Path, awaits_alert: bool) -> None:
    """The alert of a new instance words the condition differently, and may come before the first step is taken."""
    cluster = everything_on(make_lab, tmp_path, autoscaling={"hung_grace": "0s"})
    RolePolicy(cluster.lab).without("BootInstances")  # a reboot would end the outage without the follower
    with cluster.under_load():
        hung = [cluster.lab.hang(each.id) for each in cluster.lab.instances()[1:]]
    if awaits_alert:
        wait_until(lambda: "hung_grace is off" in str(LabMeans(cluster.lab).status()), WITHIN_S, "the alert")
    follow(cluster, takes={"terminate"}, facts={"beyond repair": hung, "that is impossible": hung})
    assert not cluster.missing()


def test_a_killed_recovery_to_a_point_in_time(cluster: Cluster) -> None:
    """S3 does not take the record, so the command cannot finish before it is killed."""
    lab, first = cluster.lab, cluster.lab.instances()[0]
    point = json.loads(succeeds(cluster.app, "put", "app/point", "x", "-wjson"))["header"]["revision"]

    def is_archived() -> bool:
        listed = json.loads(on_machine(lab, first, "snapshot", "list", "--json").stdout)
        return any(each["last_revision"] >= point for each in listed["points_in_time"])

    with cluster.under_load():
        wait_until(is_archived, WITHIN_S, "the log archive to have the write")
        lab.fault(service="s3", operation="PutObject", match="/generations/000002", hang=True, status=503)
        with recovering(lab, first, "--at", str(point), *SURE):
            wait_until(lambda: sum(bool(etcd_pids(each.id)) for each in lab.instances()) == 1, WITHIN_S, "one member")
    follow(cluster, takes={"run"}, facts={"no longer runs": ()})
    assert generations(lab) == [1]


def test_a_full_database(make_lab: MakeLab, tmp_path: Path) -> None:
    cluster = everything_on(make_lab, tmp_path, etcd={"quota_backend_bytes": "16MiB"})
    numbers = iter(range(1000))

    def is_full() -> bool:
        return "space exceeded" in cluster.root.etcdctl("put", f"flood/{next(numbers)}", "x" * 130_000).stderr

    def free_space(_: Sequence[str]) -> None:
        revision = json.loads(succeeds(cluster.root, "del", "--prefix", "flood/", "-wjson"))["header"]["revision"]
        for words in (f"compact --physical {revision}", "defrag --cluster", "alarm disarm"):
            succeeds(cluster.root, *words.split())

    with cluster.under_load():
        wait_until(is_full, WITHIN_S, "a full database", 0)
    follow(cluster, takes={"run", "repair"}, repairs={"database-full": free_space})


def test_a_replacement_while_the_role_lacks_the_bucket(cluster: Cluster) -> None:
    policy = RolePolicy(cluster.lab)
    whole = policy.statements()
    policy.put([*whole, {"Effect": "Deny", "Action": "s3:*", "Resource": "*"}])
    with cluster.under_load():
        cluster.lab.terminate(cluster.lab.instances()[-1].id)
    follow(cluster, takes={"repair"}, repairs={"unknown-denied": lambda _: policy.put(whole)})
    assert generations(cluster.lab) == [1]


def test_a_bucket_that_was_emptied_while_the_group_had_no_instance(cluster: Cluster) -> None:
    with cluster.under_load():
        scale_to_zero(cluster.lab)
    bucket, prefix = root(cluster.lab)
    everything = [{"Key": prefix + key} for key in keys(cluster.lab)]
    cluster.lab.aws("s3").delete_objects(Bucket=bucket, Delete={"Objects": everything})
    cluster.lab.scale(3)
    follow(cluster, takes={"run"}, facts={"records are gone for good": ()})
    assert generations(cluster.lab) == [1, 2]
    assert not cluster.missing()
