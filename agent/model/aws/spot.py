"""The notice in IMDS that AWS is reclaiming this spot instance. See AWS, "Spot Instance interruption notices"."""

from dataclasses import dataclass
from datetime import datetime, timedelta
from enum import StrEnum

LONGEST_NOTICE = timedelta(minutes=2)
"""The longest notice that AWS gives. It is not guaranteed: there may be only seconds, or no notice."""


class SpotAction(StrEnum):
    """The `action` in IMDS's `spot/instance-action`."""

    TERMINATE = "terminate"
    STOP = "stop"
    HIBERNATE = "hibernate"


@dataclass(frozen=True, slots=True)
class SpotNotice:
    """A spot interruption notice."""

    action: SpotAction
    at: datetime  # the approximate time of the interruption, by AWS's clock

    @property
    def is_termination(self) -> bool:
        """Whether the instance is terminated. A stopped or hibernated one keeps its disk, and its member stays."""
        return self.action is SpotAction.TERMINATE
