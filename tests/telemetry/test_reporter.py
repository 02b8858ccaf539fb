"""The Reporter: it logs each change once, and answers `/status` and `/readyz`."""

import logging
from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.bucket.generation import FIRST_GENERATION, Report, ReportedData
from agent.model.decision.actions import (
    Action,
    AlertOperator,
    BeginTask,
    BootInstance,
    ClaimRevival,
    Decision,
    FileReport,
    HeartbeatHook,
    NoteRevival,
    Wait,
)
from agent.model.decision.reasons import Blocker, Reason
from agent.model.decision.tasks import FetchSource, TakeSnapshot, TaskEnded, TaskRunning
from agent.model.hold import Hold
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import Memory, remember
from agent.model.round import Round
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from tests.kit.examples import cluster
from tests.kit.examples.memories import memory_with
from tests.kit.examples.revivals import revival
from tests.kit.examples.rounds import DENIED, HEALTHY, ME, NOW, POLICY, THROTTLED, metric_value, round_of


@pytest.fixture
def metrics() -> Metrics:
    return Metrics(version="0", rules=["rest", "found", "file-report"], blockers=["assembly"])


@pytest.fixture
def reporter(metrics: Metrics) -> Reporter:
    return Reporter(POLICY, metrics)


def test_refreshing_a_report_is_logged_once_and_ends_no_alert(
    reporter: Reporter, metrics: Metrics, caplog: pytest.LogCaptureFixture
) -> None:
    report = Report(ME.instance, ME.peer_url, ME.boot_id, ReportedData.NONE)
    file_it = Decision(FileReport(FIRST_GENERATION, report), "refreshing the report", "file-report")
    wait = Decision(Wait(Blocker.REPORTS), "1 of 3", "found")
    alert = Decision(AlertOperator("look", Reason.DISK_FULL), "the disk is full", "found")
    with caplog.at_level(logging.INFO):
        for decision in (file_it, wait, file_it, wait, file_it):
            reporter.report_round(replace(round_of(HEALTHY), decision=decision))
    assert caplog.messages == ["acted", "waiting"]
    assert metric_value(metrics, "blocked", reason="assembly") == 1
    assert metric_value(metrics, "decisions_total", rule="file-report") == 3
    for decision, needs_human in ((alert, 1), (file_it, 1), (wait, 0), (file_it, 0)):
        reporter.report_round(replace(round_of(HEALTHY), decision=decision))
        assert metric_value(metrics, "needs_human") == needs_human


@pytest.mark.parametrize(
    "action",
    [
        HeartbeatHook(),
        ClaimRevival(FIRST_GENERATION, revival(cluster.B)),
        BootInstance(revival(cluster.B)),
        NoteRevival(FIRST_GENERATION, revival(cluster.B)),
    ],
)
def test_a_step_beside_an_alert_does_not_interrupt_its_metric(
    reporter: Reporter, metrics: Metrics, action: Action
) -> None:
    alert = Decision(AlertOperator("look", Reason.DISK_FULL), "the disk is full", "found")
    for decision in (alert, Decision(action, "it is due", "keep-hook")):
        reporter.report_round(replace(round_of(HEALTHY), decision=decision))
        assert metric_value(metrics, "needs_human") == 1


def test_an_alert_with_another_reason_is_logged_although_the_rule_is_the_same(
    reporter: Reporter, caplog: pytest.LogCaptureFixture
) -> None:
    calls = [AlertOperator("look", reason) for reason in (Reason.DISK_FULL, Reason.DISK_FULL, Reason.PORT_TAKEN)]
    with caplog.at_level(logging.INFO):
        for call in calls:
            reporter.report_round(replace(round_of(HEALTHY), decision=Decision(call, "it is so", "name-obstacle")))
    found = [record.__dict__["facts"] for record in caplog.records if record.message == "a human is needed"]
    assert [each["reason"] for each in found] == ["disk-full", "port-taken"]
    assert found[0]["runbook"] == "docs/operate.md#disk-full"


@pytest.mark.parametrize(
    ("heads", "lines"),
    [
        ((None, THROTTLED, NOT_ASKED, THROTTLED, NOT_ASKED, None, NOT_ASKED, None), ["cannot tell", "can tell again"]),
        ((THROTTLED, replace(THROTTLED, detail="reworded"), NOT_ASKED, DENIED, DENIED), ["cannot tell"] * 2),
    ],
    ids=["rounds without the read change nothing", "a denial is a new outage"],
)
def test_an_outage_is_logged_when_it_begins_changes_kind_and_ends(
    reporter: Reporter, caplog: pytest.LogCaptureFixture, heads: tuple[Unknown | None, ...], lines: list[str]
) -> None:
    with caplog.at_level(logging.INFO):
        for head in heads:
            reporter.report_round(round_of(replace(HEALTHY, head=head)))
    assert [each for each in caplog.messages if "tell" in each] == lines


