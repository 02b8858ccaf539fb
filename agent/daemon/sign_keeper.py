"""Keeps the member's last sign of life on the disk, so that `history` can date an outage that no agent has seen.

An idle etcd writes nothing, and neither does the log archive, so no other file or object has that time. It runs on a
thread of its own: a hung disk must not delay a round or the summary, and a failing S3 must not delay the sign.
"""

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import timedelta
from pathlib import Path

from agent.host import history_file
from agent.model.containment import OnException, Where, attempt
from agent.model.faults import CallError
from agent.model.host.sign_of_life import SignOfLife
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

CHECK_SECONDS = 1.0
INTERVAL = timedelta(seconds=10)
"""How much newer a sign must be for a write, if only its time differs. An outage's line is longer by up to as much."""


@dataclass(slots=True)
class SignKeeper:
    """`current` returns the newest sign of life, or None if this run of the agent has seen none."""

    data_root: Path
    current: Callable[[], SignOfLife | None]
    _stored: SignOfLife | None = None

    def run(self, stop: threading.Event, on_exception: OnException) -> None:
        while not stop.wait(CHECK_SECONDS):
            attempt(Where.TELEMETRY, self.once, on_exception)

    def once(self) -> None:
        """Write the sign if that is due. After a failure, the next call tries again."""
        sign = self.current()
        if sign is None or not self._is_due(sign):
            return
        try:
            history_file.write_sign(self.data_root, sign)
        except CallError as error:  # the rules alert on a full or failing disk
            log.debug("the sign of life is not stored", extra=facts(because=str(error)))
        else:
            self._stored = sign

    def _is_due(self, sign: SignOfLife) -> bool:
        stored = self._stored
        # A new term does not wait. With the old one, the next reboot would seem to overlap the last leader's.
        if stored is None or replace(stored, at=sign.at) != sign:
            return True
        return abs(sign.at - stored.at) >= INTERVAL  # the clock may have been set back
