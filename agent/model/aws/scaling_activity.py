"""An entry in the history of an Auto Scaling group."""

from dataclasses import dataclass
from datetime import datetime


@dataclass(frozen=True, slots=True)
class ScalingActivity:
    """A launch, a termination or another change, in Auto Scaling's words."""

    began_at: datetime
    description: str
    status: str  # its StatusCode
    message: str = ""  # why it failed

    def terminates(self, instance: str) -> bool:
        """Return whether it is the termination of this instance, whatever its status."""
        # In a cancelled activity, a full stop and the reason follow the instance ID.
        words = (word.removesuffix(".") for word in self.description.split())
        return self.description.startswith("Terminating") and instance in words

    @property
    def is_failed_launch(self) -> bool:
        """Whether EC2 started no instance, or the instance did not pass the launching hook."""
        return self.description.startswith("Launching") and self.status in ("Failed", "Cancelled")
