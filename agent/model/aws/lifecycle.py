"""A table of what each Auto Scaling lifecycle state means for the member on that instance.

The states are those of the Auto Scaling API (`LifecycleState`). `autoscaling/target-lifecycle-state` in IMDS uses a
subset: the steady state that the instance is heading for.
"""

from collections.abc import Iterable, Mapping
from enum import Enum, auto


class LifecyclePhase(Enum):
    """A group of lifecycle states that mean the same for the member."""

    LAUNCHING = auto()  # it is entering service: its member joins or restarts
    IN_SERVICE = auto()  # its member keeps running, also if the instance is on standby or detached from its group
    REPLACING = auto()  # the root volume is replaced and the instance reboots; other volumes, ID and address stay
    TERMINATING = auto()  # it is being terminated, with its disks
    WARMED = auto()  # it is in a warm pool or entering one, and does not join
    WARMED_TERMINATING = auto()  # it is being terminated from the warm pool


RETAINED = "Terminating:Retained"
"""The state of an instance that is kept after an abandoned terminating hook, until an operator terminates it."""

PHASES: Mapping[str, LifecyclePhase] = {
    "Pending": LifecyclePhase.LAUNCHING,
    "Pending:Wait": LifecyclePhase.LAUNCHING,
    "Pending:Proceed": LifecyclePhase.LAUNCHING,
    "Quarantined": LifecyclePhase.IN_SERVICE,  # in the API, and not used by AWS
    "InService": LifecyclePhase.IN_SERVICE,
    "Terminating": LifecyclePhase.TERMINATING,
    "Terminating:Wait": LifecyclePhase.TERMINATING,
    "Terminating:Proceed": LifecyclePhase.TERMINATING,
    RETAINED: LifecyclePhase.TERMINATING,
    "Terminated": LifecyclePhase.TERMINATING,
    "Detaching": LifecyclePhase.IN_SERVICE,
    "Detached": LifecyclePhase.IN_SERVICE,
    "EnteringStandby": LifecyclePhase.IN_SERVICE,
    "Standby": LifecyclePhase.IN_SERVICE,
    "ReplacingRootVolume": LifecyclePhase.REPLACING,
    "ReplacingRootVolume:Wait": LifecyclePhase.REPLACING,
    "ReplacingRootVolume:Proceed": LifecyclePhase.REPLACING,
    "RootVolumeReplaced": LifecyclePhase.LAUNCHING,  # `Pending` comes next, with the launching hook
    "Warmed:Pending": LifecyclePhase.WARMED,
    "Warmed:Pending:Wait": LifecyclePhase.WARMED,
    "Warmed:Pending:Proceed": LifecyclePhase.WARMED,
    "Warmed:Pending:Retained": LifecyclePhase.WARMED,
    "Warmed:Terminating": LifecyclePhase.WARMED_TERMINATING,
    "Warmed:Terminating:Wait": LifecyclePhase.WARMED_TERMINATING,
    "Warmed:Terminating:Proceed": LifecyclePhase.WARMED_TERMINATING,
    "Warmed:Terminating:Retained": LifecyclePhase.WARMED_TERMINATING,
    "Warmed:Terminated": LifecyclePhase.WARMED_TERMINATING,
    "Warmed:Stopped": LifecyclePhase.WARMED,
    "Warmed:Running": LifecyclePhase.WARMED,
    "Warmed:Hibernated": LifecyclePhase.WARMED,
}

LAUNCHING_OR_IN_SERVICE = frozenset({LifecyclePhase.LAUNCHING, LifecyclePhase.IN_SERVICE})
"""The instance is not heading for a terminating hook."""

IN_WARM_POOL = frozenset({LifecyclePhase.WARMED, LifecyclePhase.WARMED_TERMINATING})
"""The instance does not join and is not counted."""

TERMINATING_OR_IN_WARM_POOL = frozenset({LifecyclePhase.TERMINATING}) | IN_WARM_POOL
"""The instance's etcd may still serve for a while, but it is never an initial member."""


def phase_of(state: object) -> LifecyclePhase | None:
    """Return the phase of a lifecycle state, or None if `state` is None, an Unknown, or a name that `PHASES` lacks.

    None is in none of the sets above. So such an instance is taken neither for terminating nor for being in service.
    """
    return PHASES.get(state) if isinstance(state, str) else None


def awaits_a_hook(state: str | None) -> bool:
    """Return whether Auto Scaling is waiting for a lifecycle hook to be completed or to time out."""
    return state in PHASES and state is not None and state.endswith(":Wait")


STANDBY = frozenset({"EnteringStandby", "Standby"})
"""The states of an instance that an operator has taken out of service. Its group does not replace it."""


def exit_standby(group: str, instances: Iterable[str]) -> tuple[str, ...]:
    """Return the words of the command that returns instances to service. It raises the desired capacity for each."""
    return "aws", "autoscaling", "exit-standby", "--auto-scaling-group-name", group, "--instance-ids", *instances
