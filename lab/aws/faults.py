"""Injected faults, which match API calls by service, operation, resource and caller.

Only the first matching fault applies to a call. A fault without `times` stays until it is cleared. This module decides
which calls a fault applies to; `gateway` and `answers` alter the responses.
"""

import itertools
import random
import threading
from dataclasses import asdict, dataclass, field, fields
from fnmatch import fnmatchcase
from typing import Any

from lab.aws.calls import Call
from lab.spec import LabError

HANG_LIMIT_S = 300.0


@dataclass(frozen=True)
class Fault:
    """An injected fault. An empty `service`, `operation`, `match` or `caller` matches every call."""

    service: str = ""
    operation: str = ""
    """A shell pattern: DescribeInstances, Describe*."""
    match: str = ""
    """A substring of the S3 path or of the parameters, such as a key or an instance ID."""
    caller: str = ""
    """An instance ID."""
    status: int = 0
    """Respond with this HTTP status and `code`. 0 leaves the status unchanged."""
    code: str = ""
    delay_s: float = 0.0
    hang: bool = False
    """Do not respond until the fault is cleared, for at most five minutes."""
    after: bool = False
    """With `status` or `hang`: execute the call first, then discard its response."""
    empty: bool = False
    """Return a well-formed, empty listing."""
    drop: tuple[str, ...] = ()
    """Return a well-formed listing without these instance IDs or S3 keys."""
    stale: bool = False
    """Return the last response to the same listing request from before the fault."""
    aged_s: float = 0.0
    """List unfinished uploads as if each had started this many seconds earlier."""
    times: int | None = None
    share: float = 1.0
    """The fraction of matching calls that the fault applies to, chosen at random."""

    def matches(self, call: Call) -> bool:
        return (
            self.service in ("", call.service)
            and (not self.operation or fnmatchcase(call.operation, self.operation))
            and self.match in call.resource
            and self.caller in ("", call.caller)
            and (call.is_listing or not (self.empty or self.drop or self.stale or self.aged_s))
        )

    @classmethod
    def from_json(cls, raw: dict[str, Any]) -> Fault:
        """Parse a fault from the control API. Raise LabError naming any unknown field."""
        known = {entry.name for entry in fields(cls)}
        if unknown := sorted(set(raw) - known):
            raise LabError(f"a fault has no {', '.join(unknown)}; it has {', '.join(sorted(known))}")
        return cls(**{**raw, "drop": tuple(raw.get("drop", ()))})


@dataclass
class _Active:
    id: str
    fault: Fault
    left: int | None
    cleared: threading.Event = field(default_factory=threading.Event)


@dataclass(frozen=True)
class FaultMatch:
    """The fault that applies to a call, and the event that is set when the fault is cleared."""

    id: str
    fault: Fault
    cleared: threading.Event


class FaultInjector:
    """The active faults."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._active: list[_Active] = []
        self._spent: list[_Active] = []
        """Faults that have used up their `times`. A call may still hang in one until it is cleared."""
        self._chance = random.Random(0)
        self._numbers = itertools.count(1)

    def add(self, fault: Fault) -> str:
        """Activate a fault and return the ID for clearing it."""
        with self._lock:
            active = _Active(f"f{next(self._numbers)}", fault, fault.times)
            self._active.append(active)
            return active.id

    def clear(self, fault_id: str | None = None) -> int:
        """Clear one fault, or all, and release the calls that hang in them. Return how many were active."""
        with self._lock:
            ended = [active for active in self._active if fault_id in (None, active.id)]
            self._active = [active for active in self._active if active not in ended]
            spent = [active for active in self._spent if fault_id in (None, active.id)]
            self._spent = [active for active in self._spent if active not in spent]
        for active in (*ended, *spent):
            active.cleared.set()
        return len(ended)

    def match_call(self, call: Call) -> FaultMatch | None:
        """Return the fault that applies to this call, or None. Count it down if it has `times`."""
        with self._lock:
            for active in self._active:
                if active.fault.matches(call) and self._chance.random() < active.fault.share:
                    return self._count_down(active)
        return None

    def _count_down(self, active: _Active) -> FaultMatch:
        if active.left is not None:
            active.left -= 1
            if active.left <= 0:
                self._active.remove(active)
                self._spent.append(active)
        return FaultMatch(active.id, active.fault, active.cleared)

    def listing(self) -> list[dict[str, Any]]:
        """Return the active faults, for the control API."""
        with self._lock:
            return [{"id": active.id, "left": active.left, **asdict(active.fault)} for active in self._active]
