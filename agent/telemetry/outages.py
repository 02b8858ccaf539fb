"""Logs failed reads: one line when a service's outage begins and one when it ends, however many facts it affects."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.model.known import Unknown, UnknownReason
from agent.model.observation import FACTS, Observation
from agent.telemetry.log import facts

log = logging.getLogger("agent.telemetry.teller")  # the `logger` field that operators filter on

TRANSIENT = frozenset({UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE, UnknownReason.THROTTLED, UnknownReason.FAILED})
"""Transient reasons, which alternate during one outage. Other reasons concern a single permission or document."""
STEADY_READS = 15
"""An outage that returns within this many good reads is flapping. It then ends only after this many in a row."""
OUTAGE_EXPIRY = timedelta(minutes=30)
"""An outage expires this long after its last failure. Otherwise a fact that is never read again would keep it open."""
STARTUP = timedelta(seconds=30)
"""An etcd that was started this recently is not expected to answer."""


def outage_kind(why: UnknownReason) -> UnknownReason | None:
    """Return the reason, or None for any transient reason."""
    return None if why in TRANSIENT else why


@dataclass
class _Outage:
    failed_at: datetime
    names: list[str] = field(default_factory=list)  # the affected facts, in the order of their first failure
    good_reads: int = 0
    ends_after: int = 1

    @property
    def over(self) -> bool:
        return self.good_reads >= self.ends_after


class Outages:
    """The outages that were logged, by service and kind."""

    def __init__(self) -> None:
        self._outages: dict[tuple[str, UnknownReason | None], _Outage] = {}

    def is_out(self, service: str) -> bool:
        """Return whether a logged transient outage of this service is still going on."""
        return (service, None) in self._outages and not self._outages[service, None].over

    def is_unsteady(self, fact: str) -> bool:
        """Return whether this fact has had a logged transient outage within the last `STEADY_READS` good reads."""
        outage = self._outages.get((FACTS[fact], None))
        return outage is not None and fact in outage.names

    def log_changes(self, observed: Observation, etcd_running_since: datetime | None) -> None:
        """Log the outages that begin or end with this round's reads."""
        starting = etcd_running_since is not None and observed.now - etcd_running_since < STARTUP
        failed: dict[tuple[str, UnknownReason | None], dict[str, Unknown]] = {}
        for name, unknown in observed.failed_reads().items():
            failed.setdefault((FACTS[name], outage_kind(unknown.why)), {})[name] = unknown

        ended = []
        for key, outage in list(self._outages.items()):
            answered = key not in failed and not all(
                isinstance(getattr(observed, each), Unknown) for each in outage.names
            )
            old = observed.now - outage.failed_at > OUTAGE_EXPIRY
            if answered:
                was_over = outage.over
                outage.good_reads = STEADY_READS if old else outage.good_reads + 1
                ended += outage.names if outage.over and not was_over else []
            if outage.good_reads >= STEADY_READS or (old and key in failed):
                del self._outages[key]

        for key, unknowns in failed.items():
            if key != ("etcd", None) or not starting:
                self._failed(self._outages.setdefault(key, _Outage(observed.now)), unknowns, observed.now)
        if ended:
            log.info("can tell again", extra=facts(**_what(ended)))

    def _failed(self, outage: _Outage, unknowns: Mapping[str, Unknown], now: datetime) -> None:
        if outage.over:
            outage.names, outage.ends_after = [], STEADY_READS
        new = [name for name in unknowns if name not in outage.names]
        if new:
            first = unknowns[new[0]]
            fields = facts(**_what(new), why=first.why, detail=first.detail)
            if outage.names and first.why in TRANSIENT and FACTS[new[0]] != "host":
                log.debug("cannot tell", extra=fields)
            else:
                log.warning("cannot tell", extra=fields)
        outage.names += new
        outage.failed_at, outage.good_reads = now, 0


def _what(names: list[str]) -> dict[str, object]:
    return {"what": names[0], **({"also": names[1:]} if names[1:] else {})}
