"""Load balancer targets that take time to become healthy and to drain. In moto, both happen at once.

The targets of the lab's own balancer have the states that it has found, with or without the refusal.
"""

import math
import time
from collections.abc import Callable, Mapping
from typing import Any

from moto.elbv2 import models, urls

from lab.aws.target_health import State
from lab.spec import Pace

FAILED = ("Target.FailedHealthChecks", "Health checks failed")
REASONS: Mapping[State, tuple[str | None, str | None]] = {
    State.INITIAL: ("Elb.InitialHealthChecking", "Initial health checks in progress"),
    State.HEALTHY: (None, None),
    State.UNHEALTHY_DRAINING: FAILED,
    State.UNHEALTHY: FAILED,
    State.DRAINING: ("Target.DeregistrationInProgress", "Target deregistration is in progress"),
    State.UNUSED: ("Target.NotRegistered", "Target is not registered to the target group"),
}
Checked = Callable[[str], Mapping[str, State] | None]
"""Returns the states of a target group's targets, or None if no balancer checks them."""


class Backend(models.ELBv2Backend):
    """moto's backend, with the time at which each target was last registered or deregistered."""

    pace: Callable[[], Pace | None]
    """Returns the current delays, or None if targets change state at once."""
    checked: Checked

    @property
    def _url_module(self) -> Any:
        return urls

    @property
    def _since(self) -> dict[tuple[str, str], float]:
        """The time of the last change in monotonic seconds, by target group and target."""
        kept: dict[tuple[str, str], float] = self.__dict__.setdefault("_changed_at", {})
        return kept

    def _note(self, group: str, targets: list[dict[str, Any]]) -> None:
        self._since.update({(group, target["Id"]): time.monotonic() for target in targets})

    def register_targets(self, target_group_arn: str, instances: list[Any]) -> None:
        """Register targets. One that is already registered keeps its health state."""
        before = self._registered(target_group_arn)
        super().register_targets(target_group_arn, instances)
        self._note(target_group_arn, [target for target in instances if target["Id"] not in before])

    def deregister_targets(self, target_group_arn: str, instances: list[dict[str, Any]]) -> None:
        """Deregister targets. AWS documents that an unregistered target is not an error, but moto refuses it."""
        before = self._registered(target_group_arn)
        registered = [target for target in instances if target["Id"] in before]
        super().deregister_targets(target_group_arn, registered)
        self._note(target_group_arn, registered)

    def describe_target_health(
        self, target_group_arn: str, targets: list[dict[str, Any]]
    ) -> list[models.FakeHealthStatus]:
        """Return the health of the named targets, or of all registered and draining targets if none is named."""
        found = super().describe_target_health(target_group_arn, targets)
        group = self.target_groups[target_group_arn]
        if (states := self.checked(target_group_arn)) is not None:
            draining = [name for name in states if states[name] is State.DRAINING and name not in group.targets]
            found += [] if targets else [group.health_for({"Id": name}, self.ec2_backend) for name in draining]
            for each in found:
                if each.instance_id in states and each.reason != "Target.InvalidState":
                    _set(each, states[each.instance_id])
            return found

        pace = self.pace()
        if pace is None:
            return found
        if not targets:
            found += [group.health_for(target, self.ec2_backend) for target in group.deregistered_targets.values()]

        for each in found:
            since = self._since.get((target_group_arn, each.instance_id), -math.inf)
            _slow_down(each, time.monotonic() - since, pace)

        return [each for each in found if targets or each.reason != "Target.NotRegistered"]

    def is_target(self, group: str, instance_id: str) -> bool:
        """Return whether an instance is registered in a target group, or draining."""
        (health,) = self.describe_target_health(group, [{"Id": instance_id}])
        return health.status != State.UNUSED

    def _registered(self, group: str) -> frozenset[str]:
        found = self.target_groups.get(group)
        return frozenset(found.targets if found else ())


def _slow_down(health: models.FakeHealthStatus, age_s: float, pace: Pace) -> None:
    if health.status == "healthy" and age_s < pace.target_initial_s:
        _set(health, State.INITIAL)
    if health.reason == "Target.NotRegistered" and age_s < pace.target_draining_s:
        _set(health, State.DRAINING)


def _set(health: models.FakeHealthStatus, state: State) -> None:
    health.status, (health.reason, health.description) = state.value, REASONS[state]


def install(pace: Callable[[], Pace | None], checked: Checked) -> None:
    """Replace moto's backend. Call this before the first request; it affects the whole process."""
    Backend.pace, Backend.checked = staticmethod(pace), staticmethod(checked)
    models.elbv2_backends.backend = Backend
