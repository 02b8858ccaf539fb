"""Reads a CloudWatch alarm of the module: its state, and the data points that it judges."""

from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

LOOKS_BACK = timedelta(hours=3)


@dataclass(frozen=True)
class Alarm:
    cloudwatch: Any
    name: str

    def state(self) -> str:
        return str(self._described()["StateValue"])

    def values(self, within: timedelta = LOOKS_BACK) -> list[float]:
        """Return each period's value. The alarm's own definition names the metric, so a mismatch finds no value."""
        alarm = self._described()
        now = datetime.now(UTC)
        answer = self.cloudwatch.get_metric_statistics(
            Namespace=alarm["Namespace"],
            MetricName=alarm["MetricName"],
            Dimensions=alarm["Dimensions"],
            StartTime=now - within,
            EndTime=now + timedelta(seconds=alarm["Period"]),
            Period=alarm["Period"],
            Statistics=[alarm["Statistic"]],
        )
        return [point[alarm["Statistic"]] for point in answer["Datapoints"]]

    def _described(self) -> dict[str, Any]:
        alarms = self.cloudwatch.describe_alarms(AlarmNames=[self.name])["MetricAlarms"]
        assert alarms, f"there is no alarm {self.name}"
        return alarms[0]
