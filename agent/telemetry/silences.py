"""Logs another member's silence: one line when it begins, and one when the member answers again or is removed.

The round's memory says since when each member has not answered (`silent_since`). A silence is *open* between its two
lines. A member that keeps changing between silence and answers *flaps*. Its second silence stays open until it answers
steadily, so that it does not get two lines for each change.
"""

import logging
from dataclasses import dataclass
from datetime import datetime, timedelta

from agent.model.etcd.cluster import Member, Membership
from agent.model.ids import MemberId
from agent.model.round import Round
from agent.telemetry.log import facts
from agent.telemetry.outages import STARTUP, Outages
from agent.telemetry.repeats import Repeats

log = logging.getLogger(__name__)

RUNBOOK = "docs/operate.md#etcdmembermissing"
STEADY = timedelta(minutes=1)
"""A member that is silent again within this time is flapping. Its silence then ends only after it answers this long."""
DURING_OUTAGE = timedelta(minutes=5)
"""While even the local etcd does not answer steadily, a silence is logged only after this time. The fault may be on
this instance."""


@dataclass
class _Silence:
    """One open silence."""

    member: Member
    since: datetime
    last_at: datetime  # the last round that found the member silent
    flaps: bool  # this silence began within `STEADY` of the member's previous one


class Silences:
    """The silences whose beginning was logged, and whose end was not."""

    def __init__(self, outages: Outages) -> None:
        """`outages` is the log of failed reads. It shows whether the local etcd answers steadily."""
        self._outages = outages
        self._open: dict[MemberId, _Silence] = {}
        self._repeats = Repeats()

    def ongoing(self, round_: Round) -> bool:
        """Return whether a member is silent or flapping. While one is, the log must not say that all is well."""
        return bool(self._open or round_.memory.cluster.silent_since)

    def log_changes(self, round_: Round) -> None:
        """Log the silences that begin or end in this round."""
        observed = round_.observation
        silent_since = round_.memory.cluster.silent_since
        # Without a member list, the members were not asked. So no silence begins or ends.
        if not isinstance(observed.membership, Membership):
            return

        # The silence of the local member is left to the log of outages.
        for member in observed.membership.members:
            if member.id in silent_since and member.name != observed.me.instance:
                self._note(member, silent_since[member.id], round_)

        for member_id, silence in list(self._open.items()):
            if observed.membership.find(member_id) is None:
                self._end(silence, "a silent member is no longer in the member list")
            elif member_id not in silent_since and (not silence.flaps or observed.now - silence.last_at >= STEADY):
                self._end(silence, "a member answers again")

    def _note(self, member: Member, since: datetime, round_: Round) -> None:
        """Note that the member is silent in this round, and log that if its silence is new and has lasted."""
        now = round_.observation.now
        # A joining member's etcd needs time to start, whereas a started voter usually gets no grace.
        # "local" is the name of the fact that holds the local etcd's status.
        is_joining = member.is_learner or not member.started
        usual_grace = STARTUP if is_joining else timedelta(0)
        grace = DURING_OUTAGE if self._outages.is_unsteady("local") else usual_grace
        if member.id not in self._open and now - since < grace:
            return

        # `is_first` is false if this member was last noted as silent less than `STEADY` ago. It is called in every
        # round of a silence, so that this time counts from the silence's last round, and not from its first.
        flaps = not self._repeats.is_first(member.id, now, STEADY)
        if member.id not in self._open:
            self._open[member.id] = _Silence(member, since, now, flaps)
            began = round_.observation.dated(since)
            log.warning("a member is silent", extra=facts(**_named(member), since=began, runbook=RUNBOOK))

        self._open[member.id].last_at = now

    def _end(self, silence: _Silence, message: str) -> None:
        del self._open[silence.member.id]
        seconds = round((silence.last_at - silence.since).total_seconds())
        log.info(message, extra=facts(**_named(silence.member), silent_seconds=seconds))


def _named(member: Member) -> dict[str, object]:
    return {"member": member.id, "member_name": member.name, "learner": member.is_learner}
