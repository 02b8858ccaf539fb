"""Logs failed reads: one line when a service's outage begins and one when it ends, however many facts it affects.

A *fact* is a field of `Observation`. `FACTS` maps its name to the service that it is read from, such as "s3" or "etcd".
An outage has three stages:

1. It begins with a failed read, which is logged as "cannot tell".
2. It is *over* with a good read of an affected fact, which is logged as "can tell again".
3. It is *forgotten* after `STEADY_READS` good reads in a row. If it returns before that, it is *flapping*. It is then
   logged once more, and is over only after `STEADY_READS` good reads. So a flapping service does not fill the log.
"""

import logging
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.model.known import Unknown, UnknownReason
from agent.model.observation import FACTS, Observation
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

TRANSIENT = frozenset({UnknownReason.TIMEOUT, UnknownReason.UNREACHABLE, UnknownReason.THROTTLED, UnknownReason.FAILED})
"""The reasons that alternate during one outage of a service, and so count as one kind of outage.

Any other reason, such as a missing permission or a damaged document, is a kind of its own.
"""
STEADY_READS = 15
"""An outage that returns within this many good reads is flapping. It then ends only after this many in a row."""
OUTAGE_EXPIRY = timedelta(minutes=30)
"""An outage whose last failure is this old ends with the next good read, and a new failure begins a new outage.

Otherwise an outage of a fact that is never read again would stay open, and hide the service's next outage.
"""
STARTUP = timedelta(seconds=30)
"""The time that a start of etcd may take. An etcd that was started this recently is not expected to answer."""

_Key = tuple[str, UnknownReason | None]
"""Identifies an outage: the service, and the result of `outage_kind`."""


def outage_kind(why: UnknownReason) -> UnknownReason | None:
    """Return the kind of outage that a failure belongs to: None for any transient reason, and else the reason."""
    return None if why in TRANSIENT else why


@dataclass
class _Outage:
    """An outage that has been logged, and is not forgotten yet."""

    failed_at: datetime  # the last failed read
    names: list[str] = field(default_factory=list)  # the affected facts, in the order of their first failure
    good_reads: int = 0  # the rounds since `failed_at` that have read an affected fact
    ends_after: int = 1  # the good reads after which it is over; `STEADY_READS` once it has flapped

    @property
    def over(self) -> bool:
        return self.good_reads >= self.ends_after


class Outages:
    """The outages that were logged, by service and kind."""

    def __init__(self) -> None:
        self._outages: dict[_Key, _Outage] = {}

    def is_out(self, service: str) -> bool:
        """Return whether a logged transient outage of this service is still going on."""
        return (service, None) in self._outages and not self._outages[service, None].over

    def is_unsteady(self, fact: str) -> bool:
        """Return whether a transient outage has affected this fact and is not forgotten yet, even if it is over."""
        outage = self._outages.get((FACTS[fact], None))
        return outage is not None and fact in outage.names

    def log_changes(self, observed: Observation, etcd_running_since: datetime | None) -> None:
        """Log the outages that begin or end with this round's reads. `etcd_running_since` is about the local etcd."""
        starting = etcd_running_since is not None and observed.now - etcd_running_since < STARTUP
        failed: dict[_Key, dict[str, Unknown]] = {}
        for name, unknown in observed.failed_reads().items():
            failed.setdefault((FACTS[name], outage_kind(unknown.why)), {})[name] = unknown

        # 1. Count the good reads of the known outages. A round counts if it has read one of the outage's facts, and has
        # no failure of that outage. Many facts are not read in every round, so the mere lack of a failure says nothing.
        ended = []  # the facts whose outage is over as of this round
        for key, outage in list(self._outages.items()):
            was_read = any(not isinstance(getattr(observed, name), Unknown) for name in outage.names)
            has_expired = observed.now - outage.failed_at > OUTAGE_EXPIRY
            if was_read and key not in failed:
                was_over = outage.over
                outage.good_reads = STEADY_READS if has_expired else outage.good_reads + 1
                ended += outage.names if outage.over and not was_over else []

            # Forget an outage after enough good reads. Also forget an expired outage that has a new failure, so that
            # step 2 logs that failure as a new outage.
            if outage.good_reads >= STEADY_READS or (has_expired and key in failed):
                del self._outages[key]

        # 2. Note this round's failures. Skip etcd's transient ones while the local etcd starts, when they are expected.
        for key, unknowns in failed.items():
            is_transient_of_etcd = key == ("etcd", None)
            if not (is_transient_of_etcd and starting):
                self._note_failures(self._outages.setdefault(key, _Outage(observed.now)), unknowns, observed.now)

        if ended:
            log.info("can tell again", extra=facts(**_what(ended)))

    def _note_failures(self, outage: _Outage, unknowns: Mapping[str, Unknown], now: datetime) -> None:
        """Add these failed reads to the outage, and log the facts that it has not affected before."""
        # The outage was over but not forgotten, so it flaps. It is logged anew, and is harder to end this time.
        if outage.over:
            outage.names, outage.ends_after = [], STEADY_READS

        new = [name for name in unknowns if name not in outage.names]
        if new:
            first = unknowns[new[0]]
            fields = facts(**_what(new), why=first.why, detail=first.detail)
            # If a remote service is known to be down, it is no news that another of its facts fails too. The service
            # "host" has unrelated facts, such as this instance's disk and the other agents, so each gets a warning.
            if outage.names and first.why in TRANSIENT and FACTS[new[0]] != "host":
                log.debug("cannot tell", extra=fields)
            else:
                log.warning("cannot tell", extra=fields)

        outage.names += new
        outage.failed_at, outage.good_reads = now, 0


def _what(names: list[str]) -> dict[str, object]:
    """Return the log fields that name these facts: the first as `what`, and any others as `also`."""
    return {"what": names[0], **({"also": names[1:]} if names[1:] else {})}
