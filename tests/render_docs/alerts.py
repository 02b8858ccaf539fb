"""The page of alerts, from docs/alerts.yaml."""

import re
from collections.abc import Iterator
from typing import Any

import yaml  # type: ignore[import-untyped]

from tests.kit.checkout import ROOT
from tests.render_docs.markup import inline, table

INTRODUCTION = """\
[alerts.yaml](../alerts.yaml) has these rules for Prometheus with their expressions, and
[Monitoring](../tasks/monitoring.md) shows how to load it. Each name links to its entry in the runbook. An alert
fires once its condition has held for the time under "for". A word in italics stands for a label or the value; *job*
is the cluster."""

SECTIONS = {
    "Critical": "These should page an operator.",
    "Warning": "These can wait until morning.",
    "The agent's internals": "These warnings are about the agent's own work. A running etcd does not depend on it.",
}
INTERNAL = ("EtcdAgentStuck", "EtcdAgentCannotTell", "EtcdAgentExceptions", "EtcdAgentVetoed")


def alerting_rules() -> list[dict[str, Any]]:
    groups = yaml.safe_load((ROOT / "docs/alerts.yaml").read_text(encoding="utf-8"))["groups"]
    return [each for group in groups for each in group["rules"] if "alert" in each]


def page() -> Iterator[str]:
    rules = alerting_rules()
    yield from ("# Alerts", INTRODUCTION)
    for section, advice in SECTIONS.items():
        chosen = (each for each in rules if _section(each) == section)
        yield from (f"## {section}", advice)
        yield table(
            ("alert", "for", "summary"), ((_link(each), each.get("for", "0m"), _summary(each)) for each in chosen)
        )
    yield from ("## CloudWatch", "Without Prometheus, the [module](../tasks/terraform.md) covers only these alerts.")
    alarms = ((f"`{name}`", _link(each)) for each in rules if (name := each["annotations"].get("cloudwatch")))
    yield table(("alarm", "equivalent alert"), alarms)


def _section(rule: dict[str, Any]) -> str:
    return "The agent's internals" if rule["alert"] in INTERNAL else str(rule["labels"]["severity"]).capitalize()


def _link(rule: dict[str, Any]) -> str:
    return f"[{rule['alert']}](../operate.md#{rule['alert'].lower()})"


def _summary(rule: dict[str, Any]) -> str:
    """Return the summary with the name of each template variable in its place, and without a list of other alerts."""
    text = inline(re.sub(r"\{\{ range .*\{\{ end \}\}", "", rule["annotations"]["summary"]))
    text = re.sub(r"\{\{ with (\S+) \}\}(.*?)\{\{ \. \}\}\{\{ end \}\}", r"\2{{ \1 }}", text)
    return re.sub(r"\{\{ \$(?:labels\.)?(\w+).*?\}\}", r"*\1*", text.replace("}}B", "}} bytes"))
