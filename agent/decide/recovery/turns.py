"""Agents that can do the same work for a recovery take turns. A later one begins without knowing why none has ended."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import timedelta

from agent.decide.situation import Situation
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import GenerationNumber, InstanceId

TURN = timedelta(seconds=30)
TURN_PER_GB = timedelta(minutes=2)
TURN_PER_ENTRY = timedelta(microseconds=300)
"""How long each agent has before the next one begins, too. It grows with the database and the log to replay."""


def begun(
    s: Situation, lost: GenerationNumber, order: Sequence[InstanceId], newest: Manifest | None, entries: int = 0
) -> Sequence[InstanceId]:
    """Return the instances whose turn has come since this agent proved the loss. The first needs no proof."""
    recovery = s.memory.recovery
    since = recovery.proven_lost_since if recovery.proven_lost == lost else None
    turn = TURN + TURN_PER_GB * (0 if newest is None else newest.size_bytes / 1e9) + TURN_PER_ENTRY * entries
    return order[: 1 + (s.observed.now - (since or s.observed.now)) // turn]
