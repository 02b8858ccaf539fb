"""Members that move with their volumes: terminations, lost zones, copies, mixed fleets, refreshes and EBS's faults."""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from lab.client import Instance, Lab
from lab.machines.volume_units import LOG
from tests.kit.lab.cluster_bucket import ClusterBucket
from tests.kit.lab.evidence import actions, member_id, quarantined
from tests.kit.lab.fixtures import MakeLab
from tests.kit.lab.group import refresh, terminate_in_group, wait_gone
from tests.kit.lab.harness import a_follower, alert_of, cluster_ids, member_list, statuses, the_leader, wait_until
from tests.kit.lab.kept_volumes import (
    WITHIN_S,
    assert_nothing_lost,
    kept_lab,
    ledger,
    members_by_volume,
    no_launches,
    settings,
    terminate_all_under_load,
    volumes,
    wait_newcomer,
    wait_next_generation,
    wait_retired,
    wait_settled,
)
from tests.kit.lab.mixed_fleet import Versions, runs_this_checkout
from tests.kit.lab.recovery import (
    PACE,
    QUICK,
    TIMING_UNDER_LOAD,
    acted,
    assert_no_recovery,
    generations,
    head,
    on_machine,
    report,
    terminate_together,
    wait_formed,
    wait_snapshot,
)
from tests.kit.lab.shell import type_on
from tests.kit.load import under_load
from tests.kit.manual.pages import Block
from tests.kit.releases import CHECKOUT, Release

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

HOOKS = {"launch_hook_s": 600, "terminate_hook_s": 600}
"""Longer than any wait here, so a test passes only if each hook is completed."""
SHORT_WAIT = settings(volume_wait="10s")
LIGHT_LOAD = 30
NO_RECOVERY_S = 15.0
"""Several times what a proof of loss takes with these timings."""


def member_ids(lab: Lab) -> set[int]:
    return {each.id for each in wait_until(lambda: member_list(lab), 60, "the member list")}


def calls_of(lab: Lab, instance: Instance, *operations: str) -> list[str]:
    """Return the instance's successful calls of these kinds, in order."""
    done = (each for each in lab.calls() if each["caller"] == instance.id and each["status"] == 200)
    return [each["operation"] for each in done if each["operation"] in operations]


# ---- terminations ----------------------------------------------------------------------------------------------------


@pytest.mark.tier("push")
def test_a_member_moves_with_its_volume_and_the_end_of_all_instances_loses_no_write(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab)
    before, lost = members_by_volume(lab), a_follower(lab)
    lab.terminate(lost.id)
    wait_settled(lab)
    assert members_by_volume(lab) == before
    assert lost.address not in lab.addresses()

    outage = terminate_all_under_load(lab, LIGHT_LOAD)
    wait_next_generation(lab, outage)
    assert_nothing_lost(lab, outage.load)
    assert set(volumes(lab)) == set(before)


@pytest.mark.timeout(3600)
def test_twenty_terminations_of_all_instances_under_load_lose_no_write(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab)
    kept, loads = set(volumes(lab)), []
    for _ in range(20):
        outage = terminate_all_under_load(lab)
        wait_next_generation(lab, outage)
        loads.append(outage.load)
        assert_nothing_lost(lab, *loads)
    assert set(volumes(lab)) == kept
    report(f"0 of {sum(len(each.acknowledged) for each in loads)} acknowledged writes lost")


# ---- zones -----------------------------------------------------------------------------------------------------------


def test_with_a_quorum_the_member_of_a_lost_zone_is_replaced_and_its_volume_stays(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab)
    lost = the_leader(lab)
    old = member_id(lost)
    with under_load(lab) as load:
        load.grows()
        lab.change(refusals=[f"zone-down={lost.zone[-1]}"])
        lab.terminate(lost.id)
        wait_settled(lab)
        load.grows()
    assert_nothing_lost(lab, load)
    assert old not in member_ids(lab)
    assert ledger(lab)[lost.volume]["retired"]
    assert (len(volumes(lab)), generations(lab)) == (4, [1])


