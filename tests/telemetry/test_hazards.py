"""The hazards in the log, the metrics and `/status`."""

import logging
from dataclasses import replace

import pytest

from agent.model.aws.fleet import Fleet, Group
from agent.model.aws.hazards import AwsSettings, GroupSettings, Hazard, HealthyRange
from agent.model.aws.prerequisites import Prerequisites
from agent.model.known import Unknown, UnknownReason
from agent.telemetry.json_values import plain
from agent.telemetry.metrics import Metrics
from agent.telemetry.reporter import Reporter
from agent.wiring.call_counter import count_refusals_separately
from tests.kit.examples.memories import memory_with
from tests.kit.examples.rounds import HEALTHY, POLICY, metric_value, round_of
from tests.kit.screens import agent_lines

WELL = AwsSettings((GroupSettings("etcd", 3, deletion_protection="prevent-all-deletion"),))
HARMFUL = AwsSettings(
    (GroupSettings("etcd", 3, policy=HealthyRange(0, 100), deletion_protection="prevent-all-deletion"),)
)
DENIED = Unknown(UnknownReason.DENIED, 'was denied: add {"Sid":"SeeHazards"}')


@pytest.mark.parametrize(
    ("result", "counted"), [("denied", "could-not-look"), ("ours", "could-not-look"), ("ok", "ok")]
)
def test_a_role_without_the_statement_raises_no_alert_on_denied_calls(result: str, counted: str) -> None:
    results: list[str] = []
    count = count_refusals_separately(lambda *call: results.append(call[2]))
    count("ec2", "DescribeApplicationStatusChecks", result, 0.1)
    assert results == [counted]


@pytest.fixture
def metrics() -> Metrics:
    return Metrics(version="0", rules=["rest"], blockers=[])


@pytest.fixture
def reporter(metrics: Metrics) -> Reporter:
    reporter = Reporter(POLICY, metrics)
    reporter.report_round(round_of(HEALTHY))
    return reporter


def shown(reporter: Reporter) -> list[str]:
    status = plain(reporter.status())
    assert isinstance(status, dict)
    return [line.strip() for line in agent_lines(status)]


def test_a_hazard_is_logged_once_each_time_it_appears(reporter: Reporter, caplog: pytest.LogCaptureFixture) -> None:
    for seen in (HARMFUL, HARMFUL, WELL, HARMFUL):
        reporter.report_account(Prerequisites(settings=seen))
    assert [each.message for each in caplog.records] == ["a setting in AWS endangers the quorum"] * 2
    said = caplog.records[0].__dict__["facts"]
    assert said["hazard"] == "maintenance-policy"
    assert said["hint"].startswith("aws autoscaling update-auto-scaling-group")


def test_a_denied_check_is_logged_once_with_the_missing_statement(
    reporter: Reporter, caplog: pytest.LogCaptureFixture
) -> None:
    for seen in (replace(WELL, launches_first=DENIED), replace(WELL, launches_first=DENIED), DENIED):
        reporter.report_account(Prerequisites(settings=seen))
    assert [each.levelno for each in caplog.records] == [logging.WARNING] * 2
    assert all("SeeHazards" in each.__dict__["facts"]["detail"] for each in caplog.records)


def test_a_hazard_has_the_released_fields(reporter: Reporter) -> None:
    reporter.report_account(Prerequisites(settings=HARMFUL))
    (hazard,) = reporter.status()["hazards"]["found"]
    assert list(hazard) == ["hazard", "group", "fact", "consequence", "command", "severe"]
    assert (hazard["hazard"], hazard["group"], hazard["severe"]) == ("maintenance-policy", "etcd", True)
    assert hazard["command"].startswith("aws autoscaling update-auto-scaling-group ")


def test_status_shows_the_fact_the_consequence_and_the_command(reporter: Reporter) -> None:
    assert not any("hazard" in line for line in shown(reporter)), "before the first check"
    reporter.report_account(Prerequisites(settings=replace(HARMFUL, launches_first=DENIED)))
    lines = shown(reporter)
    assert any(line.startswith("hazard  the maintenance policy of group etcd") for line in lines)
    assert any(line.startswith("so:  ") for line in lines)
    assert any(line.startswith("fix: aws autoscaling") for line in lines)
    assert "it needs the credentials of an AWS administrator" in lines
    assert any(line.startswith(f"hazards unknown  Auto Scaling's account settings: {DENIED.detail}") for line in lines)
    reporter.report_account(Prerequisites(settings=WELL))
    assert not any("hazard" in line for line in shown(reporter))
    reporter.report_account(Prerequisites(settings=DENIED))
    assert any(line.startswith(f"hazards unknown  settings: {DENIED.detail}") for line in shown(reporter))


def test_the_metric_is_one_zero_or_nan(reporter: Reporter, metrics: Metrics) -> None:
    def hazard(which: Hazard) -> str:
        return str(metric_value(metrics, "hazard", hazard=which.value))

    assert hazard(Hazard.REFRESH) == "nan"
    reporter.report_account(Prerequisites(settings=replace(HARMFUL, launches_first=DENIED)))
    assert hazard(Hazard.MAINTENANCE_POLICY) == "1.0"
    assert hazard(Hazard.REFRESH) == "0.0"
    assert hazard(Hazard.LAUNCH_FIRST) == "nan"
    reporter.report_account(Prerequisites(settings=DENIED))
    assert hazard(Hazard.MAINTENANCE_POLICY) == "nan"


def test_the_groups_are_those_of_the_fleet_that_the_agent_read(reporter: Reporter) -> None:
    assert Reporter(POLICY, Metrics(version="0", rules=[], blockers=[])).groups() is None
    assert reporter.groups() is None
    fleet = Fleet((), (Group("etcd-a", 1), Group("etcd-b", 2)))
    reporter.report_round(replace(round_of(HEALTHY), memory=memory_with(fleet=fleet)))
    assert reporter.groups() == fleet.groups
