"""What a Network Load Balancer does with its targets: their states, which get new connections, and which lose theirs.

Pure functions. Times are monotonic seconds, and the durations in `Rules` are already scaled to the lab's pace.
"""

import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum


class State(StrEnum):
    """The states of a target, as DescribeTargetHealth names them."""

    INITIAL = "initial"
    HEALTHY = "healthy"
    UNHEALTHY_DRAINING = "unhealthy.draining"
    UNHEALTHY = "unhealthy"
    DRAINING = "draining"
    UNUSED = "unused"


@dataclass(frozen=True)
class Rules:
    """A target group's thresholds and attributes, and AWS's own delays."""

    healthy_threshold: int
    unhealthy_threshold: int
    registration_s: float
    """From a registration to the first health check."""
    lag_s: float
    """How long a deregistered target still gets new connections."""
    deregistration_s: float
    resets_deregistered: bool
    resets_unhealthy: bool
    unhealthy_draining_s: float
    """Without `resets_unhealthy`: how long an unhealthy target keeps its connections. 0: for good."""


@dataclass(frozen=True)
class Target:
    """One instance in a target group, and the results of its health checks."""

    registered_at: float
    deregistered_at: float = math.inf
    passes: bool | None = None
    """The verdict of the health checks. None: there is none yet."""
    passes_since: float = 0.0
    contrary: int = 0
    """How many checks in a row have contradicted the verdict."""

    def checked(self, passed: bool, rules: Rules, now: float) -> Target:
        """Return the target after a health check. A new target needs only one that passes."""
        if passed == self.passes:
            return replace(self, contrary=0)
        needed = rules.unhealthy_threshold if not passed else 1 if self.passes is None else rules.healthy_threshold
        if self.contrary + 1 < needed:
            return replace(self, contrary=self.contrary + 1)
        return replace(self, passes=passed, passes_since=now, contrary=0)

    def is_in_use(self, rules: Rules, now: float) -> bool:
        """Return whether the balancer checks the target, and may choose it."""
        has_begun = self.passes is not None or now >= self.registered_at + rules.registration_s
        return has_begun and now < self.deregistered_at + min(rules.lag_s, rules.deregistration_s)

    def state(self, rules: Rules, now: float) -> State:
        if now >= self.deregistered_at:
            return State.DRAINING if now < self.deregistered_at + rules.deregistration_s else State.UNUSED
        if self.passes is None:
            return State.INITIAL
        if self.passes:
            return State.HEALTHY
        drains = not rules.resets_unhealthy and now < self.passes_since + rules.unhealthy_draining_s
        return State.UNHEALTHY_DRAINING if drains else State.UNHEALTHY


def chosen(targets: Mapping[str, Target], rules: Rules, now: float) -> frozenset[str]:
    """Return the targets that get new connections: the healthy ones, or all if none is (the balancer fails open)."""
    in_use = frozenset(name for name, each in targets.items() if each.is_in_use(rules, now))
    return frozenset(name for name in in_use if targets[name].passes) or in_use


def cut_off(targets: Mapping[str, Target], rules: Rules, now: float) -> frozenset[str]:
    """Return the targets whose connections are reset. A balancer that fails open keeps those of unhealthy targets."""
    states = {name: each.state(rules, now) for name, each in targets.items()}
    ended: Collection[State] = [
        *([State.UNUSED] if rules.resets_deregistered else []),
        *([State.UNHEALTHY] if rules.resets_unhealthy or rules.unhealthy_draining_s else []),
    ]
    return frozenset(name for name, state in states.items() if state in ended) - chosen(targets, rules, now)


def matches(codes: str, status: int) -> bool:
    """Return whether an HTTP status is among a matcher's codes, such as `200,202` or `200-399`."""
    ranges = (each.split("-") for each in codes.split(","))
    return any(int(each[0]) <= status <= int(each[-1]) for each in ranges)
