"""Delays restores from an archive storage class. In moto, a restored object is readable at once.

moto itself refuses to serve an archived object that is not restored (`InvalidObjectState`).
"""

import math
import time
from collections.abc import Callable

from moto.s3 import models

from lab.spec import Pace


class Key(models.FakeKey):
    """moto's S3 object, with the time at which its restore was requested."""

    pace: Callable[[], Pace | None]
    """Returns the current delays, or None if restores take no time."""
    requested_at = -math.inf
    """Monotonic seconds."""

    def restore(self, days: int) -> None:
        """Request a restore. A copy that is already restored stays readable."""
        if self._expiry is None:
            self.requested_at = time.monotonic()
        super().restore(days)

    @property
    def status(self) -> str:
        """The restore status, from which moto builds `x-amz-restore`."""
        pace = self.pace()
        slow = pace is not None and time.monotonic() - self.requested_at < pace.archive_restore_s
        return "IN_PROGRESS" if slow else "RESTORED"

    @status.setter
    def status(self, value: str) -> None:
        raise AssertionError(value)  # moto never sets it


def install(pace: Callable[[], Pace | None]) -> None:
    """Replace moto's object class. Call this before the first request; it affects the whole process."""
    Key.pace = staticmethod(pace)
    models.FakeKey = Key  # type: ignore[misc]
