"""Lets agents that can do the same work for a recovery, a rescue or a replay, take turns.

The first agent begins at once. If no result is in the bucket after one turn, the second begins too, and so on. It need
not know whether the first has failed or is only slow, so a failing agent blocks nothing.
"""

from collections.abc import Sequence
from datetime import timedelta

from agent.decide.situation import Situation
from agent.model.bucket.snapshot import Manifest
from agent.model.ids import GenerationNumber, InstanceId

# A turn is the sum of these three, because the work grows with the database and with the log to replay.
TURN = timedelta(seconds=30)
TURN_PER_GB = timedelta(minutes=2)
TURN_PER_ENTRY = timedelta(microseconds=300)  # 5 min for a million


def begun(
    s: Situation, lost: GenerationNumber, order: Sequence[InstanceId], newest: Manifest | None, entries: int = 0
) -> Sequence[InstanceId]:
    """Return the instances at the front of `order` whose turn has come.

    The turns count from when this agent proved the loss of generation `lost`. Before that, only the first instance is
    returned, so that it can begin early. `newest` gives the database's size, and `entries` the length of a replay.
    """
    loss = s.memory.recovery.loss_of(lost)
    waited = timedelta(0) if loss is None else s.observed.now - loss.first_at

    size_gb = 0 if newest is None else newest.size_bytes / 1e9
    turn = TURN + TURN_PER_GB * size_gb + TURN_PER_ENTRY * entries
    return order[: 1 + waited // turn]
