"""A table of what each Auto Scaling lifecycle state means for the member on that instance.

The states are those of the Auto Scaling API (`LifecycleState`). `autoscaling/target-lifecycle-state` in IMDS uses a
subset: the steady state that the instance is heading for.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto


class Course(Enum):
    """A group of lifecycle states that mean the same for the member."""

    ARRIVING = auto()  # it is entering service: its member joins or restarts
    STAYING = auto()  # it keeps running, in its group or outside it
    REPLACING = auto()  # the root volume is replaced and the instance reboots; other volumes, ID and address stay
    LEAVING = auto()  # it is being terminated, with its disks
    POOLED = auto()  # it is in a warm pool or entering one, and does not join
    DISCARDED = auto()  # it is being terminated from the warm pool


COURSES: Mapping[str, Course] = {
    "Pending": Course.ARRIVING,
    "Pending:Wait": Course.ARRIVING,
    "Pending:Proceed": Course.ARRIVING,
    "Quarantined": Course.STAYING,  # in the API, and not used by AWS
    "InService": Course.STAYING,
    "Terminating": Course.LEAVING,
    "Terminating:Wait": Course.LEAVING,
    "Terminating:Proceed": Course.LEAVING,
    "Terminating:Retained": Course.LEAVING,  # its hook was abandoned; it stays until an operator terminates it
    "Terminated": Course.LEAVING,
    "Detaching": Course.STAYING,
    "Detached": Course.STAYING,
    "EnteringStandby": Course.STAYING,
    "Standby": Course.STAYING,
    "ReplacingRootVolume": Course.REPLACING,
    "ReplacingRootVolume:Wait": Course.REPLACING,
    "ReplacingRootVolume:Proceed": Course.REPLACING,
    "RootVolumeReplaced": Course.ARRIVING,  # `Pending` comes next, with the launching hook
    "Warmed:Pending": Course.POOLED,
    "Warmed:Pending:Wait": Course.POOLED,
    "Warmed:Pending:Proceed": Course.POOLED,
    "Warmed:Pending:Retained": Course.POOLED,
    "Warmed:Terminating": Course.DISCARDED,
    "Warmed:Terminating:Wait": Course.DISCARDED,
    "Warmed:Terminating:Proceed": Course.DISCARDED,
    "Warmed:Terminating:Retained": Course.DISCARDED,
    "Warmed:Terminated": Course.DISCARDED,
    "Warmed:Stopped": Course.POOLED,
    "Warmed:Running": Course.POOLED,
    "Warmed:Hibernated": Course.POOLED,
}

HERE_TO_STAY = frozenset({Course.ARRIVING, Course.STAYING})
"""The instance is not heading for a terminating hook."""

IN_THE_POOL = frozenset({Course.POOLED, Course.DISCARDED})
"""The instance does not join and is not counted."""

ON_THE_WAY_OUT = frozenset({Course.LEAVING}) | IN_THE_POOL
"""The instance's etcd may still serve for a while, but it is never an initial member."""


def course_of(state: object) -> Course | None:
    """Return the meaning of a lifecycle state. None if the state is absent, unknown, or not in the table."""
    return COURSES.get(state) if isinstance(state, str) else None


def awaits_a_hook(state: str | None) -> bool:
    """Return whether Auto Scaling is waiting for a lifecycle hook to be completed or to time out."""
    return state in COURSES and state is not None and state.endswith(":Wait")