def test_the_spot_notice_stays_unknown_until_imds_answers_again(reporter: Reporter) -> None:
    memory, shown = Memory(), []
    for spot in (None, THROTTLED, NOT_ASKED, None, NOT_ASKED):
        observed = replace(HEALTHY, spot=spot)
        memory = remember(memory, observed, POLICY)
        reporter.report_round(replace(round_of(observed), memory=memory))
        shown.append(reporter.status()["observation"]["spot"])
    assert [each and each["unknown"]["why"] for each in shown] == [None, "throttled", "throttled", None, None]


@pytest.mark.parametrize(("seconds", "lines"), [(20, 0), (3600, 1)])
def test_an_entry_that_keeps_failing_is_logged_once(
    reporter: Reporter, caplog: pytest.LogCaptureFixture, seconds: int, lines: int
) -> None:
    for second in range(0, seconds + 1, 20):
        observed = replace(HEALTHY, now=NOW + timedelta(seconds=second))
        reporter.report_round(replace(round_of(observed), entry_trouble=DENIED))
    assert caplog.messages.count("cannot commit an entry") == lines


def test_a_failed_read_is_counted_by_its_service(reporter: Reporter, metrics: Metrics) -> None:
    reporter.report_round(round_of(replace(HEALTHY, head=THROTTLED, hold=THROTTLED, fleet=THROTTLED, spot=THROTTLED)))
    counts = [
        metric_value(metrics, "unknown_reads_total", door=each, ignorance="throttled") for each in ("s3", "ec2", "imds")
    ]
    assert counts == [2, 1, 1]


# ---- tasks, recovery, hold -------------------------------------------------------------------------------------------


def test_a_task_is_shown_while_it_runs_and_logged_once_when_it_ends(
    reporter: Reporter, metrics: Metrics, caplog: pytest.LogCaptureFixture
) -> None:
    task, late = TakeSnapshot(FIRST_GENERATION), NOW + timedelta(seconds=5)
    failed = TaskEnded(task, NOW, late, Unknown(UnknownReason.THROTTLED, "slow down"))
    done = replace(failed, at=late + timedelta(seconds=5), trouble=None, manifest=cluster.manifest())
    with caplog.at_level(logging.INFO):
        reporter.report_round(round_of(replace(HEALTHY, work=TaskRunning(task, NOW, 7, 8, 9))))
        assert metric_value(metrics, "task", task="TakeSnapshot") == 1
        assert metric_value(metrics, "task_done_bytes") == 7
        assert metric_value(metrics, "task_done_entries") == 8
        assert metric_value(metrics, "task_known_entries") == 9
        for work in (failed, failed, done, done):
            reporter.report_round(round_of(replace(HEALTHY, work=work)))
    assert metric_value(metrics, "task", task="TakeSnapshot") == 0
    assert [metric_value(metrics, "tasks_total", task="TakeSnapshot", outcome=each) for each in ("failed", "done")] == [
        1,
        1,
    ]
    ends = [each for each in caplog.records if each.message == "task ended"]
    assert [each.levelname for each in ends] == ["WARNING", "INFO"]
    assert vars(ends[0])["facts"]["detail"] == "slow down"
    assert vars(ends[1])["facts"]["snapshot"] == str(cluster.snapshot_name())


def lost(*reports: Report) -> Round:
    example = cluster.a_lost_three()
    observed = example.observed if not reports else replace(example.observed, reports=cluster.fresh(*reports))
    return replace(round_of(observed), memory=example.memory)


def test_recovery_is_logged_when_its_blockers_grow_and_when_the_loss_is_proven(
    reporter: Reporter, metrics: Metrics, caplog: pytest.LogCaptureFixture
) -> None:
    d, e = cluster.empty_report(cluster.D), cluster.empty_report(cluster.E)
    a = cluster.data_report(cluster.A, cluster.B, cluster.C)
    quorum = cluster.a_healthy_three()
    with caplog.at_level(logging.INFO):
        for played in (lost(a, d), lost(a), lost(a), lost(a, d), lost(a, d, e), lost(a, d, e)):
            reporter.report_round(played)
        assert metric_value(metrics, "recovery_proven_lost") == 1
        assert (metric_value(metrics, "recovery_blockers"), metric_value(metrics, "reports_fresh")) == (0, 3)
        reporter.report_round(replace(round_of(quorum.observed), memory=quorum.memory))
        assert metric_value(metrics, "recovery_proven_lost") == 0
        reporter.report_round(lost(a, d, e))
    said = [each.message for each in caplog.records if "recovery" in each.message or "lost" in each.message]
    proven = "the generation is proven lost"
    assert said == ["recovery waits", "recovery waits", proven, proven]


def test_recovery_waits_is_logged_after_the_grace_and_once_for_each_instance_and_outage(
    reporter: Reporter, caplog: pytest.LogCaptureFixture
) -> None:
    d, e = cluster.empty_report(cluster.D), cluster.empty_report(cluster.E)
    a = cluster.data_report(cluster.A, cluster.B, cluster.C)
    early = replace(lost(a), memory=memory_with(lost(a).memory, no_quorum_since=lost(a).observation.now))
    another = replace(early, memory=memory_with(early.memory, no_quorum_since=cluster.LONG_AGO))
    lines = []
    for played in (early, lost(a, d), lost(a, e), lost(a), another):
        reporter.report_round(played)
        lines.append(sum(each.message == "recovery waits" for each in caplog.records))
    assert lines == [0, 1, 2, 2, 3]


