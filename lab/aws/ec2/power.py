"""Adds EC2's intermediate states, such as `pending` and `shutting-down`. moto jumps straight to the final state.

No moto operation is called here. A state that differs from the one last written here starts a new transition.
"""

from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from lab.spec import Pace

CODES = {"pending": 0, "running": 16, "shutting-down": 32, "terminated": 48, "stopping": 64, "stopped": 80}
INTERMEDIATE = {"running": "pending", "terminated": "shutting-down", "stopped": "stopping"}


@dataclass
class _Transition:
    written: str
    goal: str
    due: float


class StateTransitions:
    """The EC2 state shown for each instance, and when it changes next. The caller holds the cloud's lock."""

    def __init__(self) -> None:
        self._transitions: dict[str, _Transition] = {}

    def settle(self, ec2: Any, now: float, pace: Pace) -> None:
        """Advance every instance to its current state, and remove those that were terminated long ago."""
        for reservation in list(ec2.reservations.values()):
            for instance in list(reservation.instances):
                self._settle_one(instance, now, pace)
                if self._expired(instance, now, pace):
                    reservation.instances.remove(instance)
                    del self._transitions[instance.id]
            if not reservation.instances:
                ec2.reservations.pop(reservation.id, None)

    def fail_start(self, instance: Any, now: float, pace: Pace) -> None:
        """Show a stopped instance as `pending`, and then as `stopped` again. Its launch time stays."""
        self._transitions[instance.id] = _Transition("pending", "stopped", now + pace.pending_s)
        instance.instance_state.name, instance.instance_state.code = "pending", CODES["pending"]

    @property
    def failing_starts(self) -> frozenset[str]:
        """The instances that are `pending`, but whose machines must not boot."""
        transitions = self._transitions.items()
        return frozenset(name for name, each in transitions if (each.written, each.goal) == ("pending", "stopped"))

    def _settle_one(self, instance: Any, now: float, pace: Pace) -> None:
        transition = self._transitions.get(instance.id)
        shown = str(instance.state)
        if transition is None or shown != transition.written:
            if transition is not None and (transition.goal, shown) == ("stopped", "running"):
                instance.launch_time = datetime.now(UTC).replace(tzinfo=None)  # in EC2 a start is a launch too
            transition = _Transition(INTERMEDIATE.get(shown, shown), shown, now + _delay(shown, pace))
            self._transitions[instance.id] = transition
        if now >= transition.due and transition.written != transition.goal:
            transition.written = transition.goal
            transition.due = now
        instance.instance_state.name, instance.instance_state.code = transition.written, CODES[transition.written]

    def _expired(self, instance: Any, now: float, pace: Pace) -> bool:
        transition = self._transitions[instance.id]
        return transition.written == "terminated" and now >= transition.due + pace.terminated_visible_s


def _delay(goal: str, pace: Pace) -> float:
    delays = {"running": pace.pending_s, "terminated": pace.shutting_down_s, "stopped": pace.stopping_s}
    return delays.get(goal, 0.0)
