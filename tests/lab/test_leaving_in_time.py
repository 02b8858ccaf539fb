"""Spot notices, hooks that are shorter than the work, and whole rotations: who goes is out in time, or is kept."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

import pytest

from agent.lab.client import Instance, Lab
from tests.lab.conftest import MakeLab
from tests.lab.evidence import quarantined
from tests.lab.harness import Writer, leader, member_list, voters, wait_until, wait_whole
from tests.lab.losing import (
    PACE,
    QUICK,
    acted,
    keys_on_disk,
    manifests,
    roles,
    tell,
    terminate_for_good,
    under_load,
)
from tests.lab.shelf import Shelf
from tests.lab.test_leaving import is_gone, let_go, wait_let_in
from tests.lab.watching import Watch, answering_voters, deeds

pytestmark = [pytest.mark.lab, pytest.mark.timeout(400)]

STEADY_S = 6
"""etcd refuses to remove a voter before the others have been connected for 5 s."""

SHORTEST_HOOK_S = 30
"""Auto Scaling takes no shorter heartbeat timeout."""


def lab_with_hooks(make_lab: MakeLab, timeout_s: int = 120, instances: int = 3, **wanted: Any) -> Lab:
    """Members in a group with both hooks, who were let in: voters, and a spare where their number is even."""
    wanted = {"settings": QUICK, "pace": PACE, **wanted}
    lab = make_lab(launch_hook_s=timeout_s, terminate_hook_s=timeout_s, instances=instances, **wanted)
    wait_until(lambda: is_let_in(lab, instances), 60, f"{instances} members to be let in")
    return lab


def is_let_in(lab: Lab, size: int) -> bool:
    found = member_list(lab) or ()
    return len(found) == len(in_service(lab)) == size and len(voters(lab) or ()) == (size if size % 2 else size - 1)


def the_leader(lab: Lab) -> Instance:
    wait_until(lambda: leader(lab), 20, "a leader")
    found = leader(lab)
    assert found is not None
    return found


def wait_gone(lab: Lab, instance: Instance, within_s: float = 60) -> None:
    wait_until(lambda: is_gone(lab, instance), within_s, f"{instance.id} to be gone", every_s=0.05)


# ---- EC2 takes spot instances back ----------------------------------------------------------------------------------


@pytest.mark.long
def test_with_five_seconds_left_the_leader_hands_over_and_is_out(make_lab: MakeLab) -> None:
    lab = make_lab(settings=QUICK, pace=PACE)
    wait_whole(lab, 3)
    taken, since = the_leader(lab), datetime.now(UTC)
    with Writer(lab) as writer:
        time.sleep(STEADY_S)
        lab.interrupt(taken.id, seconds=5)
        wait_until(lambda: taken.id not in (voters(lab) or {taken.id}), 10, "the leader to be out", every_s=0.05)
        wait_gone(lab, taken)
        wait_whole(lab, 3)
    writer.assert_nothing_lost()
    assert [each.instance for each in deeds(lab, since, "MoveLeader")] == [taken.id]
    removed = acted(taken, "RemoveMember")
    assert removed, "its etcd may have ended before the answer came"
    assert datetime.fromisoformat(removed[0]["time"]) - since < timedelta(seconds=STEADY_S + 5)
    assert not acted(taken, "CompleteHook"), "there is none"
    assert not acted(taken, "HeartbeatHook")
    print(f"5 s: longest time without a write {writer.longest_gap_s():.2f} s, failed {len(writer.failed)}")  # noqa: T201


@pytest.mark.long
def test_with_two_minutes_left_a_spare_takes_the_vote_first(make_lab: MakeLab) -> None:
    lab = make_lab(settings=QUICK, pace=PACE, instances=4)
    wait_until(lambda: len(voters(lab) or ()) == 3 and len(member_list(lab) or ()) == 4, 60, "three voters and a spare")
    taken, since = the_leader(lab), datetime.now(UTC)
    with Watch(lab) as watch, Writer(lab) as writer:
        time.sleep(1)
        lab.interrupt(taken.id, seconds=120)
        wait_until(lambda: taken.id not in (voters(lab) or {taken.id}), 30, "it to be out")
        out_after = (datetime.now(UTC) - since).total_seconds()
        wait_gone(lab, taken, 130)
        wait_until(lambda: len(voters(lab) or ()) == 3, 60, "three voters")
    writer.assert_nothing_lost()
    assert [each.action for each in deeds(lab, since, "MoveLeader", "PromoteMember")][:2] == [
        "MoveLeader",
        "PromoteMember",
    ]
    assert min(len(seen.voters) for seen in watch.seen) >= 3
    print(f"120 s: out after {out_after:.1f} s, longest without a write {writer.longest_gap_s():.2f} s")  # noqa: T201


@pytest.mark.long
def test_three_that_are_taken_at_once_leave_everything_in_the_bucket(make_lab: MakeLab) -> None:
    """Nobody comes to take over: the last voter stops 45 s before its end."""
    lab = make_lab(settings=QUICK, pace=PACE)
    wait_whole(lab, 3)
    first = lab.instances()
    lab.aws("autoscaling").suspend_processes(AutoScalingGroupName="lab", ScalingProcesses=["Launch"])
    with Writer(lab) as writer:
        for each in first:
            lab.interrupt(each.id, seconds=60)
        for each in first:
            wait_gone(lab, each, 90)
    lab.aws("autoscaling").resume_processes(AutoScalingGroupName="lab")
    wait_whole(lab, 3)
    assert writer.acknowledged
    writer.assert_nothing_lost()
    assert Shelf(lab).head() == 2


# ---- hooks ----------------------------------------------------------------------------------------------------------


@pytest.mark.long
def test_a_hook_that_is_shorter_than_the_work_is_kept(make_lab: MakeLab) -> None:
    lab = lab_with_hooks(make_lab, SHORTEST_HOOK_S)
    found = roles(lab)
    with Writer(lab) as writer:
        lab.stop(found.one.id)
        let_go(lab, found.other)
        time.sleep(SHORTEST_HOOK_S * 1.5)
        assert not is_gone(lab, found.other), "without it the leader has no quorum"
        assert acted(found.other, "HeartbeatHook")
        lab.start_again(found.one.id)
        wait_gone(lab, found.other)
        wait_let_in(lab, 3)
    writer.assert_nothing_lost()
    tell(f"longest time without a write {writer.longest_gap_s():.2f} s, failed {len(writer.failed)}")


@pytest.mark.long
@pytest.mark.parametrize("whose", ["the agent's own", "an operator's"])
def test_a_hook_that_is_completed_twice_is_no_error_and_the_other_hook_is_completed_too(
    make_lab: MakeLab, whose: str
) -> None:
    """The group has two. The first completion is an operator's, or one whose answer is lost."""
    lab = lab_with_hooks(make_lab)
    leaves, autoscaling, group = the_leader(lab), lab.aws("autoscaling"), {"AutoScalingGroupName": "lab"}
    ending = "autoscaling:EC2_INSTANCE_TERMINATING"
    autoscaling.put_lifecycle_hook(**group, LifecycleHookName="z", LifecycleTransition=ending, HeartbeatTimeout=120)
    since, completes = lab.last_call(), {"service": "autoscaling", "operation": "CompleteLifecycleAction"}
    with Writer(lab) as writer:
        if whose == "the agent's own":
            lab.fault(**completes, caller=leaves.id, status=500, after=True, times=1)
            let_go(lab, leaves)
        else:
            with lab.injecting(**completes, caller=leaves.id, status=500):
                let_go(lab, leaves)
                wait_until(lambda: lab.instance(leaves.id).lifecycle == "Terminating:Wait", 20, "the hooks to wait")
                which = {**group, "LifecycleHookName": "terminating", "InstanceId": leaves.id}
                autoscaling.complete_lifecycle_action(**which, LifecycleActionResult="CONTINUE")
                wait_until(lambda: completions(lab, since, leaves), 30, "a completion that fails")
        wait_gone(lab, leaves)
        wait_let_in(lab, 3)
    writer.assert_nothing_lost()
    said = completions(lab, since, leaves)
    assert 500 in said
    assert said[-2:].count(200) == said[-2:].count(400) == 1, "one was completed, the other had been"
    assert not [each for each in acted(leaves, "CompleteHook") if each["outcome"] == "refused"]


