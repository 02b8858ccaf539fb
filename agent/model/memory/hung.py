"""What an agent remembers of the instances that their groups list as unhealthy."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime

from agent.model.aws.fleet import Fleet
from agent.model.aws.hazards import AwsSettings
from agent.model.hold import in_force
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown
from agent.model.observation import Observation


@dataclass(frozen=True)
class HungMemory:
    """A quorum, a leader, a hold or a new generation resets the times. A failed listing changes nothing."""

    unhealthy_since: Mapping[InstanceId, datetime] = field(default_factory=dict)  # in every complete listing
    aws_settings: AwsSettings | Unknown = NOT_ASKED  # the last read; only for messages

    def after(self, o: Observation) -> HungMemory:
        settings = self.aws_settings if o.aws_settings == NOT_ASKED else o.aws_settings
        if not isinstance(o.membership, Unknown) or o.leader_seen is True or _is_held(o):
            return HungMemory(aws_settings=settings)
        if not isinstance(o.fleet, Fleet):
            return self
        unhealthy = (each.id for each in o.fleet.instances if each.healthy is False)
        return HungMemory(
            unhealthy_since={name: self.unhealthy_since.get(name, o.now) for name in unhealthy},
            aws_settings=settings,
        )


def _is_held(o: Observation) -> bool:
    fleet = o.fleet if isinstance(o.fleet, Fleet) else Fleet((), ())
    holds = [o.hold, *(each.hold for each in fleet.groups), *(each.hold for each in fleet.live)]
    return bool(in_force(*holds, has_generation=True))
