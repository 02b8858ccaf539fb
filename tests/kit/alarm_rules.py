"""The module's CloudWatch alarms as its text has them, and how CloudWatch evaluates those on the agents' metric.

The evaluation follows "How alarm state is evaluated when data is missing" in AWS's user guide for CloudWatch.
"""

import re
from collections.abc import Sequence
from dataclasses import dataclass

from tests.kit.checkout import ROOT

MODULE = ROOT / "terraform-example" / "modules" / "etcd-cluster"
TERMS = (
    "namespace", "metric_name", "statistic", "comparison_operator", "threshold", "period", "evaluation_periods",
    "datapoints_to_alarm", "treat_missing_data",
)  # fmt: skip
FURTHER_PERIODS = 2
"""How much further back CloudWatch looks for data points if some are missing. AWS gives only this example."""

Minutes = Sequence[float | None]
"""Each minute's maximum, oldest first. None: no data point has arrived."""


def arguments(hcl: str) -> dict[str, str]:
    """Return the text of each argument in these lines of Terraform, also in nested blocks."""
    return dict(re.findall(r"^ +(\w+) += (.*)$", hcl, re.MULTILINE))


def modules_alarms() -> dict[str, dict[str, str]]:
    """Return each alarm's `TERMS`, by the end of its name. Some alarms take values from their entry in `locals`."""
    text = re.sub(r"= var\.size > 0 \? (\S+) : .*", r"= \1", (MODULE / "alarms.tf").read_text())  # with members
    entries = dict(re.findall(r"^    ([a-z-]+) = \{\n(.*?)^    \}", text, re.MULTILINE | re.DOTALL))
    resources = dict(
        re.findall(r'^resource "aws_cloudwatch_metric_alarm" "(\w+)"(.*?)^\}', text, re.MULTILINE | re.DOTALL)
    )

    alarms = {}
    for name in {*entries, *(resource.replace("_", "-") for resource in resources)} - {"group"}:
        given = arguments(resources.get(name.replace("-", "_"), resources["group"]))
        entry = arguments(entries.get(name, ""))
        terms = {term: given[term] for term in TERMS if term in given}
        alarms[name] = {term: entry.get(value.rpartition(".")[2], value).strip('"') for term, value in terms.items()}
    return alarms


@dataclass(frozen=True)
class Rule:
    """An alarm that fires if the maximum is above `threshold` in `needed` of the last `periods` minutes."""

    threshold: float
    needed: int
    periods: int
    missing_breaches: bool

    @classmethod
    def of(cls, name: str) -> Rule:
        terms = modules_alarms()[name]
        reads = [terms[term] for term in ("metric_name", "statistic", "comparison_operator", "period")]
        assert reads == ["NeedsOperator", "Maximum", "GreaterThanThreshold", "60"]
        missing_breaches = {"breaching": True, "notBreaching": False}[terms["treat_missing_data"]]
        return cls(
            float(terms["threshold"]),
            int(terms["datapoints_to_alarm"]),
            int(terms["evaluation_periods"]),
            missing_breaches,
        )

    def stands_after(self, minutes: Minutes) -> bool:
        in_range = minutes[-(self.periods + FURTHER_PERIODS) :]
        real = [value for value in in_range if value is not None][-self.periods :]
        filled_in = self.periods - len(real) if self.missing_breaches else 0
        return sum(value > self.threshold for value in real) + filled_in >= self.needed


RULES = {name: Rule.of(name) for name in ("needs-operator", "urgent")}


def standing_after(minutes: Minutes) -> set[str]:
    """Return the alarms that stand after these minutes, in a cluster that was healthy before them."""
    return {name for name, rule in RULES.items() if rule.stands_after([*[0] * rule.periods, *minutes])}


def raised_during(minutes: Minutes) -> set[str]:
    """Return the alarms that stand after any of these minutes."""
    return {name for end in range(len(minutes)) for name in standing_after(minutes[: end + 1])}
