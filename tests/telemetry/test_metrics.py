"""The names and initial values of all metrics, and the metrics that count events."""

import math
import re
from collections.abc import Iterator

import pytest
from prometheus_client.metrics_core import Metric
from prometheus_client.parser import text_string_to_metric_families

from agent.decide import RULES
from agent.model.decision.reasons import Blocker
from agent.telemetry.metrics import Metrics
from tests.kit.examples.rounds import metric_value

NOT_BASE_UNITS = ("milliseconds", "ms", "minutes", "hours", "kilobytes", "megabytes", "percent")


@pytest.fixture
def metrics() -> Metrics:
    return Metrics(version="1.2.3", rules=["restart", "rest"], blockers=["quorum", "sync"])


def ours(metrics: Metrics) -> Iterator[Metric]:
    families = text_string_to_metric_families(metrics.exposition()[0].decode())
    return (family for family in families if not family.name.startswith("process_"))


def everything_happens(metrics: Metrics) -> None:
    metrics.set_identity(cluster="prod", instance="i-0a")
    metrics.record_decision("rest")
    metrics.count_rejection()
    metrics.count_action("remove-member", "done")
    metrics.unknown_read("fleet", "throttled")
    metrics.aws_call("ec2", "DescribeInstances", "ok", 0.1)
    metrics.etcd_call("Status", "timeout", 2.0)
    metrics.record_round(0.2, 1_700_000_000.0)


def test_names_and_helps_follow_prometheus(metrics: Metrics) -> None:
    everything_happens(metrics)
    families = list(ours(metrics))
    for family in families:
        # The parser takes `_total` off a counter's name; that it was there is checked on the samples below.
        assert re.fullmatch(r"etcd_asg_agent_[a-z][a-z0-9_]*[a-z]", family.name), family.name
        assert family.documentation.endswith("."), family.name
        assert len(family.documentation) > 15, family.name
        words = family.name.split("_")
        assert not set(words) & set(NOT_BASE_UNITS), family.name
        assert not {"gauge", "counter", "histogram", "summary"} & set(words), "the type is no part of the name"
        samples = {sample.name for sample in family.samples}
        if family.type == "counter":
            assert all(name.endswith("_total") for name in samples), family.name
        else:
            assert not any(name.endswith("_total") for name in samples), family.name
        if family.type == "histogram":
            assert family.name.endswith("_seconds")
            assert any("+Inf" in sample.labels.get("le", "") for sample in family.samples)
        for sample in family.samples:
            assert all(re.fullmatch(r"[a-z_]+", label) for label in sample.labels)
    assert len({family.name for family in families}) == len(families), "no name twice"
    assert len({family.documentation for family in families}) == len(families), "no help twice"


def test_the_released_metrics_exist(metrics: Metrics) -> None:
    everything_happens(metrics)
    names = {family.name.removeprefix("etcd_asg_agent_") for family in ours(metrics)}
    assert names >= {
        *("build_info", "identity_info", "generation", "member", "learner", "has_leader", "quorum_margin", "members"),
        *("decisions", "decision", "blocked", "unknown_reads", "needs_human", "aws_requests", "aws_request_seconds"),
        *("etcd_requests", "etcd_request_seconds", "actions", "vetoes", "loop_seconds"),
        "last_successful_loop_timestamp_seconds",
    }


def test_one_decision_and_one_blocker_at_a_time(metrics: Metrics) -> None:
    metrics.record_decision("restart", blocked="quorum", needs_human="disk-full")
    assert metric_value(metrics, "blocked", reason="quorum") == 1
    assert metric_value(metrics, "needs_human") == 1
    assert metric_value(metrics, "needs_human_reason", reason="disk-full") == 1
    metrics.record_decision("rest")
    assert metric_value(metrics, "decision", rule="restart") == 0
    assert metric_value(metrics, "decision", rule="rest") == 1
    assert metric_value(metrics, "blocked", reason="quorum") == 0
    assert metric_value(metrics, "needs_human") == 0
    assert metric_value(metrics, "needs_human_reason", reason="disk-full") == 0
    assert metric_value(metrics, "decisions_total", rule="restart") == 1


def test_labels_stay_bounded(metrics: Metrics) -> None:
    for number in range(100):
        metrics.record_decision(f"rule-{number}", blocked=f"reason-{number}")
    assert metric_value(metrics, "decisions_total", rule="other") == 100
    assert metric_value(metrics, "blocked", reason="other") == 1
    metrics.record_decision("rest")
    assert metric_value(metrics, "decision", rule="other") == 0
    assert metric_value(metrics, "blocked", reason="other") == 0
    metrics.task_ended("Surprise", "maybe")
    assert metric_value(metrics, "tasks_total", task="other", outcome="other") == 1


def test_identity_has_one_series(metrics: Metrics) -> None:
    metrics.set_identity(cluster="prod", instance="i-0a")
    metrics.set_identity(cluster="prod", instance="i-0a", zone="eu-west-1a", member_id="8e9e05c52164694d")
    (family,) = (family for family in ours(metrics) if family.name.endswith("identity_info"))
    assert len(family.samples) == 1


def test_calls_are_counted_and_timed(metrics: Metrics) -> None:
    metrics.aws_call("s3", "GetObject", "ok", 0.03)
    metrics.aws_call("s3", "GetObject", "throttled", 0.01)
    assert metric_value(metrics, "aws_requests_total", service="s3", operation="GetObject", result="throttled") == 1
    assert metric_value(metrics, "aws_request_seconds_count", service="s3", operation="GetObject") == 2
    metrics.etcd_call("Status", "ok", 0.002)
    assert metric_value(metrics, "etcd_requests_total", method="Status", result="ok") == 1


def test_two_agents_in_one_process_do_not_mix(metrics: Metrics) -> None:
    other = Metrics(version="1", rules=[], blockers=[])
    metrics.count_rejection()
    assert metric_value(other, "vetoes_total") == 0


def test_the_real_rules_and_blockers_are_valid_labels() -> None:
    names = [rule.name for rule in RULES]
    real = Metrics(version="1", rules=names, blockers=[blocker.value for blocker in Blocker])
    real.record_decision(names[0], blocked=Blocker.QUORUM)
    assert metric_value(real, "blocked", reason="quorum") == 1


def test_before_the_first_round_facts_are_unknown_and_counts_are_zero(metrics: Metrics) -> None:
    zero = {family.name for family in ours(metrics) if {each.value for each in family.samples} == {0}}
    assert {name.removeprefix("etcd_asg_agent_") for name in zero} == {
        *("decisions", "decision", "blocked", "needs_human", "needs_human_reason", "vetoes", "exceptions"),
        *("task", "task_done_bytes", "task_done_entries", "task_known_entries", "tasks", "etcd_version_advice"),
        *("loop_seconds", "last_successful_loop_timestamp_seconds"),
    }
    for family in ours(metrics):
        if family.name not in zero and not family.name.endswith("_info"):
            assert all(math.isnan(each.value) for each in family.samples), family.name
