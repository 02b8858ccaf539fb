"""What an agent remembers of the instances that their groups list as unhealthy, while there is no quorum.

A hung instance may have the newest data, so a recovery waits for it. `agent.decide.lifecycle.hung_instances` lets its
group terminate it only after it has been unhealthy for `autoscaling.hung_grace`. That grace counts from these times.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime

from agent.model.aws.fleet import Fleet
from agent.model.aws.hazards import AwsSettings
from agent.model.hold import in_force
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown
from agent.model.observation import Observation


@dataclass(frozen=True)
class HungMemory:
    """Since when instances have been unhealthy. A quorum, a leader, a hold or a new generation resets the times."""

    unhealthy_since: Mapping[InstanceId, datetime] = frozendict()
    """Since when every complete listing has shown the instance as unhealthy. A failed listing changes nothing."""
    aws_settings: AwsSettings | Unknown = NOT_ASKED
    """The groups' health checks and refreshes as last read, for the rounds that do not read them. They are enough for a
    wait or an alert, but an action needs the settings of its own round."""

    def after(self, observed: Observation) -> HungMemory:
        settings = self.aws_settings if observed.aws_settings == NOT_ASKED else observed.aws_settings

        # With a quorum or a leader, no recovery waits for a hung instance. After a hold, the grace begins again.
        if not isinstance(observed.membership, Unknown) or observed.leader_seen is True or _is_held(observed):
            return HungMemory(aws_settings=settings)

        # The settings are read only after a complete listing, so there are no new ones to keep either.
        if not isinstance(observed.fleet, Fleet):
            return self
        unhealthy = (instance.id for instance in observed.fleet.instances if instance.healthy is False)
        return HungMemory(
            unhealthy_since={name: self.unhealthy_since.get(name, observed.now) for name in unhealthy},
            aws_settings=settings,
        )


def _is_held(observed: Observation) -> bool:
    """Return whether this round shows a hold: in the bucket, or as a tag of any group or instance.

    A hold that the round has not read counts as none, or else each such round would restart the grace.
    """
    fleet = observed.fleet if isinstance(observed.fleet, Fleet) else Fleet((), ())
    holds = [observed.hold, *(group.hold for group in fleet.groups), *(instance.hold for instance in fleet.live)]
    # `has_generation` leaves out the tag value `adopt`, which is a hold only before the first generation.
    return bool(in_force(*holds, has_generation=True))
