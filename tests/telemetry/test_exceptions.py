"""Unexpected exceptions: each is counted, a distinct one is logged once, and one in a metric costs only that."""

import logging
from dataclasses import replace
from typing import Any

import pytest

from agent.bucket import client
from agent.host import defragmentation
from agent.model.containment import Where, attempt
from agent.tasks import dispatch, replay
from agent.telemetry.exceptions import AGAIN_AFTER_SECONDS, RepeatFilter, log_exception
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from tests.kit.examples import cluster
from tests.kit.examples.rounds import POLICY, metric_value, round_of

ODD: Any = "of the wrong type"


@pytest.fixture
def metrics() -> Metrics:
    return Metrics(version="0", rules=["rest"], blockers=[], on_exception=log_exception)


def test_each_exception_is_counted_and_a_distinct_one_is_logged_once_an_hour(
    metrics: Metrics, caplog: pytest.LogCaptureFixture, request: pytest.FixtureRequest
) -> None:
    now = 0.0
    once = RepeatFilter(metrics.raised, lambda: now)
    caplog.handler.addFilter(once)
    request.addfinalizer(lambda: caplog.handler.removeFilter(once))

    def three_bugs() -> None:
        attempt(Where.RULE, lambda: int(f"text at {now}"), log_exception)
        attempt(Where.RULE, lambda: int("another place"), log_exception)
        logging.getLogger("agent.tasks.runner").error("a task", exc_info=KeyError())

    logged = []
    for now in (0, 1, AGAIN_AFTER_SECONDS - 1, AGAIN_AFTER_SECONDS):  # noqa: B007 - the filter's clock reads it
        three_bugs()
        logged.append(len(caplog.records))
    assert logged == [3, 3, 3, 6]
    assert [metric_value(metrics, "exceptions_total", where=each) for each in ("rule", "other", "read")] == [8, 4, 0]


@pytest.mark.parametrize(
    ("logger", "lines"),
    [
        ("botocore", 1),
        (client.log.name, 1),
        (defragmentation.log.name, 1),
        (dispatch.log.name, 1),
        (replay.log.name, 5),
    ],
)
def test_a_warning_that_comes_with_each_call_is_logged_once(metrics: Metrics, logger: str, lines: int) -> None:
    once = RepeatFilter(metrics.raised, lambda: 0)
    records = [logging.LogRecord(logger, logging.WARNING, "a.py", 1, f"try {n}", (), None) for n in range(5)]
    assert sum(map(once.filter, records)) == lines
    assert metric_value(metrics, "exceptions_total", where="other") == 0


def test_an_exception_in_a_gauge_loses_only_that_gauge(metrics: Metrics, caplog: pytest.LogCaptureFixture) -> None:
    played = round_of(replace(cluster.a_healthy_three().observed, spot=ODD, last_drill=None))
    Reporter(POLICY, metrics, log_exception).report_round(played)
    assert caplog.messages.count("unexpected exception") == 1
    assert metric_value(metrics, "drill_last_timestamp_seconds") == 0
    assert metric_value(metrics, "loop_seconds_count") == 1
    with pytest.raises(AttributeError):
        Reporter(POLICY, metrics).report_round(played)


def test_an_exception_in_a_request_metric_does_not_reach_the_client(metrics: Metrics) -> None:
    metrics.etcd_call("Status", "ok", ODD)
    assert metric_value(metrics, "etcd_requests_total", method="Status", result="ok") == 1


def test_a_round_without_an_observation_ends_readiness_and_a_failed_rule_does_not(metrics: Metrics) -> None:
    reporter, example = Reporter(POLICY, metrics), cluster.a_healthy_three(cluster.B)
    for _ in range(2):
        reporter.report_round(replace(round_of(example.observed), memory=example.memory, failed=True))
        assert reporter.ready()[0]
        reporter.record_failed_round(KeyError())
        assert not reporter.ready()[0]
    assert metric_value(metrics, "last_successful_loop_timestamp_seconds") == 0
