"""Tells a chunk that has vanished from one that retention may have expired.

Retention keeps some snapshots as *bases* of replays (`kept_bases`), and with each base every chunk from its last entry
on. An agent notes a chunk with which a replay on a snapshot can end (`ArchiveMap.can_replay_on`). So that chunk and
all later ones must exist for as long as every agent keeps the snapshot as a base (`certain_bases`).
"""

from collections.abc import Mapping, Sequence
from datetime import datetime
from typing import NamedTuple

from agent.model.bucket.retention import certain_bases
from agent.model.bucket.snapshot import ListedSnapshot, SnapshotName
from agent.model.ids import GenerationNumber
from agent.model.policy import Policy
from agent.summary.problems.vanished.retention import counted_by_retention
from agent.summary.problems.vanished.snapshots import DELETION_TAKES


class ChunkId(NamedTuple):
    generation: GenerationNumber
    number: int


FirstChunks = Mapping[SnapshotName, ChunkId]
"""For each snapshot, the first chunk that an agent has seen to continue it."""


def needed_chunks(first_chunks: FirstChunks, listed: Sequence[ListedSnapshot], policy: Policy) -> list[ChunkId]:
    """Return those of the first chunks that no agent can have expired before this listing, oldest first."""
    valid = {snapshot.name for snapshot in listed if snapshot.sound}
    bases = certain_bases(counted_by_retention(listed), policy) & valid
    return sorted(chunk for name, chunk in first_chunks.items() if name in bases)


def without_expirable(first_chunks: FirstChunks, listed: Sequence[ListedSnapshot], policy: Policy) -> FirstChunks:
    """Return the first chunks without those that an agent may expire now. A later snapshot than the listed ones stays.

    A daily snapshot outlives its chunks. After a rise of `keep_hourly` it counts as an hourly one, and would need them.
    """
    counted = counted_by_retention(listed)
    expirable = counted - certain_bases(counted, policy)
    return {name: chunk for name, chunk in first_chunks.items() if name not in expirable}


def must_exist(chunk: ChunkId, needed: Sequence[ChunkId]) -> bool:
    """Return whether retention keeps this chunk: it keeps each needed one, and all later ones of that generation."""
    return any(first.generation == chunk.generation and first.number <= chunk.number for first in needed)


def time_before_failed_test(checked_at: datetime, tested_at: datetime) -> datetime:
    """Return the time for `--as-of` if the shipper's test has found the newest chunks missing.

    A check passed at `checked_at`, but it saw only the oldest chunk. So use `tested_at`, when that test last passed. An
    agent that has only just taken over the shipping may have made that test days ago, so the way back is limited.
    """
    return max(tested_at, checked_at - DELETION_TAKES)