def completions(lab: Lab, since: int, instance: Instance) -> list[int]:
    """What Auto Scaling answered to this instance's agent."""
    calls = [each for each in lab.calls(since) if each["operation"] == "CompleteLifecycleAction"]
    return [each["status"] for each in calls if each["caller"] == instance.id]


@pytest.mark.long
def test_an_instance_that_never_joined_is_let_go_at_once(make_lab: MakeLab) -> None:
    """No learner slot for it: it waits, and holds nothing."""
    lab = lab_with_hooks(make_lab)
    before = {each.id for each in lab.instances()}
    with Writer(lab) as writer:
        with lab.injecting(service="s3"):  # it can join nothing, and founds nothing
            lab.scale(4)
            newcomer = wait_until(
                lambda: next((each for each in lab.instances() if each.id not in before and each.agent_starts), None),
                30,
                "a newcomer",
            )
            assert newcomer is not None
            let_go(lab, newcomer)
            wait_gone(lab, newcomer, 40)
        lab.scale(3)
    writer.assert_nothing_lost()
    assert voters(lab) == before
    assert writer.longest_gap_s() < 1, "nobody noticed"


@pytest.mark.long
@pytest.mark.parametrize("trouble", [{"status": 503}, {"hang": True}], ids=["refuses", "hangs"])
def test_a_survivor_of_a_lost_quorum_is_kept_until_its_rescue_is_in_the_bucket(
    make_lab: MakeLab, trouble: dict[str, Any]
) -> None:
    lab = lab_with_hooks(make_lab, SHORTEST_HOOK_S)
    found = roles(lab)
    survivor = found.one
    with under_load(lab) as load:
        load.grows(100)
        terminate_for_good(lab, found.leader, found.other)
        with lab.injecting(service="s3", operation="PutObject", match=".db.zst", times=1_000_000, **trouble):
            let_go(lab, survivor)
            time.sleep(SHORTEST_HOOK_S * 1.3)
            assert not is_gone(lab, survivor), "what it holds is nowhere else"
            assert not any(each.get("rescued") for each in manifests(lab, 1))
        wait_gone(lab, survivor, 90)
        on_disk = data_keys(survivor)
    assert any(each.get("rescued") for each in manifests(lab, 1))
    wait_whole(lab, 3, 90)
    missing = load.missing(lab.addresses()[0])
    tell(f"{len(load.acknowledged)} writes were acknowledged, {len(missing)} of them only by the two that are gone")
    assert not [each for each in missing if each.key in on_disk]
    assert acted(survivor, "HeartbeatHook")


