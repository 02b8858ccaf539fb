"""Records in the history that this instance has booted, and for how long its member may have been down.

If all instances stop at once, no agent sees the outage. So each agent keeps its member's last sign of life on the disk,
and the next agent that finds etcd down records the time since then. `history` puts those absences together
(`cli/history/absences.py`).
"""

from dataclasses import dataclass, replace
from datetime import datetime

from agent.model.change import ABSENCE, Absence, Change, Event
from agent.model.etcd.cluster import Membership, MemberStatus
from agent.model.host.disk import EtcdRunning, EtcdStopped
from agent.model.host.sign_of_life import SignOfLife
from agent.model.observation import Observation
from agent.model.round import Round
from agent.model.units import timestamp


@dataclass(frozen=True, slots=True)
class OwnAbsence:
    """What the rounds have shown of the local member's absence. The summariser adds `found` to the history."""

    inherited: SignOfLife | None = None  # from an earlier run of the agent; None: there is none, or it is dealt with
    down_at: datetime | None = None  # when this run first found etcd down, while it has `inherited`
    sign: SignOfLife | None = None  # this run's newest, for the disk
    found: Change | None = None  # what the last round has shown, to be recorded once

    def after(self, round_: Round, voters: int) -> OwnAbsence:
        """Return the state after this round. `voters` is their number in the last known member list."""
        observed = round_.observation
        local = observed.local
        sign = _sign_in(observed) or self.sign
        inherited = self.inherited
        if inherited is None:
            return OwnAbsence(sign=sign)

        if self.down_at is None:
            if isinstance(observed.process, EtcdStopped):
                return OwnAbsence(inherited, observed.wall, found=_boot(inherited, observed))
            # An etcd that has outlived its agent may have served all the time.
            return OwnAbsence(None if isinstance(observed.process, EtcdRunning) else inherited, sign=sign)

        if isinstance(local, MemberStatus) and local.leader is not None:
            return OwnAbsence(sign=sign, found=_return(inherited, self.down_at, local, round_, voters))
        return replace(self, found=None)


def _sign_in(observed: Observation) -> SignOfLife | None:
    local = observed.local
    membership = observed.membership
    if not isinstance(local, MemberStatus) or local.leader is None or not isinstance(membership, Membership):
        return None
    return SignOfLife(
        at=observed.wall,
        boot_id=observed.me.boot_id,
        cluster_id=local.cluster_id,
        member_id=local.member_id,
        is_voter=not local.is_learner,
        term=local.raft_term,
        voters=len(membership.voters),
    )


def _boot(last: SignOfLife, observed: Observation) -> Change | None:
    """Return the change for this instance's boot, or None if it has not booted since the sign of life."""
    if last.boot_id == observed.me.boot_id:
        return None
    me = observed.me.instance
    # On a kept volume, the sign of life may be another instance's.
    text = f"{me} has booted; the last sign of life on its disk is from {timestamp(last.at)}"
    return Change(observed.wall, f"{me} {ABSENCE}", text, Event.BOOTED)


def _return(last: SignOfLife, down_at: datetime, local: MemberStatus, round_: Round, voters: int) -> Change | None:
    """Return the change for a member that has a leader again, or None if it is another member."""
    # The earlier member was removed or its generation replaced, at a time that this agent does not know.
    if (local.cluster_id, local.member_id) != (last.cluster_id, last.member_id):
        return None

    # The sign of life may be much older than the stop, and the cluster may have grown in between.
    absence = Absence(last.at, down_at, last.term, local.raft_term, max(last.voters, voters))
    me = round_.observation.me.instance
    at = round_.observation.wall + round_.took  # the answer may have come at any time during the round
    text = f"{me} is back in the cluster"
    return Change(at, f"{me} {ABSENCE}", text, Event.BACK, absence=absence if last.is_voter else None)
