"""Says which holds are on the whole cluster: the one in the bucket, and the tags of its groups."""

from __future__ import annotations

from agent.model.aws.fleet import FleetDescription
from agent.model.hold import Hold, in_force
from agent.model.known import Unknown


def cluster_holds(
    fleet: FleetDescription | Unknown | None, in_bucket: Hold | Unknown | None = None, *, has_generation: bool
) -> list[Hold]:
    """Return those that are known and have not lapsed, the bucket's first. An instance's tag holds only its agent."""
    groups = fleet.groups if isinstance(fleet, FleetDescription) else ()
    return in_force(in_bucket, *(group.hold for group in groups), has_generation=has_generation)
