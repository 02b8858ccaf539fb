"""Chunks and ends of the log archive, and examples in which only the bucket is left."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

from agent.model.bucket.generation import LeaderView
from agent.model.bucket.log_archive import ArchiveEnd, ChunkHeader, ListedChunk, Series
from agent.model.bucket.snapshot import Manifest, Origin, Replayed
from agent.model.etcd.members import LogEnd
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import NOT_ASKED
from tests.kit.examples import cluster
from tests.kit.examples.cluster import CLUSTER, NOW, B, D, E, Example

SERIES = Series(first_chunk=1, first_index=10, cluster_id=CLUSTER, etcd_version="3.5.30")


def header(index: int = 1200, term: int = 7, **changes: Any) -> ChunkHeader:
    """Return the header of chunk 40, which B shipped two minutes ago."""
    at = NOW - timedelta(minutes=2)
    found = ChunkHeader(GenerationNumber(1), 40, SERIES, index - 9, LogEnd(term, index), 1, index - 100, at, B)
    return replace(found, **changes)


def ending_with(last: ChunkHeader) -> ArchiveEnd:
    return ArchiveEnd(ListedChunk(last.number, (NOW - last.at).total_seconds()), last)


def replay_of(last: ChunkHeader, index: int | None = None, stopped: str = "") -> Manifest:
    """Return the manifest of D's replay up to this chunk, which reached `index`."""
    index = index or last.end.index
    return cluster.manifest(
        cluster.snapshot_name(index - 50, minutes_ago=0),
        origin=Origin.RESCUE,
        instance=D,
        raft_term=last.end.term,
        raft_index=index,
        replayed=Replayed(cluster.snapshot_name(), last.number, last.at, stopped, was_behind=last.is_behind),
    )


LAST = header()


def lost_with_archive(seen_by: InstanceId = D, last: ChunkHeader = LAST) -> Example:
    """Every disk is lost. The snapshot ends at index 850, and the archive goes on."""
    return cluster.all_terminated(seen_by).seeing(log_archive=ending_with(last))


def within_the_grace(seen_by: InstanceId = D, sight: LeaderView = LeaderView.LEADERLESS) -> Example:
    since = NOW - timedelta(seconds=10)
    own, other = (cluster.empty_report(each, sight=LeaderView.LEADERLESS, leaderless_since=since) for each in (D, E))
    example = lost_with_archive(seen_by).seeing(
        reports=cluster.fresh(own, replace(other, sight=sight)), fleet=NOT_ASKED
    )
    return example.remembering(leaderless_since=since)
