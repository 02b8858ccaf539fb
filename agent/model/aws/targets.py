"""A load balancer's target groups, as Elastic Load Balancing describes them."""

from dataclasses import dataclass

from agent.model.ids import InstanceId


@dataclass(frozen=True, slots=True)
class TargetGroup:
    """The instances in one target group."""

    arn: str
    registered: frozenset[InstanceId]  # without those that are being deregistered
    healthy: frozenset[InstanceId]  # the registered instances to which the load balancer sends clients
