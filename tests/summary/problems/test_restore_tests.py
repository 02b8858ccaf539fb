"""`status` says why a restore test did not pass, and shows an overdue one when the alert EtcdDrillOld does."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import msgspec
import pytest

from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult
from agent.summary import wording
from agent.summary.problems import restore_tests
from agent.summary.values import Health, Summary
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import NOW, A, B, C
from tests.summary.scene import Scene

DAY = timedelta(days=1)
OVERDUE = ["EtcdDrillOld"]


def last_tested(ago: timedelta | None, result: str = "passed", every: timedelta = DAY, **seen: Any) -> Scene:
    scene = Scene(first_rounds=False)
    scene.aws.sim.empty_bucket("drills/")
    if ago is not None:
        record = RestoreTestRecord(ex.snapshot_name(), B, RestoreTestResult(result), "what it found", 1.0)
        scene.aws.put(replace(record, age_seconds=ago.total_seconds()))
    for each in (A, B, C):
        example = ex.a_healthy_three(each).with_policy(drill_interval=every)
        scene.plays(example.seeing(hold=None, snapshots=scene.listed, **seen))
    return scene


def entries(scene: Scene) -> list[str | None]:
    return [each.entry for each in scene.summary().problems]


def test_an_old_restore_test_is_a_problem_that_does_not_degrade() -> None:
    scene = last_tested(90 * DAY)
    s = scene.summary()
    assert s.verdict.startswith("Healthy, but no restore test has run since ")
    assert s.health is Health.HEALTHY
    assert [each.command for each in s.advice] == [("etcd-asg-agent", "snapshot", "drill")]
    assert scene.exported() == {"EtcdDrillOld"}


@pytest.mark.parametrize(
    ("every", "limit"), [(DAY / 24, 2 * DAY), (DAY, 2 * DAY), (7 * DAY, 14 * DAY)], ids=["hourly", "daily", "weekly"]
)
def test_it_is_overdue_after_twice_the_interval_and_at_least_two_days(every: timedelta, limit: timedelta) -> None:
    assert entries(last_tested(limit, every=every)) == []
    assert entries(last_tested(limit + timedelta(minutes=1), every=every)) == OVERDUE


def test_a_skipped_test_counts_as_none() -> None:
    s = last_tested(timedelta(minutes=1), "skipped").summary()
    assert s.verdict == "Healthy, but the last restore test was skipped."


@pytest.mark.parametrize(
    ("result", "ending"), [("failed", "ago: what it found"), ("skipped", "ago: what it found"), ("passed", "ago")]
)
def test_a_test_that_did_not_pass_shows_its_reason(result: str, ending: str) -> None:
    s = last_tested(timedelta(minutes=10), result).summary()
    assert dict(wording.facts(s))["restore test"].text.endswith(ending)


def test_a_failure_without_a_reason_points_to_the_history() -> None:
    document = msgspec.to_builtins(last_tested(timedelta(minutes=10), "failed").summary())
    del document["backups"]["restore_test"]["snapshot"], document["backups"]["restore_test"]["reason"]
    s = msgspec.convert(document, Summary)
    assert [each.what for each in restore_tests.failed(s)] == ["the last restore test failed"]
    assert dict(wording.facts(s))["restore test"].text.endswith("`etcd-asg-agent history` says why")


@pytest.mark.parametrize(("instance", "tested_on"), [(B, B), (ex.D, A)], ids=["a member", "replaced since"])
def test_an_instance_that_cannot_restore_is_named_and_no_snapshot_is_blamed(instance: str, tested_on: str) -> None:
    scene = last_tested(None)
    failed = RestoreTestResult.FAILED
    scene.aws.put(RestoreTestRecord(ex.snapshot_name(), instance, failed, "no etcdutl", 1.0, instance_at_fault=True))
    s = scene.summary()
    assert s.verdict == f"Degraded: {instance} cannot restore a snapshot, so a recovery would fail there."
    assert dict(wording.facts(s))["restore test"].text.endswith("no etcdutl")
    assert [(each.command, each.instances) for each in s.advice if each.command] == [
        (("etcd-asg-agent", "snapshot", "drill"), (tested_on,))
    ]


def test_a_failed_test_is_only_one_problem() -> None:
    assert entries(last_tested(90 * DAY, "failed")) == ["EtcdDrillFailed"]


@pytest.mark.parametrize(("ago", "result"), [(90 * DAY, "passed"), (DAY, "skipped"), (None, "")])
def test_nothing_is_overdue_if_the_tests_are_off(ago: timedelta | None, result: str) -> None:
    assert entries(last_tested(ago, result, every=timedelta(0))) == []


@pytest.mark.parametrize(("minutes", "expected"), [(59, []), (61, OVERDUE)])
def test_the_first_test_may_take_an_hour(minutes: int, expected: list[str]) -> None:
    head = replace(ex.record(A, B, C), created_at=NOW - timedelta(minutes=minutes))
    assert entries(last_tested(None, head=head)) == expected


def test_no_test_is_advised_without_a_snapshot_or_a_quorum() -> None:
    empty = last_tested(None)
    empty.has_snapshots()
    empty.quiet_round(B, snapshots=())
    assert entries(empty) == ["EtcdNoSnapshot", "EtcdBackupsVanished"]
    down = last_tested(90 * DAY)
    down.loses(A)
    down.loses(C)
    assert entries(down) == ["EtcdNoQuorum"]


def test_each_step_after_a_failure_says_what_it_does() -> None:
    assert [step.what for step in last_tested(DAY, "failed").summary().advice] == [
        "it marks damaged snapshots as bad",
        "it takes a snapshot, or says why it cannot",
        "it tests the newest snapshot",
    ]
