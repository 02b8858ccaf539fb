"""Looks once an hour for settings in AWS that can end several members at once, on a thread of its own.

What is found goes to the log, the metrics and the status; it delays no round and changes no decision. Every agent
looks, so that each instance's status shows it: that takes five calls an hour.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from dataclasses import dataclass
from datetime import timedelta

from agent.aws.hazards import look
from agent.aws.session import Aws, OnCall
from agent.daemon.wiring import Counting
from agent.interfaces import Clock
from agent.model.faults import Refused, Unavailable
from agent.model.fleet import Group
from agent.model.hazards import Seen
from agent.model.known import Unknown, UnknownReason
from agent.settings.schema import Settings

log = logging.getLogger("agent.lookout")

FIRST = timedelta(minutes=1)
"""After the agent's start, and as long as the agent does not know its groups: forming a cluster comes first."""
EVERY = timedelta(hours=1)


@dataclass(frozen=True, slots=True)
class HazardWatch:
    """`groups` are the fleet's, None while they are unknown; `look` may raise Unavailable or Refused."""

    groups: Callable[[], Collection[Group] | None]
    look: Callable[[Collection[Group]], Seen]
    tell: Callable[[Seen | Unknown], None]
    clock: Clock

    def run(self, stopping: Callable[[], bool]) -> None:
        """Looks until `stopping`."""
        pause = FIRST
        while True:
            self.clock.sleep(pause)
            if stopping():
                return
            try:
                pause = self.once()
            except Exception:  # `groups` or `tell` raised
                log.exception("looking at AWS's settings failed")
                pause = EVERY

    def once(self) -> timedelta:
        """One look, and the pause until the next. Spread a little: the instances of a group start together."""
        groups = self.groups()
        if groups is None:
            return FIRST
        try:
            self.tell(self.look(groups))
        except (Unavailable, Refused) as trouble:
            self.tell(trouble.unknown)
        except Exception as error:  # a fault in what is only shown must not end the looks
            log.exception("looking at AWS's settings failed")
            self.tell(Unknown(UnknownReason.FAILED, f"a fault of the agent's: {error!r}"))
        return EVERY * (1 + self.clock.jitter() / 10)


def looking(settings: Settings, aws: Aws, counting: Counting) -> Callable[[Collection[Group]], Seen]:
    """A look with the agent's own clients."""
    apart = aws.counted_by(counted_apart(counting.aws_call))
    return lambda groups: look(apart, groups, settings.http.listen.port, agent_tls=settings.http.tls)


def counted_apart(on_call: OnCall) -> OnCall:
    """Counts a refusal under a name of its own: a role without SeeHazards, or a region without the feature, is no
    reason for the alert on denied calls."""

    def count(service: str, operation: str, result: str, seconds: float) -> None:
        on_call(service, operation, "could-not-look" if result in ("denied", "ours") else result, seconds)

    return count
