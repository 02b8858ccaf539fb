"""The unit of a group's desired capacity: instances, weights, vCPUs or MiB of memory."""

from collections.abc import Mapping
from dataclasses import dataclass


@dataclass(frozen=True)
class Unit:
    """How much one lab instance, a t3.micro, counts towards its group's desired capacity."""

    desired_capacity_type: str | None = None
    """The group's `DesiredCapacityType` in DescribeAutoScalingGroups."""
    per_instance: int = 1
    weighted_capacity: str | None = None
    """Each instance's `WeightedCapacity`, if its type has a weight."""

    def instances(self, capacity: int) -> int:
        """Return the number of instances that a capacity needs, rounded up."""
        return -(-capacity // self.per_instance)


INSTANCES = Unit()
UNITS = {
    "weights": Unit("units", 2, "2"),
    "vcpu": Unit("vcpu", 2),
    "memory-mib": Unit("memory-mib", 1024),
}


def unit(on: Mapping[str, str]) -> Unit:
    """Return the unit that the enabled switches select for all groups."""
    return UNITS.get(on.get("capacity-unit", ""), INSTANCES)
