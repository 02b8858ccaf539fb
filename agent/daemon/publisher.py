"""Publishes this agent's settings for `--cluster`, on a thread of its own. It affects no decision.

An agent compares them with the bucket when its member begins to lead, when its CAs change, and every
`CHECK_INTERVAL` while it leads, because the entries may have been deleted. An agent that finds no quorum publishes only
if nothing is published, so that a cluster that cannot form can be examined too; and not if the cluster belongs to
another account or region. With a notice it does so at once, because `status --cluster` needs the settings to find that.
It adds the CAs when it has them.
"""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from agent.bucket.publications import Publications
from agent.interfaces import Clock
from agent.model.bucket.publication import Publication
from agent.model.containment import OnException, Where, attempt
from agent.model.etcd.cluster import MemberStatus
from agent.model.faults import CallError
from agent.model.observation import Observation
from agent.telemetry.log import facts

log = logging.getLogger("agent.daemon")

AFTER_FAILURE = timedelta(minutes=1)
LEADERLESS_FOR = timedelta(minutes=1)
CHECK_INTERVAL = timedelta(minutes=15)


@dataclass(slots=True)
class Publisher:
    """The loop's thread calls `note`, and another thread `run`. `current` returns what this agent would publish.

    Its argument says whether that must have the CAs.
    """

    current: Callable[[bool], Publication]
    publications: Publications
    clock: Clock
    _leads_in: int | None = None  # the raft term
    _leaderless_for_long: bool = False
    _leaderless_since: datetime | None = None
    _period_began: datetime | None = None  # of `CHECK_INTERVAL`
    _checked: tuple[int | None, str, datetime | None] | None = None  # the term, the CAs and the period
    _has_warned: bool = False
    _has_notice: bool = False
    _owes_authorities: bool = False  # it had a notice and no CAs at its last check
    _noted: threading.Event = field(default_factory=threading.Event)

    def note(self, observed: Observation, *, has_notice: bool = False) -> None:
        local = observed.local
        now = observed.now
        self._has_notice = has_notice
        self._leads_in = local.raft_term if isinstance(local, MemberStatus) and local.leads else None
        if observed.is_foreign or (isinstance(local, MemberStatus) and local.sees_a_leader):
            self._leaderless_since = None
        elif self._leaderless_since is None:
            self._leaderless_since = now

        since = self._leaderless_since
        self._leaderless_for_long = since is not None and now - since >= LEADERLESS_FOR
        if self._period_began is None or now - self._period_began >= CHECK_INTERVAL:
            self._period_began = now

        self._noted.set()

    def run(self, stopping: Callable[[], bool], on_exception: OnException) -> None:
        while self._noted.wait() and not stopping():
            self._noted.clear()
            if attempt(Where.OTHER, self.once, on_exception) is not True:
                self.clock.sleep(AFTER_FAILURE)

    def once(self) -> bool:
        """Publish if that is due. Return False after a failure."""
        term = self._leads_in
        is_first = self._checked is None and (self._leaderless_for_long or self._has_notice)
        if term is None and not is_first and not self._owes_authorities:
            return True

        try:
            publication = self.current(term is not None)
            state = term, publication.authorities, self._period_began
            if state != self._checked and self.publications.publish(publication, only_first=term is None):
                log.info("settings published")
        except CallError as trouble:
            if not self._has_warned:
                hint = "`--cluster` finds none, or older ones; the agent tries again each minute"
                log.warning("the settings cannot be published", extra=facts(because=str(trouble), hint=hint))
            self._has_warned = True
            return False

        self._checked, self._has_warned = state, False
        self._owes_authorities = not publication.authorities and (self._has_notice or self._owes_authorities)
        return True
