"""Why an Auto Scaling group has taken an instance out of service.

A scaling activity states its cause only in a sentence, which may name a user, an alarm or a policy. So only the kind of
cause is taken from it, and never its words.
"""

import re
from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto


class DepartureCause(Enum):
    SPOT_INTERRUPTION = auto()
    SPOT_AT_RISK = auto()
    MARKED_UNHEALTHY = auto()
    NOT_RUNNING = auto()
    STATUS_CHECK = auto()
    LOAD_BALANCER_CHECK = auto()
    OTHER_HEALTH_CHECK = auto()
    REFRESH = auto()
    LIFETIME = auto()
    SCALE_IN = auto()
    REQUEST = auto()
    OTHER = auto()


_IN_RESPONSE_TO = {
    r"EC2 Spot Instance interruption": DepartureCause.SPOT_INTERRUPTION,
    r"EC2 instance rebalance recommendation": DepartureCause.SPOT_AT_RISK,
    r"user health.check": DepartureCause.MARKED_UNHEALTHY,
    r"EC2 health check indicating it has been terminated or stopped": DepartureCause.NOT_RUNNING,
    r"EC2 (instance|system) status check": DepartureCause.STATUS_CHECK,
    r"ELB ": DepartureCause.LOAD_BALANCER_CHECK,
    r"[\w ]*health.check": DepartureCause.OTHER_HEALTH_CHECK,
    r"instance refresh": DepartureCause.REFRESH,
    r"max\w* instance lifetime": DepartureCause.LIFETIME,
    r"difference between desired and actual capacity": DepartureCause.SCALE_IN,
    r"user request": DepartureCause.REQUEST,
}
"""AWS's words after "in response to a". The first match counts. AWS does not promise these words."""

_DESCRIPTION = re.compile(
    r"(?:Terminating EC2 instance|Moving EC2 instance to (Standby)): (i-[0-9a-f]+)\b", re.IGNORECASE
)


@dataclass(frozen=True, slots=True)
class Departure:
    """The beginning of an instance's termination, or of its time in Standby."""

    instance: str
    at: datetime
    cause: DepartureCause
    is_to_standby: bool = False


def departure_in(description: str, cause: str, began_at: datetime) -> Departure | None:
    """Return the departure that a scaling activity describes, or None if it is another activity."""
    described = _DESCRIPTION.match(description)
    if described is None:
        return None

    causes = (kind for words, kind in _IN_RESPONSE_TO.items() if re.search(f"in response to an? {words}", cause))
    return Departure(described[2], began_at, next(causes, DepartureCause.OTHER), is_to_standby=bool(described[1]))
