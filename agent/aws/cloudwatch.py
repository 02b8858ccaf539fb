"""The CloudWatch client: sends the agents' metrics, and reads the alarms on them."""

from collections.abc import Mapping
from typing import Any

from agent.aws.errors import ApiCall
from agent.aws.pages import listed
from agent.aws.session import Aws
from agent.model.aws.alarm import DIMENSION, NAMESPACE, Metric, MetricAlarm, Urgency


def put_metrics(aws: Aws, cluster: str, values: Mapping[Metric, float]) -> None:
    """Send a data point of each, or raise `CallError`. CloudWatch dates them, so this machine's clock is not used."""
    request = ApiCall("cloudwatch", "PutMetricData", NAMESPACE)
    points = [{**_named(cluster, metric), "Value": value} for metric, value in values.items()]
    aws.call(request, Namespace=NAMESPACE, MetricData=points)


def alarms_on(aws: Aws, cluster: str, metric: Metric) -> tuple[MetricAlarm, ...]:
    """Return the alarms on this cluster's metric, whatever their names. CloudWatch omits those with metric math."""
    request = ApiCall("cloudwatch", "DescribeAlarmsForMetric", f"{NAMESPACE}/{metric}")
    answer = aws.call(request, Namespace=NAMESPACE, **_named(cluster, metric))  # it has only one page
    return tuple(_alarm(raw) for raw in listed(answer, request, "MetricAlarms"))


def _alarm(raw: Mapping[str, Any]) -> MetricAlarm:
    threshold = raw.get("Threshold", 0)
    fires_at_threshold = raw.get("ComparisonOperator") == "GreaterThanOrEqualToThreshold"
    return MetricAlarm(
        raw["AlarmName"],
        tuple(raw.get("AlarmActions", ())),
        raw.get("ActionsEnabled", True),
        ignores_warnings=threshold > Urgency.WARNING if fires_at_threshold else threshold >= Urgency.WARNING,
        fires_without_data=raw.get("TreatMissingData") == "breaching",
    )


def _named(cluster: str, metric: Metric) -> dict[str, object]:
    return {"MetricName": metric.value, "Dimensions": [{"Name": DIMENSION, "Value": cluster}]}
