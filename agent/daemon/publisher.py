"""Publishes the cluster's settings in the bucket, so that a command on another machine needs only `--cluster`.

It runs on a thread of its own, and affects no decision. An agent publishes in two cases:

- Its member leads. It then compares its settings with the bucket's when the term begins, when its CAs change, and
  every `CHECK_INTERVAL`, because the bucket's may have been deleted.
- Nothing is published yet, and its member has seen no leader for `LEADERLESS_FOR`, or its instance has a notice (it has
  no usable certificate). That lets an operator examine a cluster that cannot form. If an agent with a notice has no CAs
  yet, it adds them later.

Each publication is a new numbered *entry* in the bucket, and the newest entry counts. It also has the certificates of
the cluster's CAs (`authorities`), by which a command verifies etcd.
"""

import logging
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from typing import NamedTuple

from agent.bucket.publications import Publications
from agent.interfaces import Clock
from agent.model.bucket.publication import Publication
from agent.model.containment import OnException, Where, attempt
from agent.model.etcd.cluster import MemberStatus
from agent.model.faults import CallError
from agent.model.observation import Observation
from agent.telemetry.log import facts

log = logging.getLogger(__name__)

AFTER_FAILURE = timedelta(minutes=1)
LEADERLESS_FOR = timedelta(minutes=1)
CHECK_INTERVAL = timedelta(minutes=15)


class _Occasion(NamedTuple):
    """The circumstances of a comparison with the bucket. Another comparison is due once any of them changes."""

    term: int | None  # None: the local member does not lead
    authorities: str  # the certificates of the CAs in PEM; "" if there are none
    period_began: datetime | None  # changes every `CHECK_INTERVAL`, which forces a comparison that often


@dataclass(slots=True)
class Publisher:
    """The loop's thread calls `note` after each round, which wakes the publisher's thread to call `once`."""

    # Returns what this agent would publish. Its argument says whether the CAs are required. If their file cannot be
    # read, it raises a CallError with True, and leaves them out with False.
    current: Callable[[bool], Publication]
    publications: Publications
    clock: Clock

    # What the last round has shown. Only the loop's thread writes these.
    _leads_in: int | None = None  # the raft term in which the local member leads; None if it does not
    _leaderless_for_long: bool = False
    _leaderless_since: datetime | None = None
    _period_began: datetime | None = None  # a new period begins every `CHECK_INTERVAL`

    # What the publisher's thread has done
    _last_compared: _Occasion | None = None  # None: this process has not compared yet
    _has_warned: bool = False  # a series of failures is logged only once

    # An agent without a certificate
    _has_notice: bool = False  # in the last round; never on an instance in another account or region
    _owes_authorities: bool = False  # it had a notice and no CAs when it compared, so it must add the CAs later

    _noted: threading.Event = field(default_factory=threading.Event)  # wakes the thread after a round

    def note(self, observed: Observation, *, has_notice: bool = False) -> None:
        """Take in a round, and wake the thread."""
        local = observed.local
        now = observed.now
        self._has_notice = has_notice
        self._leads_in = local.raft_term if isinstance(local, MemberStatus) and local.leads else None

        # An agent in another account or region (`is_foreign`) never sees a leader. That must not count as time without
        # a leader, or it would publish its own settings as the cluster's.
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
        """Call `once` after each round, and pause after a failure. Rounds that end meanwhile cause only one call."""
        while self._noted.wait() and not stopping():
            self._noted.clear()
            if attempt(Where.OTHER, self.once, on_exception) is not True:
                self.clock.sleep(AFTER_FAILURE)

    def once(self) -> bool:
        """Publish if that is due. Return False after a failure."""
        term = self._leads_in
        leads = term is not None

        # An agent that does not lead tries once to write the cluster's first entry. With a notice, it does not wait
        # for `LEADERLESS_FOR`: `status --cluster` needs the settings to find the notice.
        tries_first_entry = self._last_compared is None and (self._leaderless_for_long or self._has_notice)
        if not (leads or tries_first_entry or self._owes_authorities):
            return True

        # Only the leader's agent may replace published settings. So only it requires the CAs: an entry without them
        # would supersede one that has them. With `only_first`, any other agent writes only the first entry, or adds
        # the CAs to an entry that has the same settings. `publish` returns whether it has written an entry.
        try:
            publication = self.current(leads)
            occasion = _Occasion(term, publication.authorities, self._period_began)
            if occasion != self._last_compared and self.publications.publish(publication, only_first=not leads):
                log.info("settings published")
        except CallError as trouble:
            if not self._has_warned:
                hint = "`--cluster` finds none, or older ones; the agent tries again each minute"
                log.warning("the settings cannot be published", extra=facts(because=str(trouble), hint=hint))
            self._has_warned = True
            return False

        self._last_compared = occasion
        self._has_warned = False
        # An agent with a notice may get its CAs later. Until then, each round leads here and looks for them.
        if publication.authorities:
            self._owes_authorities = False
        elif self._has_notice:
            self._owes_authorities = True
        return True
