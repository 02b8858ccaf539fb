"""An example of a kept volume that holds copies of two earlier generations in quarantine."""

from dataclasses import replace
from typing import Any

from agent.model.bucket.snapshot import Rescued
from agent.model.etcd.members import LogEnd, LogPosition
from agent.model.host.disk import Data, Disk
from agent.model.host.quarantine import Ancestor, QuarantinedCopy
from agent.model.ids import ClusterId, GenerationNumber, VolumeId
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, A, B, C, Example

VOLUME, OTHER_VOLUME = VolumeId("vol-1"), VolumeId("vol-2")
FIRST_CLUSTER, SECOND_CLUSTER = ClusterId(0xF1), ClusterId(0xF2)
LONGEST = LogPosition(7, 1000, 998, ends=(LogEnd(3, 500), LogEnd(4, 700), LogEnd(7, 1000)))
OLD = QuarantinedCopy("20260101T07-g1", VOLUME, GenerationNumber(1), FIRST_CLUSTER, LONGEST, 800)
NEW = QuarantinedCopy("20260102T07-g2", VOLUME, GenerationNumber(2), SECOND_CLUSTER, LONGEST, 850)
OF_FIRST = cluster.manifest(
    cluster.snapshot_name(800, 1), cluster_id=FIRST_CLUSTER, rescued=Rescued(B, MEMBERS[B], LONGEST)
)
OF_SECOND = cluster.manifest(
    cluster.snapshot_name(850, 2), cluster_id=SECOND_CLUSTER, rescued=Rescued(B, MEMBERS[B], LONGEST)
)
OWN = cluster.manifest(cluster.snapshot_name(900, 3, minutes_ago=1), raft_index=1000)
SECOND = Ancestor(GenerationNumber(2), "quorum-lost", cluster.seed(OF_FIRST), OF_FIRST)
THIRD = Ancestor(GenerationNumber(3), "quorum-lost", cluster.seed(OF_SECOND), OF_SECOND)
DISK = Disk(replace(cluster.identity(A, generation=3), volume=VOLUME), Data.PRESENT, volume=VOLUME, noted_copies=2)


def listing(**changed: dict[str, Any]) -> tuple[Any, ...]:
    stored = {"first": OF_FIRST, "second": OF_SECOND, "own": OWN}
    return tuple(cluster.a_snapshot(each.name, **changed.get(key, {})) for key, each in stored.items())


def after_two_nights() -> Example:
    head = cluster.record(A, B, C, generation=3)
    example = cluster.a_healthy_three().remembering(
        head=head, formed=cluster.formed(A, B, C), snapshots=listing(), manifest=OWN
    )
    facts = {"snapshots": listing(), "manifest": OWN, "copies": (OLD, NEW), "ancestry": (THIRD, SECOND)}
    return example.seeing(disk=DISK, head=head, hold=None, **facts)
