"""Says which holds are on the whole cluster: the one in the bucket, and the tags of its groups."""

from agent.model.aws.fleet import FleetDescription
from agent.model.hold import Hold, in_force
from agent.model.known import Unknown


def cluster_holds(
    fleet: FleetDescription | Unknown | None, in_bucket: Hold | Unknown | None = None, *, has_generation: bool
) -> list[Hold]:
    """Return the known holds on the whole cluster, the bucket's first.

    A tag with the value `adopt` holds only until a generation exists, which `has_generation` says. The tags of
    instances are left out, because each holds only the agent of its instance.
    """
    groups = fleet.groups if isinstance(fleet, FleetDescription) else ()
    return in_force(in_bucket, *(group.hold for group in groups), has_generation=has_generation)
