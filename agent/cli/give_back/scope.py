"""The part of the cluster's past that a search covers."""

import sys
from collections.abc import Mapping
from dataclasses import dataclass

from agent.model.bucket.snapshot import SnapshotName

UNLIMITED = sys.maxsize


@dataclass(slots=True)
class Scope:
    """Of each generation, the revisions from 1 to a limit. `Scope()` covers the whole past."""

    ends: Mapping[int, int] = frozendict()  # a limit for single generations, as from `Past.ends`
    last_revision: int = UNLIMITED  # a limit for all generations
    last_generation: int = UNLIMITED

    def revisions(self, generation: int) -> int:
        """Return how many of the generation's revisions are covered, which is also the last of them."""
        if generation > self.last_generation:
            return 0
        return min(self.last_revision, self.ends.get(generation, UNLIMITED))

    def has_any_of(self, generation: int) -> bool:
        return self.revisions(generation) > 0

    def has(self, snapshot: SnapshotName) -> bool:
        return snapshot.revision <= self.revisions(snapshot.generation)

    def drop_after(self, generation: int, revision: int) -> None:
        self.ends = {**self.ends, generation: min(revision, self.revisions(generation))}
