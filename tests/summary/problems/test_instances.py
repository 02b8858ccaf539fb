"""A disk that fills up and a clock that drifts are named before they stop anything."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.host.disk import EtcdStopped
from agent.summary import wording
from agent.summary.values import Health
from tests.kit.examples.cluster import SILENT, A, B, C
from tests.kit.examples.successors import FIT


def disk(free_mib, of_gib=10):
    return replace(FIT, free_bytes=free_mib << 20, disk_bytes=of_gib and of_gib << 30)


@pytest.mark.parametrize(
    ("found", "database_mib", "is_low"),
    [
        (disk(1100), 1, False),
        (disk(1000), 1, True),
        (disk(1100), 1000, True),
        (disk(3000, of_gib=500), 1, False),
        (disk(200, of_gib=None), 1, True),
        (replace(FIT, free_bytes=None), 1, False),
        (replace(disk(600), scratch_bytes=2000 << 20), 1000, False),
    ],
    ids=["a tenth", "less", "no room to defragment", "a large disk", "no size", "unknown", "during a restore test"],
)
def test_low_disk_space_is_a_warning(scene, found, database_mib, is_low):
    scene.quiet_round(C, installation=found)
    scene.reports(C, db_size_bytes=database_mib << 20)
    assert scene.exported() - {"instance-too-small"} == ({"disk-low"} if is_low else set())
    assert scene.summary().health is Health.HEALTHY


def test_a_disk_without_room_for_the_log_degrades_the_cluster_until_it_has_room(scene):
    scene.quiet_round(C, installation=replace(disk(10), scratch_bytes=2000 << 20))
    s = scene.summary()
    assert s.verdict == "Degraded: disk space is low on i-c, so etcd may stop at any write: 10 MiB free."
    assert s.advice[0].instances == (C,)
    scene.quiet_round(C, Decision(AlertOperator("make room", Reason.DISK_FULL), "full", "heal"), installation=disk(0))
    assert [each.entry for each in scene.summary().problems] == ["disk-full"]
    scene.quiet_round(C, installation=disk(5000))
    assert not scene.summary().problems


@pytest.mark.parametrize(("full", "todo"), [(C, "Make room"), (A, "Wait")])
def test_no_wait_is_advised_for_an_etcd_whose_disk_is_full(scene, full, todo):
    scene.quiet_round(C, process=EtcdStopped(1), local=SILENT, installation=disk(0 if full == C else 5000))
    scene.quiet_round(A, installation=disk(0 if full == A else 5000))
    scene.answers[C] = SILENT
    assert scene.summary().todo.startswith(todo)


MOUNTED = replace(FIT, problem="data is a mount point: mount it above", stops_any_start=True)


def test_what_would_stop_a_recovery_is_a_warning_until_it_is_corrected(scene):
    scene.quiet_round(A, installation=MOUNTED)
    scene.quiet_round(B, installation=replace(FIT, problem="there is no etcdutl"))
    scene.quiet_round(C, installation=MOUNTED)
    summary = scene.summary()
    assert {problem.what for problem in summary.problems} == {
        "a rejoin or a recovery would fail on i-a and i-c: data is a mount point: mount it above",
        "a recovery would fail on i-b: there is no etcdutl",
    }
    assert summary.health is Health.HEALTHY, "scripts wait for `status --check`"
    assert scene.exported() == {"EtcdCannotHeal"}

    for each in (A, B, C):
        scene.quiet_round(each, installation=FIT)
    assert not scene.summary().problems


def test_a_fault_that_the_agent_has_met_is_not_forecast_too(scene):
    scene.quiet_round(A, installation=replace(MOUNTED, etcd_version="", problem="there is no etcd"))
    alert = Decision(AlertOperator("replace it", Reason.DISK_FAILS), "read-only", "heal")
    scene.quiet_round(C, alert, installation=MOUNTED)
    assert [each.entry for each in scene.summary().problems] == ["disk-fails"]


def test_an_alert_about_something_else_does_not_hide_the_forecast(scene):
    alert = Decision(AlertOperator("use another bucket", Reason.UNSOUND_BUCKET), "it ignores conditions", "heal")
    scene.quiet_round(C, alert, installation=MOUNTED)
    assert any(f"would fail on {C}" in each.what for each in scene.summary().problems)


TWO = "2 clocks are off: the clock"


@pytest.mark.parametrize(
    ("ahead", "s3_ahead", "what", "suspects"),
    [
        ({A: 4, C: -4}, None, None, None),
        ({C: 40}, None, "the clock on i-c is 40 s ahead of i-b's", (C,)),
        ({A: 40, C: 40}, None, "the clock on i-b is 40 s behind i-a's", (B,)),
        ({A: 40, C: -40}, None, f"{TWO} on i-a is 40 s ahead of i-b's, and on i-c is 40 s behind i-b's", (A, B, C)),
        ({C: 40}, 40, f"{TWO} on i-a is 40 s behind S3's, and on i-b is 40 s behind S3's", (A, B)),
    ],
    ids=["close", "another", "its own", "no majority", "the majority is wrong"],
)
def test_a_drifting_clock_is_named(scene, ahead, s3_ahead, what, suspects):
    scene.clocks = {name: timedelta(seconds=each) for name, each in ahead.items()}
    ask = replace(scene.witnesses, s3_time=lambda: s3_ahead and scene.now + timedelta(seconds=s3_ahead))
    s = scene.agents[B].refresh(ask, watched=False)
    found = [(each.what, each.advice[0].instances) for each in s.problems]
    assert (s.health, found) == (Health.HEALTHY, [(what, suspects)] if what else [])


def test_a_late_answer_is_no_drift(scene):
    ask = scene.witnesses

    def slowly(address):
        answer = ask.agent(address)
        scene.passes(12)
        return answer

    assert not scene.agents[B].refresh(replace(ask, agent=slowly), watched=False).problems


DEFAULTS = replace(disk(16_000, of_gib=20), memory_bytes=7700 << 20)
"""The module's instance and volume, with a database of 1.7 GiB."""


@pytest.mark.parametrize(
    ("changes", "today", "at_quota"),
    [
        ({}, "", ""),
        ({"free_bytes": None, "memory_bytes": None}, "", ""),
        ({"free_bytes": 3 << 30}, "a recovery needs 3.8 GiB of free disk space, and i-c has 3 GiB", "4.8 GiB"),
        ({"free_bytes": 3 << 30, "scratch_bytes": 3 << 30}, "", ""),
        ({"memory_bytes": 3 << 30}, "a restore test needs about 3.8 GiB of memory, and i-c has 3 GiB", "4.5 GiB"),
        ({"memory_bytes": 2 << 30}, "a recovery needs about 2.2 GiB of memory, and i-c has 2 GiB", "2.5 GiB"),
        ({"quota_bytes": 8 << 30}, "", "a recovery needs 23 GiB of free disk space, and i-c has 16 GiB"),
    ],
    ids=["defaults", "unknown", "disk", "during a restore test", "memory for one etcd", "less", "a large quota"],
)
def test_it_says_beforehand_whether_a_recovery_fits(scene, changes, today, at_quota):
    scene.quiet_round(C, installation=replace(DEFAULTS, **changes))
    scene.reports(C, db_size_bytes=1700 << 20)
    s = scene.summary()
    filling, *others = s.problems
    assert filling.label == "database-nearly-full"
    assert (s.health, "".join(each.what for each in others)) == (Health.HEALTHY, today)
    said = "".join(text.text for label, text in wording.facts(s) if label == "at the quota")
    assert (bool(said), at_quota in said) == (bool(at_quota), True)
