"""The fallback rules. `do_nothing` always applies, so every observation gets a decision with a reason."""

from __future__ import annotations

from agent.decide.alerts.contradictions import alert_if_invalid
from agent.decide.situation import Situation, do
from agent.model.actions import Decision, NoAction, Wait
from agent.model.cluster import quorum_of
from agent.model.disk import EtcdRunning
from agent.model.known import Unknown
from agent.model.reasons import Blocker


def keep_invalid_record_alert(s: Situation) -> Decision | None:
    """Keep alerting on an invalid generation record between two reads of it. Healing and snapshots come first."""
    return alert_if_invalid(s.memory.bucket.head_unread)


def do_nothing(s: Situation) -> Decision:
    """Do nothing: no action is needed, or too little is known to act."""
    if not isinstance(s.process, EtcdRunning) or isinstance(s.o.membership, Unknown):
        return Decision(Wait(Blocker.UNKNOWN_FACT), "too little is known to act: etcd is down, or no quorum answers")
    voters = len(s.o.membership.voters)
    listens_at = s.process.peer_urls or (s.me.peer_url,)
    later = "" if s.me.peer_url in listens_at else f"; etcd needs a restart: it still listens at {listens_at[0]}"
    return do(NoAction(), f"a quorum answers ({quorum_of(voters)} of {voters} voters needed){later}")