def data_keys(instance: Instance) -> set[str]:
    """Of all that is on its disk, in place or set aside."""
    folders = [instance.disk / "data", *(each / "data" for each in quarantined(instance))]
    return {key for folder in folders if (folder / "member").exists() for key in keys_on_disk(folder)}


# ---- rotations ------------------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Rotation:
    """What a client saw of it, and how many voters there were at least."""

    handovers_s: list[float]
    longest_gap_s: float
    failed: int
    fewest_voters: int


def rotated(lab: Lab, end: Callable[[Instance], object]) -> Rotation:
    """The leader last, each time when three are whole again."""
    wait_whole(lab, 3)
    with answering_voters(lab) as counts, Writer(lab) as writer:
        time.sleep(1)
        for each in sorted(lab.instances(), key=lambda each: each == leader(lab)):
            end(each)
            wait_gone(lab, each)
            wait_whole(lab, 3)
        time.sleep(1)
    writer.assert_nothing_lost()
    return Rotation(writer.handovers_s(), writer.longest_gap_s(), len(writer.failed), min(counts))


@pytest.mark.long
def test_a_rotation_by_hooks_beside_the_same_by_sigkill(make_lab: MakeLab) -> None:
    killed = make_lab(settings=QUICK, pace=PACE)
    by_sigkill = rotated(killed, lambda each: killed.terminate(each.id))
    hooked = lab_with_hooks(make_lab)
    by_hooks = rotated(hooked, lambda each: let_go(hooked, each))
    for how, seen in {"SIGKILL": by_sigkill, "hooks": by_hooks}.items():
        tell(f"by {how}: {sum(seen.handovers_s):.2f} s without a write at {len(seen.handovers_s)} handovers; {seen}")
    assert max(by_hooks.handovers_s) < 1.0
    assert by_hooks.fewest_voters >= 2, "one is replaced at a time"


@pytest.mark.long
@pytest.mark.parametrize("fleet_interval", ["2s", "60s"])
def test_a_refresh_that_launches_first_never_has_fewer_than_three_voters(
    make_lab: MakeLab, fleet_interval: str
) -> None:
    """Even though an agent dies in the middle of it. A fleet is looked at once a minute, unless somebody sets that."""
    timing = {**QUICK["timing"], "fleet_interval": fleet_interval}
    lab = lab_with_hooks(make_lab, settings={**QUICK, "timing": timing})
    first = lab.instances()
    with Watch(lab) as watch, Writer(lab) as writer:
        for number, each in enumerate(first):
            lab.scale(4)
            wait_until(lambda: len(in_service(lab)) == 4, 60, "the fourth to be let in")
            autoscaling = lab.aws("autoscaling")
            autoscaling.terminate_instance_in_auto_scaling_group(
                InstanceId=each.id, ShouldDecrementDesiredCapacity=True
            )
            if number == 1:
                lab.kill_agent(next(other.id for other in lab.instances() if other.id != each.id))
            wait_gone(lab, each)
            wait_let_in(lab, 3)
    writer.assert_nothing_lost()
    assert not {each.id for each in first} & {each.id for each in lab.instances()}
    fewest = min(len(seen.voters) for seen in watch.seen)
    tell(f"launch-first: longest time without a write {writer.longest_gap_s():.2f} s, fewest voters {fewest}")
    assert fewest >= 3


def in_service(lab: Lab) -> list[Instance]:
    return [each for each in lab.instances() if each.lifecycle == "InService"]


# ---- warm pools -----------------------------------------------------------------------------------------------------


@pytest.mark.long
def test_what_goes_to_a_warm_pool_joins_nothing(make_lab: MakeLab) -> None:
    lab = make_lab(settings=QUICK, pace=PACE)
    wait_whole(lab, 3)
    lab.change(pace={"boot_s": 2.0})  # its IMDS says where it goes before its agent asks
    before = {each.id for each in lab.instances()}
    lab.scale(4)
    found = wait_until(lambda: [each for each in lab.instances() if each.id not in before and each.powered], 20, "it")
    lab.imds(found[0].id, "meta-data/autoscaling/target-lifecycle-state", "Warmed:Stopped")
    time.sleep(10)
    assert voters(lab) == before
    assert len(member_list(lab) or ()) == 3
    lab.imds_restore(found[0].id, "meta-data/autoscaling/target-lifecycle-state")
    wait_until(lambda: len(member_list(lab) or ()) == 4, 30, "it to join once it is wanted")
