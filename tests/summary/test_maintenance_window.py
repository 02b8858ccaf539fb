"""Each agent says when the defragmentations are due that the leader's agent keeps for the maintenance window."""

from datetime import timedelta

import pytest

from agent.summary import wording
from agent.summary.values import AgentState, Health
from agent.telemetry.gauges import SUMMARY_GAUGES
from tests.kit.examples.cluster import NOW, A, C
from tests.kit.examples.databases import outside_the_window, sized

(GAUGE,) = (gauge for gauge in SUMMARY_GAUGES if gauge.name == "defragmentation_waits")


@pytest.fixture
def leads(scene):
    """Play a round of the leader's agent. Only that agent has the setting."""
    del scene.agents[A]
    return scene.plays


def lines(summary):
    return [line.text for label, line in wording.facts(summary) if label == "maintenance"]


def test_a_follower_says_when_the_work_is_due_and_keeps_the_alert_quiet(scene, leads):
    leads(outside_the_window())
    summary = scene.summary()
    assert lines(summary) == ["defragmenting 3 members is due at 13:00:00 UTC, in 59 min (window 13:00-13:30)"]
    assert (summary.health, summary.problems) == (Health.HEALTHY, ())
    assert GAUGE.value(summary)


def test_the_time_is_corrected_if_the_leaders_clock_is_wrong(scene, leads):
    scene.clocks[A] = timedelta(minutes=20)
    leads(outside_the_window())
    assert scene.summary().defragmentation.due_at == NOW + timedelta(minutes=40)


def test_a_missed_window_is_named_and_ends_the_quiet(scene, leads):
    scene.passes(7200)
    leads(outside_the_window())
    summary = scene.summary()
    due, missed = lines(summary)
    assert "due at 2026-01-02 13:00:00 UTC" in due
    assert "runbook EtcdDatabaseFragmented" in missed
    assert not GAUGE.value(summary)


def test_a_member_that_cannot_wait_ends_the_quiet(scene, leads):
    leads(outside_the_window().answering(C, sized(C, 1800, 100)))
    summary = scene.summary()
    assert summary.defragmentation.instances == ("i-a", "i-b")
    assert not GAUGE.value(summary)


@pytest.mark.parametrize("change", ["silent", "outdated", "no longer leads"])
def test_only_a_recent_view_of_the_present_leader_counts(scene, leads, change):
    leads(outside_the_window())
    if change == "silent":
        scene.states[A] = AgentState.UNKNOWN
    elif change == "outdated":
        scene.passes(31)
    else:
        for name in scene.answers:
            scene.reports(name, leader=scene.answers[C].member_id)
    summary = scene.summary()
    assert not lines(summary)
    assert not GAUGE.value(summary)
