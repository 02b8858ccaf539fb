"""Real etcd whose syncs are really delayed or blocked."""

import statistics
from contextlib import ExitStack, nullcontext

import pytest

from lab.etcd import members
from tests.kit.etcd.slow_syncs import FOR_EVER, syncs_take
from tests.kit.lab.evidence import events
from tests.kit.lab.harness import (
    a_follower,
    decision_of,
    statuses,
    stays,
    stop_agent,
    the_leader,
    voters,
    wait_until,
    wait_whole,
)
from tests.kit.lab.kept_volumes import kept_lab, no_launches
from tests.kit.lab.observation import wait_settled
from tests.kit.lab.recovery import PACE, QUICK, on_machine, report, wait_snapshot
from tests.kit.load import Writer, flood

pytestmark = [pytest.mark.lab, pytest.mark.timeout(600)]

SLOW_S = 0.3
TIMING = {**QUICK["timing"], "leaderless_grace": "10s", "etcd_status_timeout": "2s"}
SETTINGS = {"timing": TIMING, "snapshots": {"interval": "1h", "drill_interval": "0s"}}
"""etcd's own election timeout, within which a slow leader still sends its heartbeats."""


def a_lab(make_lab, **more):
    lab = make_lab(settings={**SETTINGS, **more}, pace=PACE, enforces_iam=True, launch_hook_s=120, terminate_hook_s=120)
    wait_settled(lab, 3)
    wait_until(lambda: {each.lifecycle for each in lab.instances()} == {"InService"}, 60, "all in service")
    return lab


def disk_of(lab, instance, seconds=FOR_EVER, only=None):
    (pid,) = lab.instance(instance.id).etcd_pids
    return syncs_take(seconds, pid, only)


def has_decided(instance, words):
    return any(words in line.get("because", "") for line in events(instance))


def median_write_s(writer, last=20):
    count = len(writer.acknowledged)
    wait_until(lambda: len(writer.acknowledged) >= count + last, 60, "writes")
    return statistics.median(each.took_s for each in writer.acknowledged[-last:])


def test_the_lead_leaves_a_slow_disk(make_lab):
    lab = a_lab(make_lab)
    slow = the_leader(lab)
    with Writer(lab, through=(a_follower(lab).address,), timeout_s=5) as writer, disk_of(lab, slow, SLOW_S):
        before = median_write_s(writer, last=5)
        wait_until(lambda: the_leader(lab).id != slow.id, 85, "another leader", 1)
        after = median_write_s(writer)
    report(f"the median write took {before:.3f} s, and {after:.3f} s after the transfer")
    assert has_decided(slow, "this disk is slow")
    assert after < before / 2
    writer.assert_nothing_lost()


def test_the_lead_stays_if_all_disks_are_slow(make_lab):
    lab = a_lab(make_lab)
    leader = the_leader(lab)
    with Writer(lab, timeout_s=5), ExitStack() as disks:
        for each in lab.instances():
            disks.enter_context(disk_of(lab, each, SLOW_S))
        stays(lambda: not any(has_decided(each, "this disk is slow") for each in lab.instances()), 75, "no transfer", 3)
    assert the_leader(lab).id == leader.id


@pytest.mark.tier("release")
@pytest.mark.every_line
def test_the_lead_leaves_a_hung_database(make_lab):
    lab = a_lab(make_lab)
    sick, healthy = the_leader(lab), a_follower(lab)
    lab.stop_agent(sick.id)
    (database,) = sick.disk.rglob("member/snap/db")
    with Writer(lab, through=(healthy.address,)) as writer, disk_of(lab, sick, only=database):
        wait_until(lambda: any(has_decided(each, "takes over") for each in lab.instances()), 90, "a transfer", 1)
        wait_until(lambda: the_leader(lab).id != sick.id, 30, "another leader")
    writer.assert_nothing_lost()


@pytest.mark.every_line
@pytest.mark.parametrize(("busy", "kept"), [(True, False), (False, False), (False, True)], ids=["busy", "idle", "kept"])
def test_no_member_leaves_beside_a_hung_one(make_lab, busy, kept):
    lab = kept_lab(make_lab, settings=SETTINGS, terminate_hook_s=120) if kept else a_lab(make_lab)
    wait_snapshot(lab, 1)  # one that begins on a hung disk blocks Status, and then no probe is needed
    leader, sick = the_leader(lab), a_follower(lab)
    (healthy,) = (each for each in lab.instances() if each.id not in (leader.id, sick.id))
    with Writer(lab, through=(leader.address,)) if busy else nullcontext(), no_launches(lab), disk_of(lab, sick):
        lab.aws("autoscaling").terminate_instance_in_auto_scaling_group(
            InstanceId=healthy.id, ShouldDecrementDesiredCapacity=False
        )
        waits = "once the other voters have a quorum while" if kept else "no quorum of the other 2 voters works"
        wait_until(lambda: waits in decision_of(healthy).get("because", ""), 60, "the wait")
        wait_until(lambda: f"{sick.id} is stalled" in on_machine(lab, leader, "status").stdout, 90, "status", 2)
        assert healthy.id in statuses(lab)
        assert members.put(leader.address, "writes", "go on", 10) is not None
        assert on_machine(lab, leader, "switchover", "--to", sick.id).returncode == 1
    wait_until(lambda: healthy.id not in statuses(lab), 90, "the member to leave once the disk works")


@pytest.mark.every_line
def test_a_voter_that_stays_stalled_is_replaced(make_lab):
    timing = {**TIMING, "join_timeout": "30s"}
    lab = a_lab(make_lab, timing=timing, autoscaling={"replace_unhealthy": True})
    sick = a_follower(lab)
    with Writer(lab, through=(the_leader(lab).address,)) as writer, disk_of(lab, sick):
        wait_until(lambda: sick.id not in (voters(lab) or {sick.id}), 180, "its removal", 1)
        wait_until(lambda: sick.id not in {each.id for each in lab.instances()}, 180, "the end of its instance", 1)
        wait_whole(lab, 3, 120)
    writer.assert_nothing_lost()


@pytest.mark.every_line
@pytest.mark.root
def test_a_member_takes_writes_after_the_leaders_snapshot_in_an_idle_cluster(make_lab):
    """It looks like a member with a hung disk, and etcd refuses its clients' writes until the next entry."""
    lab = a_lab(make_lab, etcd={"extra": {"snapshot-count": "500"}})
    if lab.status()["cannot_isolate"]:
        pytest.skip(lab.status()["cannot_isolate"])
    leader, behind = the_leader(lab), a_follower(lab)
    stop_agent(lab, behind)
    lab.isolate(behind.id)
    with flood(f"http://{leader.address}:2379") as writes:
        writes.write(12_000, lambda: b"x")
    lab.heal(behind.id)
    wait_until(lambda: "applied snapshot" in (behind.disk / "etcd.log").read_text(), 90, "the leader's snapshot", 1)
    stays(lambda: members.put(behind.address, "key", "value") is None, 3, "etcd's refusal", 1)
    lab.start_agent(behind.id)
    wait_until(lambda: members.put(behind.address, "key", "value"), 60, "a write through that member", 1)
    assert lab.instance(behind.id).etcd_pids == behind.etcd_pids
