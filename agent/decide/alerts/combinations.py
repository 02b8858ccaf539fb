"""Alerts the operator when this instance's settings cannot work with what the cluster uses.

Such an instance adds no member and does not complete its launching hook, so an instance refresh stops at it.
"""

from __future__ import annotations

from agent.decide.alerts.settings import is_about_to_join
from agent.decide.situation import Situation, do
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.known import Unknown
from agent.model.settings.combinations import clash, of_handover, of_tls
from agent.model.settings.lockout import LockedOut, remedy_for_lockout


def alert_on_refused_pair(s: Situation) -> Decision | None:
    """Alert instead of joining, or of moving a member here. Without a quorum, every member may be needed."""
    if (
        isinstance(s.observed.membership, Unknown)
        or not is_about_to_join(s.observed)
        or s.terminating
        or s.in_warm_pool
    ):
        return None
    pair = clash(of_tls(s.policy.tls_mode, s.policy.tls_also), of_handover(s.record, s.handover))
    if pair is None:
        return None
    hint = f"cancel the instance refresh, and {pair.fix}; new settings need a restart of the agent here"
    return do(AlertOperator(hint, Reason.SETTINGS_DIFFER), f"this instance cannot join: {pair.why}")


def alert_on_lockout(s: Situation) -> Decision | None:
    """Alert when etcd's authentication keeps this agent from the member list, or from its own member.

    Tokens from before a password became wrong still work with each member that has not restarted.
    """
    refusal = next((each for each in (s.observed.membership, s.observed.local) if isinstance(each, LockedOut)), None)
    if refusal is None or s.in_warm_pool:
        return None
    alert = AlertOperator(remedy_for_lockout(s.policy), Reason.LOCKED_OUT)
    return do(alert, f"etcd's authentication locks this agent out ({refusal.detail})")
