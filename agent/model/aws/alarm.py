"""The names of the metrics that the agents send to CloudWatch, and what `doctor` reads of their alarms.

Users' own alarms rely on the names.
"""

from dataclasses import dataclass
from enum import IntEnum, StrEnum

ALARM_TAG = "etcd-asg-agent:alarm"
ALARM_ON = "on"
"""The agents send the metrics only if one of their Auto Scaling groups has this tag, with this value.

It is no setting: that would change the launch template, and so replace every instance of an existing cluster.
"""

NAMESPACE = "etcd-asg-agent"
DIMENSION = "Cluster"


class Metric(StrEnum):
    """What the agents send."""

    # For the alarms
    NEEDS_OPERATOR = "NeedsOperator"  # an `Urgency`
    OLD_IMAGE = "OldImage"  # 1 while the image is old

    # For the dashboard
    QUOTA_USED = "QuotaUsedPercent"
    VOTERS_THAT_MAY_FAIL = "VotersThatMayFail"
    AT_RISK = "SecondsAtRisk"
    LEADER_SYNC = "LeaderSyncMilliseconds"


class Urgency(IntEnum):
    """The values of the metric NeedsOperator."""

    NONE = 0
    WARNING = 1  # raises the alarm `needs-operator`, which may then stand for months
    URGENT = 2  # also raises the alarm `urgent`, so that a standing warning hides no outage


@dataclass(frozen=True, slots=True)
class MetricAlarm:
    """An alarm in CloudWatch."""

    name: str
    actions: tuple[str, ...]  # the ARNs that it notifies when it fires
    are_actions_enabled: bool = True
    ignores_warnings: bool = False  # `Urgency.WARNING` is within its threshold
    fires_without_data: bool = False

    @property
    def topics(self) -> tuple[str, ...]:
        """Those of its actions that are topics of SNS. Others are, for example, functions of Lambda."""
        return tuple(arn for arn in self.actions if arn.split(":")[2:3] == ["sns"])


@dataclass(frozen=True, slots=True)
class Topic:
    """A topic in SNS."""

    confirmed: int  # how many of its subscriptions get messages
    pending: int = 0  # how many wait for their confirmation
    has_key_of_aws: bool = False  # it is encrypted with `alias/aws/sns`, whose policy does not admit CloudWatch
