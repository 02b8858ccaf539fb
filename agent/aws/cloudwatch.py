"""The CloudWatch client: sends the one metric that says whether the cluster needs an operator."""

from agent.aws.errors import ApiCall
from agent.aws.session import Aws
from agent.model.aws.alarm import DIMENSION, METRIC, NAMESPACE


def put_metric(aws: Aws, cluster: str, *, needs_operator: bool) -> None:
    """Send one data point, or raise `CallError`. CloudWatch dates it, so this machine's clock does not matter."""
    point = {
        "MetricName": METRIC,
        "Dimensions": [{"Name": DIMENSION, "Value": cluster}],
        "Value": int(needs_operator),
    }
    aws.call(ApiCall("cloudwatch", "PutMetricData", f"{NAMESPACE}/{METRIC}"), Namespace=NAMESPACE, MetricData=[point])
