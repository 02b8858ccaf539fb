"""A hold raises the alarm once it has lasted for four hours, unless it waits by design."""

import re
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import Group
from agent.model.hold import Hold, from_tag
from agent.summary.alarm import alarming
from agent.summary.values import Health
from tests.kit.checkout import ROOT
from tests.kit.examples import cluster as ex
from tests.kit.examples.cluster import A, B, C
from tests.summary.problems.handover_scenes import scene_with
from tests.summary.scene import Scene

HOUR = 3600


def in_the_bucket(scene: Scene) -> None:
    scene.aws.put(Hold("anna", "maintenance", scene.now))


def on_the_group(scene: Scene, value: str | None = "maintenance") -> None:
    scene.listing = replace(scene.listing, groups=(Group("group", 3, hold=from_tag(value, "the group")),))


def on_an_instance(scene: Scene) -> None:
    *others, last = scene.listing.instances
    scene.listing = replace(scene.listing, instances=(*others, replace(last, hold=from_tag("maintenance", C))))


def alarms_after(scene: Scene, seconds: float) -> bool:
    """Let the time pass, and every agent read AWS. Return whether B's agent raises the alarm for a hold."""
    scene.passes(seconds)
    for name in (A, B, C):
        example = ex.a_healthy_three(name).seeing(fleet=scene.listing, hold=scene.aws.bucket.hold())
        scene.plays(replace(example, memory=replace(example.memory, ec2=type(example.memory.ec2)())))
    for name in (B, A, C):
        scene.summary(name)
    return any("hold" in problem.what for problem in alarming(scene.summary(B)))


@pytest.mark.parametrize("sets_a_hold", [in_the_bucket, on_the_group, on_an_instance])
def test_a_hold_counts_after_the_time_of_its_alert_and_keeps_its_label(scene: Scene, sets_a_hold) -> None:
    (hours,) = re.findall(r"alert: EtcdHoldForgotten\n.*\n *for: (\d+)h", (ROOT / "docs/alerts.yaml").read_text())
    alarms_after(scene, HOUR)
    sets_a_hold(scene)
    assert not alarms_after(scene, 0)
    assert not alarms_after(scene, int(hours) * HOUR - 60)
    assert alarms_after(scene, 60)

    summary = scene.summary()
    assert summary.health is Health.HEALTHY
    assert "(4 h)" in summary.verdict
    assert "no longer needed" in summary.todo
    assert "waiting-hold" in scene.exported()
    assert sum(change.text.startswith("on hold by") for change in summary.changes) == 1


def test_a_tags_time_outlasts_the_restart_of_each_agent(scene: Scene) -> None:
    on_the_group(scene)
    alarms_after(scene, 0)
    for name in (A, B, C):
        scene.restarts(name)
        assert not alarms_after(scene, HOUR)
    assert alarms_after(scene, HOUR)


def test_a_tag_that_is_set_again_gets_its_whole_time(scene: Scene) -> None:
    for value in ("maintenance", None, "maintenance"):
        on_the_group(scene, value)
        alarms_after(scene, 3 * HOUR)
    assert not alarms_after(scene, 3 * HOUR)


@pytest.mark.parametrize("head", [None, ex.TIMEOUT], ids=["an empty bucket", "an unread bucket"])
def test_a_group_that_waits_for_adopt_or_as_a_second_site_never_counts(head) -> None:
    scene = scene_with(None, (), (), head=head, snapshots=())
    scene.summary(watched=False)
    scene.passes(timedelta(days=30).total_seconds())
    summary = scene.summary(watched=False)
    assert summary.holds
    assert [problem for problem in alarming(summary) if "hold" in problem.what] == []
