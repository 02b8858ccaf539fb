"""The page of alerts, from docs/alerts.yaml."""

from collections.abc import Iterator
from itertools import groupby
from typing import Any

import yaml  # type: ignore[import-untyped]

from tests.kit.checkout import ROOT
from tests.kit.manual.runbook_page import DESCRIBED
from tools.render_docs.markup import bullets, table

INTRODUCTION = """\
An alert fires once its condition has held for the time beside its name. A critical alert should page an operator, and
a warning can wait until morning. Each name links to its steps in the runbook.
[alerts.yaml](../alerts.yaml) has the rules for Prometheus with their expressions, and
[Monitoring](../tasks/monitoring.md) shows how to load it."""


def alerting_rules() -> list[dict[str, Any]]:
    groups = yaml.safe_load((ROOT / "docs/alerts.yaml").read_text(encoding="utf-8"))["groups"]
    return [each for group in groups for each in group["rules"] if "alert" in each]


def page() -> Iterator[str]:
    yield from ("# Alerts", INTRODUCTION)
    rules = {rule["alert"]: rule for rule in alerting_rules()}
    in_runbook = (each for each in DESCRIBED.values() if each.name in rules)
    for group, alerts in groupby(in_runbook, key=lambda each: each.group):
        yield f"## {group}"
        yield bullets(_definition(rules[alert.name]) for alert in alerts)
    yield "## CloudWatch"
    yield (
        "The [module](../tasks/terraform.md)'s alarms "
        "[`urgent` and `needs-operator`](../tasks/monitoring.md#without-prometheus) "
        "cover most [problems of `status`](problems.md), and `old-image` is the equivalent of "
        "[EtcdImageOld](../operate.md#etcdimageold). Its other alarms need no running agent:"
    )
    alarms = (
        (f"`{name}`", _link(each)) for each in alerting_rules() if (name := each["annotations"].get("cloudwatch"))
    )
    yield table(("alarm", "equivalent alert"), alarms)


def _definition(rule: dict[str, Any]) -> str:
    delay = f"after {rule['for']}" if "for" in rule else "at once"
    return f"{_link(rule)} ({rule['labels']['severity']} {delay}): {rule['annotations']['description']}"


def _link(rule: dict[str, Any]) -> str:
    return f"[{rule['alert']}](../operate.md#{rule['alert'].lower()})"
