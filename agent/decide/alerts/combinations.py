"""Alerts the operator when this instance's settings cannot work with what the cluster uses.

There are two cases: the TLS settings do not suit a handover, or etcd's authentication rejects this agent.
Such an instance adds no member and does not complete its launching hook, so an instance refresh stops at it.
"""

from agent.decide.alerts.settings import is_about_to_join
from agent.decide.situation import Situation, do
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.reasons import Reason
from agent.model.known import Unknown
from agent.model.settings.combinations import clash, of_handover, of_tls
from agent.model.settings.lockout import LockedOut, remedy_for_lockout


def alert_on_refused_pair(s: Situation) -> Decision | None:
    """Alert instead of joining, or of moving a member here, if the TLS settings cannot work during the handover.

    For example, unmanaged members can get no certificate from the agents' CA. `agent.model.settings.combinations` has
    the pairs of features that exclude each other.
    """
    # Without a quorum, the cluster may need this member's vote. So the alert must not keep it from starting.
    if isinstance(s.observed.membership, Unknown):
        return None
    # A restart in place goes ahead. An instance that terminates or is in the warm pool is not going to join.
    if not is_about_to_join(s.observed) or s.terminating or s.in_warm_pool:
        return None

    # Look for two features that exclude each other: one of this instance's TLS settings, and one of the handover.
    pair = clash(of_tls(s.policy.tls_mode, s.policy.tls_also), of_handover(s.record, s.handover))
    if pair is None:
        return None
    hint = f"cancel the instance refresh, and {pair.fix}; new settings need a restart of the agent"
    return do(AlertOperator(hint, Reason.SETTINGS_DIFFER), f"the instance cannot join: {pair.why}")


def alert_on_lockout(s: Situation) -> Decision | None:
    """Alert when etcd's authentication keeps this agent from the member list, or from its own member."""
    # Either refusal is enough. After the password has become wrong, an earlier token still works with each member that
    # has not restarted. So the agent may get the member list through another member, and be refused by its own.
    answers = (s.observed.membership, s.observed.local)
    refusal = next((answer for answer in answers if isinstance(answer, LockedOut)), None)
    if refusal is None or s.in_warm_pool:
        return None
    alert = AlertOperator(remedy_for_lockout(s.policy), Reason.LOCKED_OUT)
    return do(alert, f"etcd's authentication locks the agent out ({refusal.detail})")
