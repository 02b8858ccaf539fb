"""The dashboard's values, and that an unknown one is left out."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.alarm import Metric
from agent.model.etcd.cluster import MemberMetrics
from agent.summary.graphs import graphed, mean_sync_time
from agent.summary.values import EtcdState
from tests.summary.scene import Scene


def test_the_fullest_member_gives_the_share_of_the_quota(scene: Scene) -> None:
    summary = scene.summary()
    sizes = ((10, 100), (30, 50), (None, 100))
    rows = (
        replace(row, db_bytes=size, quota_bytes=quota)
        for row, (size, quota) in zip(summary.members, sizes, strict=True)
    )
    summary = replace(summary, members=tuple(rows), backups=replace(summary.backups, unsaved_seconds=0))
    assert graphed(summary, timedelta(microseconds=2500)) == {
        Metric.QUOTA_USED: 60,
        Metric.VOTERS_THAT_MAY_FAIL: 1,
        Metric.AT_RISK: 0,
        Metric.LEADER_SYNC: 2.5,
    }


def test_an_agent_that_could_ask_no_member_has_no_value(scene: Scene) -> None:
    summary = scene.summary()
    rows = tuple(replace(row, etcd=EtcdState.UNKNOWN, db_bytes=None) for row in summary.members)
    assert graphed(replace(summary, members=rows, backups=replace(summary.backups, unsaved_seconds=None)), None) == {}


def totals(count: int, milliseconds: int) -> MemberMetrics:
    return MemberMetrics(
        applied_index=1,
        has_leader=True,
        defragments=False,
        sync_count=count,
        sync_time=timedelta(milliseconds=milliseconds),
    )


@pytest.mark.parametrize(
    ("earlier", "later", "mean"),
    [
        (totals(10, 500), totals(14, 512), timedelta(milliseconds=3)),
        (totals(10, 500), totals(10, 500), None),
        (totals(10, 500), totals(14, 20), None),
        (None, totals(10, 500), None),
        (totals(10, 500), None, None),
    ],
    ids=["busy", "idle", "restarted", "new leader", "former leader"],
)
def test_the_time_to_sync_is_that_since_the_last_data_point(earlier, later, mean) -> None:
    assert mean_sync_time(earlier, later) == mean
