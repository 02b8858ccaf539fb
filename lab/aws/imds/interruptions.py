"""Spot interruptions: a notice appears in IMDS, and at the announced time EC2 reclaims the instance unconditionally.

The caller holds the cloud's lock. Times are monotonic seconds, except in the documents that IMDS serves.
"""

import json
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from typing import Any

from lab.aws.imds.server import Metadata
from lab.spec import LabError

NOTICE_PATH = "meta-data/spot/instance-action"
REBALANCE_PATH = "meta-data/events/recommendations/rebalance"
ACTIONS = ("terminate", "stop", "hibernate")


@dataclass
class Interruptions:
    """The scheduled interruptions: a time and an action for each instance."""

    _due: dict[str, tuple[float, str]] = field(default_factory=dict)

    def announce(self, instance: str, metadata: Metadata, action: str, seconds: float, now: float) -> None:
        """Publish the notice in IMDS and schedule the interruption. Auto Scaling gets no advance notice."""
        if action not in ACTIONS:
            raise LabError(f"no spot action {action!r}; there are {', '.join(ACTIONS)}")
        at = datetime.now(UTC) + timedelta(seconds=seconds)
        metadata.overrides[NOTICE_PATH] = json.dumps({"action": action, "time": f"{at:%FT%TZ}"})
        self._due[instance] = (now + seconds, action)

    def settle(self, ec2: Any, now: float) -> None:
        """Reclaim the instances that are due. Skip those that are already stopped or terminated."""
        for instance, (at, action) in list(self._due.items()):
            if now < at:
                continue
            del self._due[instance]
            if ec2.get_instance(instance).state in ("pending", "running"):
                (ec2.terminate_instances if action == "terminate" else ec2.stop_instances)([instance])


def recommend(metadata: Metadata) -> None:
    """Publish a rebalance recommendation: EC2's warning that a spot instance may soon be interrupted."""
    metadata.overrides[REBALANCE_PATH] = json.dumps({"noticeTime": f"{datetime.now(UTC):%FT%TZ}"})
