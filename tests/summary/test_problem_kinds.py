"""The table of problems agrees with the alerts and the runbook, and is the only source of labels."""

import re
from dataclasses import replace

import pytest

from agent.model.known import UnknownReason
from agent.summary.display.document import summary_in
from agent.summary.problem_kinds import ALERTS_WITHOUT_PROBLEM, Kind
from agent.telemetry.json_values import plain
from agent.telemetry.runbook import served_page
from tests.kit.checkout import ROOT
from tests.summary.scene import Scene
from tools.render_docs.alerts import alerting_rules

BY_LABEL = {each.label: each for each in Kind}


@pytest.fixture(scope="module")
def expressions() -> dict[str, str]:
    return {each["alert"]: each["expr"] for each in alerting_rules()}


def labels_in(expression: str, operator: str) -> list[str]:
    return [label for each in re.findall(rf'\bproblem{operator}"([^"]+)"', expression) for label in each.split("|")]


def test_each_alert_has_a_problem_or_a_reason_for_none(expressions: dict[str, str]) -> None:
    with_problem = {alert for each in Kind for alert in each.value.alerts}
    assert expressions.keys() - with_problem == ALERTS_WITHOUT_PROBLEM.keys()
    assert with_problem <= expressions.keys()


def test_an_alert_that_fires_on_a_label_is_in_its_row(expressions: dict[str, str]) -> None:
    firing = {alert: expression.partition(" unless ")[0] for alert, expression in expressions.items()}
    pairs = [(alert, label) for alert, expression in firing.items() for label in labels_in(expression, "=~?")]
    assert pairs
    assert [(alert, label) for alert, label in pairs if alert not in BY_LABEL[label].value.alerts] == []


def test_the_last_alert_leaves_out_only_problems_that_have_their_own(expressions: dict[str, str]) -> None:
    left_out = labels_in(expressions["EtcdProblem"], "!~")
    assert left_out
    assert [each for each in left_out if not BY_LABEL[each].value.alerts] == []


def test_each_entry_is_in_the_runbook() -> None:
    runbook = served_page("/runbook") or ""
    assert [each for each in Kind if each.entry and f'id="{each.entry.lower()}"' not in runbook] == []


def test_no_label_is_used_twice() -> None:
    assert len(BY_LABEL) == len(Kind)


def test_only_the_table_makes_a_problem() -> None:
    modules = (ROOT / "agent/summary").glob("*.py")
    making = [each.name for each in modules if re.search(r"\bProblem\(|\b(kind|entry)=", each.read_text())]
    assert making == ["problem_kinds.py"]


def test_each_failed_read_has_a_kind_also_for_a_later_versions_reason() -> None:
    reasons = set(UnknownReason) - {UnknownReason.NOT_ASKED}
    assert {Kind.of_failed_read(each).entry for each in reasons} == {f"unknown-{each}" for each in reasons}
    assert Kind.of_failed_read("solar-flare") is Kind.CANNOT_TELL


def test_a_label_of_another_version_is_read(scene: Scene) -> None:
    foreign = replace(Kind.DISK_LOW.problem("a new problem"), kind="new-label", entry="new-entry")
    document = plain(replace(scene.summary(), problems=(foreign,)))
    read = summary_in({"summary": document})
    assert read is not None
    assert [each.label for each in read.problems] == ["new-label"]
