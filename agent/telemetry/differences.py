"""Logs a member whose data differs from the majority's: one line when that is found, and one when it ends."""

import logging

from agent.model.ids import MemberId
from agent.model.memory.differences import Differences
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

RUNBOOK = "docs/operate.md#etcdmemberdiffers"


class DifferenceLog:
    """The members whose difference was logged, and has not ended."""

    def __init__(self) -> None:
        self._logged: set[MemberId] = set()

    def log_changes(self, differing: Differences) -> None:
        for member in sorted(differing.keys() - self._logged):
            details = facts(member=member, revisions=differing[member].offset, runbook=RUNBOOK)
            log.warning("a member has other data than the majority", extra=details)

        for member in sorted(self._logged - differing.keys()):
            log.info(
                "a member that differed agrees with the remaining voters, or was removed", extra=facts(member=member)
            )

        self._logged = set(differing)