def test_the_status_names_what_recovery_waits_for(reporter: Reporter) -> None:
    a = cluster.data_report(cluster.A, cluster.B, cluster.C)
    reporter.report_round(lost(a))
    recovery = reporter.status()["recovery"]
    assert recovery["proven_lost"] is False
    assert [each["who"] for each in recovery["blockers"]] == [cluster.D, cluster.E]
    assert recovery["since"] is not None
    other = memory_with(lost().memory, head=cluster.next_record())
    reporter.report_round(
        replace(round_of(replace(HEALTHY, work=TaskRunning(TakeSnapshot(FIRST_GENERATION), NOW, 7))), memory=other)
    )
    assert "recovery" not in reporter.status(), "the proof was about the previous generation"
    assert reporter.status()["observation"]["work"]["state"] == "working"
    assert reporter.status()["observation"]["work"]["task"] == "TakeSnapshot"


def test_the_last_proof_stands_through_rounds_without_a_fleet_read(reporter: Reporter, metrics: Metrics) -> None:
    a = cluster.data_report(cluster.A, cluster.B, cluster.C)
    reporter.report_round(lost(a))
    halfway = lost(a)
    reporter.report_round(replace(halfway, observation=replace(halfway.observation, fleet=NOT_ASKED)))
    assert metric_value(metrics, "recovery_blockers") == 2
    assert len(reporter.status()["recovery"]["blockers"]) == 2


def test_a_hold_is_logged_when_it_begins_and_ends(reporter: Reporter, caplog: pytest.LogCaptureFixture) -> None:
    held = Hold("anna", "we move the volumes", NOW)
    with caplog.at_level(logging.INFO):
        for hold in (NOT_ASKED, held, held, None):
            reporter.report_round(round_of(replace(HEALTHY, hold=hold)))
            assert "hold" in reporter.status()
    assert caplog.messages == ["all is well", "held", "the hold is off"]


# ---- /readyz ---------------------------------------------------------------------------------------------------------


def ready(reporter: Reporter, example: cluster.Example) -> bool:
    reporter.report_round(replace(round_of(example.observed), memory=example.memory))
    return reporter.ready()[0]


def test_a_voter_through_which_a_quorum_answered_is_ready(reporter: Reporter) -> None:
    assert ready(reporter, cluster.a_healthy_three(cluster.B))
    assert not ready(reporter, cluster.a_learner())
    assert not ready(reporter, cluster.a_healthy_three(cluster.B).seeing(membership=cluster.TIMEOUT))
    assert not ready(reporter, cluster.a_stopped_member())


def test_a_quorum_that_answers_only_through_another_member_is_not_enough(reporter: Reporter) -> None:
    """The local etcd is cut off from its peers, and the agent reads the member list through another member."""
    through_a = cluster.a_healthy_three(cluster.A).observed.membership
    cut_off = cluster.a_healthy_three(cluster.B).seeing(
        local=cluster.status(cluster.B, leader=None), membership=through_a
    )
    assert not ready(reporter, cut_off)


def test_a_terminating_instance_is_not_ready_from_the_first_round(reporter: Reporter) -> None:
    terminating = cluster.a_healthy_three(cluster.B).seeing(lifecycle_target="Terminated")
    assert not ready(reporter, terminating.remembering(group_terminates_since=NOW))


def test_advice_is_logged_once_for_each_version(reporter: Reporter, caplog: pytest.LogCaptureFixture) -> None:
    for version in ("3.5.16", THROTTLED, "3.5.16", "3.4.23", "3.5.37"):
        reporter.report_round(round_of(replace(HEALTHY, etcd_version=version)))
    assert [each.levelname for each in caplog.records if each.message == "another etcd should run"] == ["WARNING"] * 2


def test_before_the_first_round_the_status_says_what_it_waits_for(reporter: Reporter) -> None:
    assert reporter.status()["waiting"] == "for the first round to end"
    reporter.waits_for = "a private address: this instance has none"
    assert reporter.status()["waiting"] == "for a private address: this instance has none"
    reporter.report_round(round_of(HEALTHY))
    assert "waiting" not in reporter.status()


def test_another_try_of_a_refused_task_ends_no_alert(reporter: Reporter, metrics: Metrics) -> None:
    fetch = FetchSource(cluster.manifest())
    memory = memory_with(refusal=TaskEnded(fetch, NOW, NOW, DENIED, final=True))
    for action in (AlertOperator("restore it", Reason.BAD_SOURCE_SNAPSHOT), BeginTask(fetch)):
        reporter.report_round(replace(round_of(HEALTHY), decision=Decision(action, "why", "found"), memory=memory))
        assert metric_value(metrics, "needs_human") == 1