def test_without_a_quorum_a_lost_zone_is_awaited_until_its_volume_is_excluded(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab, settings=SHORT_WAIT)
    lost = the_leader(lab)
    lab.change(refusals=[f"zone-down={lost.zone[-1]}"])
    outage = terminate_all_under_load(lab, LIGHT_LOAD)

    def alerting() -> Instance | None:
        return next((each for each in lab.instances() if lost.volume in alert_of(each)), None)

    asked = wait_until(alerting, WITHIN_S, "an alert that names the missing volume", every_s=0.5)
    assert lost.zone in alert_of(asked)
    assert_no_recovery(lab, NO_RECOVERY_S)
    assert generations(lab) == [1]
    done = on_machine(lab, asked, "recover", "--exclude", lost.volume, "--why", "its zone is lost", "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    wait_next_generation(lab, outage)
    assert_nothing_lost(lab, outage.load)


def test_a_lost_quorum_recovers_by_itself_when_the_zone_comes_back(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab, asgs=3, settings=SHORT_WAIT)
    lost = the_leader(lab)
    with lab.refusing(f"zone-down={lost.zone[-1]}"):
        outage = terminate_all_under_load(lab, LIGHT_LOAD)
        wait_until(lambda: any(lost.volume in alert_of(each) for each in lab.instances()), WITHIN_S, "an alert", 0.5)
        assert generations(lab) == [1]
    wait_next_generation(lab, outage)
    assert_nothing_lost(lab, outage.load)


def test_a_volume_whose_zone_comes_back_after_the_wait_never_starts_its_member(make_lab: MakeLab) -> None:
    """With one group per zone, no other zone launches a replacement."""
    lab = kept_lab(make_lab, asgs=3, settings=SHORT_WAIT)
    lost = a_follower(lab)
    old = member_id(lost)
    with under_load(lab) as load:
        with lab.refusing(f"zone-down={lost.zone[-1]}"):
            lab.terminate(lost.id)
            wait_retired(lab, lost.volume)
            load.grows()
        wait_settled(lab)
        load.grows()
    assert_nothing_lost(lab, load)
    assert old not in member_ids(lab)
    assert lost.volume in volumes(lab)
    assert generations(lab) == [1]


# ---- copies ----------------------------------------------------------------------------------------------------------


def put_back(lab: Lab, volume: str, snapshot: str) -> str:
    """Replace a volume by one from its EBS snapshot, and return its ID. No instance takes a copy with `created-for`."""
    ec2 = lab.aws("ec2")
    wait_until(lambda: volumes(lab)[volume]["State"] == "available", 60, f"{volume} to be free")
    old = volumes(lab)[volume]
    ec2.delete_volume(VolumeId=volume)
    tags = [{"ResourceType": "volume", "Tags": [each for each in old["Tags"] if "created-for" not in each["Key"]]}]
    made = ec2.create_volume(AvailabilityZone=old["AvailabilityZone"], SnapshotId=snapshot, TagSpecifications=tags)
    return str(made["VolumeId"])


def test_a_volume_from_an_older_snapshot_joins_anew(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab)
    lost = a_follower(lab)
    old, snapshot = member_id(lost), lab.aws("ec2").create_snapshot(VolumeId=lost.volume)["SnapshotId"]
    with under_load(lab) as load:
        load.grows()
        with no_launches(lab):
            lab.terminate(lost.id)
            copy = put_back(lab, lost.volume, snapshot)
        wait_settled(lab)
        load.grows()
    assert_nothing_lost(lab, load)
    (taker,) = (each for each in lab.instances() if each.volume == copy)
    assert old not in member_ids(lab)
    assert quarantined(taker)
    assert generations(lab) == [1]


def test_a_volume_from_an_older_snapshot_does_not_stand_in_for_the_real_one(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab, settings=SHORT_WAIT)
    lost = the_leader(lab)
    snapshot = lab.aws("ec2").create_snapshot(VolumeId=lost.volume)["SnapshotId"]
    with no_launches(lab):
        outage = terminate_all_under_load(lab, LIGHT_LOAD)
        copy = put_back(lab, lost.volume, snapshot)
    wait_until(lambda: any(lost.volume in alert_of(each) for each in lab.instances()), WITHIN_S, "an alert", 0.5)
    (taker,) = (each for each in lab.instances() if each.volume == copy)
    assert (generations(lab), acted(taker, "StartEtcd")) == ([1], [])
    done = on_machine(lab, taker, "recover", "--exclude", lost.volume, "--why", "it was deleted", "--yes")
    assert done.returncode == 0, done.stdout + done.stderr
    wait_next_generation(lab, outage)
    assert_nothing_lost(lab, outage.load)


# ---- a released agent without a kept volume --------------------------------------------------------------------------


def mixed_lab(make_lab: MakeLab, versions: Versions, timing: dict[str, str] = QUICK["timing"]) -> Lab:
    """Return three voters on kept volumes, with a snapshot. The next instances run the release, without one."""
    versions.set_default(CHECKOUT)
    snapshots = {**QUICK["snapshots"], "archive_interval": "0s"}
    chosen = {**QUICK, "snapshots": snapshots, "timing": {**timing, "volume_wait": "20s"}}
    lab = kept_lab(make_lab, **versions.lab, settings=chosen)
    wait_snapshot(lab, 1)
    versions.set_default(versions.released)
    lab.change(kept_volumes=False)
    return lab


def launch_this_checkout(lab: Lab, versions: Versions) -> None:
    versions.set_default(CHECKOUT)
    lab.change(kept_volumes=True)


def test_a_released_agent_that_is_the_last_voter_proves_no_loss(
    release: Release, make_lab: MakeLab, tmp_path: Path
) -> None:
    versions = Versions(release, tmp_path)
    lab = mixed_lab(make_lab, versions)
    before = lab.instances()
    lab.terminate(a_follower(lab).id)
    released = wait_newcomer(lab, before)
    wait_settled(lab)
    assert not runs_this_checkout(released)
    launch_this_checkout(lab, versions)
    kept = [each for each in lab.instances() if each.volume]
    with no_launches(lab):
        lab.freeze(released.id)  # so that only the kept volumes have the last writes
        with under_load(lab, [each.address for each in kept]) as load:
            load.grows()
            terminate_together(lab, *kept)
        lab.kill_etcd(released.id)
        lab.thaw(released.id)
        assert_no_recovery(lab, 2 * NO_RECOVERY_S)
    wait_formed(lab, 2, WITHIN_S)
    wait_settled(lab)
    assert_nothing_lost(lab, load)


def test_a_released_agent_that_starts_after_the_end_of_all_instances_proves_no_loss(
    release: Release, make_lab: MakeLab, tmp_path: Path
) -> None:
    """Six agents take part. On a busy machine, their reports are seldom all less than 4 s old."""
    versions = Versions(release, tmp_path)
    lab = mixed_lab(make_lab, versions, TIMING_UNDER_LOAD)
    with no_launches(lab):
        outage = terminate_all_under_load(lab, LIGHT_LOAD)
    wait_until(lambda: sum(each.agent_listens() for each in lab.instances()) == 3, WITHIN_S, "three released agents")
    assert_no_recovery(lab, 6 * NO_RECOVERY_S)  # the grace is three times as long
    assert generations(lab) == [1]
    launch_this_checkout(lab, versions)
    lab.scale(6)
    wait_formed(lab, 2, WITHIN_S)
    wait_until(lambda: len(statuses(lab)) == 6, WITHIN_S, "six members", every_s=0.5)
    assert outage.load.acknowledged
    assert outage.load.missing(the_leader(lab).address) == []


# ---- orderly termination ---------------------------------------------------------------------------------------------


def test_a_terminating_leader_hands_over_its_leadership_and_then_its_volume(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab, **HOOKS)
    before, terminating = members_by_volume(lab), the_leader(lab)
    with under_load(lab) as load:
        terminate_in_group(lab, terminating)
        wait_gone(lab, terminating, WITHIN_S)
        wait_settled(lab)
        load.grows()
    assert_nothing_lost(lab, load)
    assert members_by_volume(lab) == before
    steps = ("MoveLeader", "StopEtcd", "HandOverVolume", "RemoveMember")
    done = [each["action"] for each in actions(terminating) if each["action"] in steps]
    assert list(dict.fromkeys(done)) == ["MoveLeader", "StopEtcd", "HandOverVolume"]
    last = calls_of(lab, terminating, "DetachVolume", "CompleteLifecycleAction")[-2:]
    assert last == ["DetachVolume", "CompleteLifecycleAction"]
    assert len(volumes(lab)) == 3


def test_a_fleet_that_scales_to_zero_comes_back_with_all_its_data(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab, **HOOKS)
    before = lab.instances()
    with under_load(lab, lab.addresses()) as load:
        load.grows()
        lab.scale(0)
        wait_until(lambda: not lab.instances(), WITHIN_S, "no instances")
    assert [each for each in ledger(lab).values() if each["retired"]] == []
    assert [each for each in before if acted(each, "RemoveMember")] == []
    assert list((lab.folder / "volumes").glob("*/quarantine/*")) == []
    lab.scale(3)
    wait_settled(lab)
    assert_nothing_lost(lab, load)
    assert set(members_by_volume(lab)) == {each.volume for each in before}


def test_released_agents_restore_the_volumes_once_recover_has_written_the_records(
    release: Release, make_lab: MakeLab, tmp_path: Path
) -> None:
    lab = kept_lab(make_lab, **HOOKS, **Versions(release, tmp_path).lab)
    with under_load(lab, lab.addresses()) as load:
        load.grows()
        lab.scale(0)
        wait_until(lambda: not lab.instances(), WITHIN_S, "no instances")
    bucket, s3 = ClusterBucket(lab), lab.aws("s3")
    for each in s3.list_objects_v2(Bucket=bucket.bucket)["Contents"]:
        s3.delete_object(Bucket=bucket.bucket, Key=each["Key"])
    lab.scale(3)
    wait_until(lambda: sum(bool(alert_of(each)) for each in lab.instances()) == 3, WITHIN_S, "three alerts")
    said = recover_on(lab, "--json")
    assert (said["head"], said["generation"], said["wrote"]) == (None, 1, ["generations/000001.json"])
    wait_settled(lab)
    assert head(lab) == 2
    assert_nothing_lost(lab, load)


@pytest.mark.parametrize("number", [1, 2], ids=["the cluster's own", "the next"])
def test_recover_supersedes_an_invalid_record_and_loses_nothing(make_lab: MakeLab, number: int) -> None:
    lab = kept_lab(make_lab)
    with under_load(lab, lab.addresses()) as load:
        load.grows()
    bucket, key = ClusterBucket(lab), f"generations/{number:06d}.json"
    lab.aws("s3").put_object(Bucket=bucket.bucket, Key=bucket.root + key, Body=b"\xff{rotten")
    for each in lab.instances():
        lab.reboot(each.id)
    wait_until(
        lambda: all("agent recover`" in str(alert_of(each)) for each in lab.instances()), WITHIN_S, "three alerts"
    )
    assert recover_on(lab, "--json")["wrote"] == [f"generations/{number + 1:06d}.json"]
    wait_settled(lab)
    terminate_together(lab, *lab.instances())
    wait_formed(lab, number + 2, WITHIN_S)
    wait_settled(lab)
    assert_nothing_lost(lab, load)
    assert bucket.body(key) == b"\xff{rotten"


def recover_on(lab: Lab, *words: str) -> dict[str, object]:
    command = f"etcd-asg-agent recover --yes {' '.join(words)} 2>/dev/null"
    return json.loads(type_on(lab, "any", Block("", command)))


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("launches_first", [False, True], ids=["terminates first", "launches first"])
def test_a_refresh_to_kept_volumes_and_back_loses_no_write(make_lab: MakeLab, launches_first: bool) -> None:
    lab = kept_lab(make_lab, kept_volumes=False, **HOOKS)
    cluster = cluster_ids(lab)
    with under_load(lab) as load:
        for kept in (True, False):
            lab.change(kept_volumes=kept)
            refresh(lab, launches_first=launches_first, SkipMatching=True)
            wait_settled(lab)
            assert [bool(each.volume) for each in lab.instances()] == [kept] * 3
            load.grows()
    assert_nothing_lost(lab, load)
    assert (cluster_ids(lab), generations(lab)) == (cluster, [1])
    wait_retired(lab, *ledger(lab))


# ---- EBS's faults ----------------------------------------------------------------------------------------------------


def test_a_member_waits_for_a_stuck_attachment_and_then_moves(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab)
    before, instances, lost = members_by_volume(lab), lab.instances(), a_follower(lab)
    with under_load(lab) as load:
        with lab.refusing("stuck-attaching"):
            lab.terminate(lost.id)
            new = wait_newcomer(lab, instances)
            wait_until(lambda: calls_of(lab, new, "AttachVolume"), WITHIN_S, "the request to attach")
            load.grows(300)
            assert lab.instance(new.id).agent_starts == 0
            assert member_ids(lab) == set(before.values())
        wait_settled(lab)
    assert_nothing_lost(lab, load)
    assert members_by_volume(lab) == before


def test_a_stuck_detach_does_not_hold_the_terminating_instance(make_lab: MakeLab) -> None:
    lab = kept_lab(make_lab, **HOOKS)
    terminating = a_follower(lab)
    with under_load(lab) as load:
        with lab.refusing("stuck-detaching"):
            terminate_in_group(lab, terminating)
            wait_gone(lab, terminating, 400)
        wait_settled(lab)
        load.grows()
    assert_nothing_lost(lab, load)
    assert [each for each in lab.calls() if "Force=true" in each["resource"]] == []


def test_slow_and_lagging_ebs_with_a_taken_device_name_loses_no_write(make_lab: MakeLab) -> None:
    slow = replace(PACE, creating_s=2, attaching_s=2, detaching_s=2, releasing_s=15, volume_lag_s=3)
    lab = kept_lab(make_lab, settings=settings(volume_wait="45s"), pace=slow, refusals=("device-taken",))
    before = set(members_by_volume(lab))
    outage = terminate_all_under_load(lab, LIGHT_LOAD)
    wait_next_generation(lab, outage)
    assert_nothing_lost(lab, outage.load)
    assert set(volumes(lab)) == set(members_by_volume(lab)) == before


@pytest.mark.parametrize("fault", ["volume-limit", "volume-error", "stuck-creating", "attachment-limit"])
def test_an_instance_gets_its_volume_once_the_fault_ends(make_lab: MakeLab, fault: str) -> None:
    lab = make_lab(instances=1, kept_volumes=True, enforces_iam=True, pace=PACE, settings=QUICK, refusals=(fault,))
    operation = "AttachVolume" if fault == "attachment-limit" else "CreateVolume"
    wait_until(lambda: any(each["operation"] == operation for each in lab.calls()), WITHIN_S, operation)
    (instance,) = lab.instances()
    assert (instance.volume, instance.agent_starts) == ("", 0)
    lab.change(refusals=[])
    wait_settled(lab, 1)
    report((instance.folder / LOG).read_text())
    assert [each["State"] for each in volumes(lab).values() if each["State"] != "error"] == ["in-use"]
