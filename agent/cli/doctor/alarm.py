"""Checks that this instance can send the metrics of the CloudWatch alarms, by sending one with the value 0."""

from collections.abc import Iterator, Sequence

from agent.aws.cloudwatch import put_metrics
from agent.aws.session import Aws
from agent.cli.doctor.remedies import remedy_for
from agent.cli.shared.finding import Finding, ok, warning
from agent.cli.shared.known import known
from agent.model.aws.alarm import Metric
from agent.model.aws.fleet import Group
from agent.model.known import Unknown

CHECK = "alarm"
PROBE = Metric.OLD_IMAGE
"""Its alarm takes the maximum, so a 0 changes nothing. A 0 in NeedsOperator would hide that the agents are silent."""


def examine(aws: Aws, cluster: str, groups: Sequence[Group]) -> Iterator[Finding]:
    """Send the metric and check the result, if a group of the cluster has the alarm."""
    if any(group.has_alarm for group in groups):
        yield check(known(lambda: put_metrics(aws, cluster, {PROBE: 0})))


def check(failure: Unknown | None) -> Finding:
    """Return the finding for the attempt. `failure` is None if CloudWatch has accepted the metric."""
    if failure is None:
        return ok(CHECK, f"CloudWatch has accepted the metric {PROBE}, with the value 0")

    fix = remedy_for(failure, "cloudwatch")
    return warning(CHECK, failure.detail, "this instance cannot send the metrics of the CloudWatch alarms", fix)
