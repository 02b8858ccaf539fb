"""The values that the CloudWatch dashboard shows. An unknown value is left out, so that its graph has a gap."""

from datetime import timedelta

from agent.model.aws.alarm import Metric
from agent.model.etcd.cluster import MemberMetrics
from agent.model.memory.health import Syncs
from agent.summary.values import EtcdState, Summary


def graphed(summary: Summary, sync_time: timedelta | None) -> dict[Metric, float]:
    """Return the known values. `sync_time` is the result of `mean_sync_time`."""
    members = [row for row in summary.members if row.member]
    shares = [row.db_bytes / row.quota_bytes for row in members if row.db_bytes and row.quota_bytes]

    # A member that this instance could not ask may well work, so the count would be too low.
    has_asked_all = all(row.etcd is not EtcdState.UNKNOWN for row in members)

    values = {
        Metric.QUOTA_USED: 100 * max(shares) if shares else None,
        Metric.VOTERS_THAT_MAY_FAIL: summary.voters.may_fail if summary.voters and has_asked_all else None,
        Metric.AT_RISK: summary.backups.unsaved_seconds,
        Metric.LEADER_SYNC: None if sync_time is None else sync_time / timedelta(milliseconds=1),
    }
    return {metric: value for metric, value in values.items() if value is not None}


def mean_sync_time(earlier: MemberMetrics | None, later: MemberMetrics | None) -> timedelta | None:
    """Return how long a member's syncs took between two reads of its metrics, or None if it made none."""
    if earlier is None or later is None or later.sync_time < earlier.sync_time:  # a restart resets the totals
        return None
    return next(iter(Syncs(earlier).after(later).means), None)
