"""Examples of a healthy cluster with given snapshots in its bucket."""

from typing import Any

from agent.model.bucket.snapshot import Origin
from agent.model.decision.actions import BeginTask
from agent.model.decision.tasks import TakeSnapshot
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import LONG_AGO, NOW, B, Example, a_healthy_three, a_snapshot, manifest, snapshot_name

TAKE = BeginTask(TakeSnapshot(GenerationNumber(1), Origin.SCHEDULE))


def with_snapshots(*snapshots: Any, seen_by: InstanceId = B, **changes: Any) -> Example:
    """A leads a healthy cluster, and this agent has just listed these snapshots."""
    example = a_healthy_three(seen_by).seeing(snapshots=snapshots, manifest=NOT_ASKED, **changes)
    remembered = {"snapshots": snapshots, "snapshots_read_at": NOW, "manifest": None}
    return example.remembering(**remembered, serving_since=LONG_AGO, behind_since=LONG_AGO)


def with_newest_snapshot(minutes_ago: float, *, seen_by: InstanceId = B, index: int = 850) -> Example:
    """The newest snapshot is `minutes_ago` old, and has raft index `index`. The cluster is at 1000."""
    name = snapshot_name(900 if index >= 1000 else 800, minutes_ago=minutes_ago)
    return with_snapshots(a_snapshot(name), seen_by=seen_by).seeing(manifest=manifest(name, raft_index=index))
