"""Reads the age of this instance's image, and sends the metric of the alarm `old-image` each hour while it is old.

The image that counts is the one that runs. A launch template may name a newer one, or only a parameter in SSM, and that
patches nothing until the instances are replaced. So each agent looks at its own, and shares the result in its view.

Each agent sends for its own image. The alarm stands until a whole day has no data point, so neither a failed call nor
a restart of all agents ends it.
"""

import logging
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime

from agent.daemon.account_check import INTERVAL
from agent.daemon.summary.summariser import Summariser
from agent.interfaces import Clock
from agent.model.aws.image import Image
from agent.model.faults import try_read
from agent.summary.alarm import is_asked_for
from agent.summary.images import running_image
from agent.telemetry.log import facts

log = logging.getLogger(__name__)


@dataclass(slots=True)
class ImageCheck:
    """The state of the check. The thread `lookout` calls it each minute."""

    image_id: str
    read: Callable[[str], Image | None]  # None: EC2 does not list it; may raise `CallError`
    send: Callable[[], None]  # raises `CallError` unless CloudWatch confirms the data point
    summariser: Summariser
    clock: Clock
    _read_at: datetime | None = None  # these two are monotonic, and None before the first attempt
    _sent_at: datetime | None = None

    def tick(self) -> None:
        """Read and send what is due."""
        self._read_if_due()
        self._send_if_due()

    def _read_if_due(self) -> None:
        # A date never changes. It also stays known if the image is deregistered later.
        image = self.summariser.image
        is_known = image is not None and image.created_at is not None
        if self.image_id and not is_known and self._is_due(self._read_at):
            self._read_at = self.clock.now()
            self.summariser.image = running_image(self.image_id, try_read(lambda: self.read(self.image_id)))

    def _send_if_due(self) -> None:
        view = self.summariser.view()
        if view is None or view.image is None or not view.image.is_old(self.clock.wall()):
            return
        if not is_asked_for(view.facts) or not self._is_due(self._sent_at):
            return

        self._sent_at = self.clock.now()
        if (failure := try_read(self.send)) is not None:
            hint = "the alarm old-image stays silent unless another agent sends it; this agent tries again in an hour"
            log.warning("the alarm's metric cannot be sent", extra=facts(because=failure.detail, hint=hint))

    def _is_due(self, last_at: datetime | None) -> bool:
        return last_at is None or self.clock.now() - last_at >= INTERVAL
