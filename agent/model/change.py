"""A change of the cluster, as `status`, the status page and `history` list it."""

from __future__ import annotations

from dataclasses import dataclass
from datetime import datetime

GENERATION = "generation"
"""The subject of a new generation."""
REPLAY = "log archive"
"""The subject of the replay in the recovery that created a generation."""
UNUSED_DATA = "unused data"
"""The subject of what that recovery passed over."""
CAUSES = {
    "first": "as the first cluster",
    "quorum-lost": "after the quorum was lost",
    "operator": "by `recover`",
    "adopted": "by `adopt`",
    "rewritten": "earlier, and `recover --records` wrote its record anew",
}


@dataclass(frozen=True, slots=True)
class Change:
    """One change that an agent saw or made."""

    at: datetime  # wall time
    subject: str  # what changed, such as `leader` or `i-0abc etcd`; it relates the records of several agents
    text: str
