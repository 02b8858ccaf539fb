"""Logs what the shipper of the log archive does: a line for each new state, and two for a whole outage.

The shipper makes a step about every second, so a line for each step would flood the log. `Repeats` groups equal states
into a series, which ends once the state has not occurred for a given time. The states OFF and WAITING are not logged.
"""

import logging
from datetime import datetime, timedelta

from agent.model.bucket.log_archive import Shipping, ShippingState
from agent.telemetry.log import facts
from agent.telemetry.repeats import Repeats

log = logging.getLogger(__name__)

FAILS_FOR = timedelta(seconds=30)
"""Shorter failures are normal: an election, or a restart of etcd."""
STEADY_AFTER = timedelta(minutes=1)
"""An outage ends after this long without a failure."""
AGAIN_AFTER = timedelta(minutes=15)
"""A state is logged again if it returns after this long. A shipper that is denied pauses for less than this between
its attempts, so a lasting denial is logged only once."""

INFO_MESSAGES = {
    ShippingState.SHIPPING: "this agent ships the log archive",
    ShippingState.STANDBY: "another agent ships the log archive",
    ShippingState.UNSUPPORTED: "the log archive is off while a member runs etcd 3.4",
}
"""The states that are logged although they are no fault, each with its line."""


def log_unshipped(because: str) -> None:
    """Warn that the agent's stop could not ship the member's last writes."""
    hint = "they are on this disk: keep it, unless the cluster serves without this member"
    log.warning(
        "the agent stops, and the log archive may lack the last writes", extra=facts(because=because, hint=hint)
    )


class ShippingLog:
    """What was logged about the shipper."""

    def __init__(self) -> None:
        self._repeats = Repeats()
        self._failed_at: datetime | None = None  # the last failure of a logged outage; None: no such outage is open

    def note(self, shipping: Shipping, now: datetime) -> None:
        """Log what is new in the shipper's state. Call it after each of the shipper's steps."""
        state = shipping.state
        trouble = shipping.trouble
        fields = facts() if trouble is None else facts(why=trouble.why, detail=trouble.detail)

        if state is ShippingState.FAILING:
            # Failures less than `STEADY_AFTER` apart are one outage, even if steps between them succeed.
            has_lasted = self._repeats.lasted(state, now, STEADY_AFTER) >= FAILS_FOR
            if self._failed_at is not None:
                self._failed_at = now  # the logged outage goes on
            elif has_lasted:
                log.warning("cannot ship the log archive", extra=fields)
                self._failed_at = now
        elif state is ShippingState.DENIED:
            if self._repeats.is_first(state, now, AGAIN_AFTER):
                log.warning("the log archive is off: the role may not write it", extra=fields)
        elif state in INFO_MESSAGES:
            if self._repeats.is_first(state, now, AGAIN_AFTER):
                log.info(INFO_MESSAGES[state])
            # One good step does not end an outage, or a flapping shipper would log a pair of lines each time.
            if self._failed_at is not None and now - self._failed_at >= STEADY_AFTER:
                self._failed_at = None
                log.info("can ship the log archive again")
