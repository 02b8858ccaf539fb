"""Says whether a cluster that answers is the newest generation.

A replaced generation serves on while its agents are stopped or cannot read the bucket. Only its cluster ID shows that.
"""

from dataclasses import dataclass

from agent.model.bucket.generation import Formed, GenerationRecord
from agent.model.ids import ClusterId


@dataclass(frozen=True, slots=True)
class NewestGeneration:
    """The newest record, and its `formed.json` if there is one."""

    record: GenerationRecord
    formed: Formed | None

    def has_formed_as(self, cluster_id: ClusterId) -> bool:
        return self.formed is not None and self.formed.cluster_id == cluster_id

    def why_not(self, cluster_id: ClusterId) -> str:
        """Return why this cluster is not the newest generation, or "" if it is."""
        # A generation serves before `formed.json` exists. That lasts if its agents cannot log in, and an operator then
        # needs `auth disable`. Until then the record gives the ID.
        by_record = self.record.adopted_cluster or self.record.initial_cluster_id
        if cluster_id == (by_record if self.formed is None else self.formed.cluster_id):
            return ""
        return f"cluster {cluster_id} answers, but the newest generation ({self.record.generation}) is another cluster"
