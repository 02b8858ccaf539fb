"""Alerts the operator when this instance's settings keep it from becoming a member.

Such an instance adds no member and does not complete its launching hook, so its group terminates no member in exchange.
Settings are compared only while no quorum answers this agent, because an answer proves that they match. Recovery comes
earlier in the table, so a fleet that was replaced as a whole recovers with its new settings.
"""

from __future__ import annotations

from agent.decide.situation import Situation, do
from agent.model.actions import AlertOperator, Decision
from agent.model.disk import StartFailure, StartFailureKind
from agent.model.known import Unknown
from agent.model.reasons import Reason
from agent.model.shared_settings import SharedSettings, tls_modes_of

REFUSED_FLAG = AlertOperator(
    "correct the setting, also in the launch template, and restart the agent; `config check` tries [etcd] extra",
    Reason.UNFIT_FLAG,
)


def alert_on_wrong_settings(s: Situation) -> Decision | None:
    """Alert instead of joining when etcd refuses the flags, or the cluster's name, TLS mode or client port differs."""
    if s.pooled:
        return None
    if etcd_refuses_flags(s):
        return do(REFUSED_FLAG, str(s.o.obstacle))
    if s.record is not None and s.me.instance in s.record.founders and not s.holds_data:
        return None  # the other initial members wait until this one has started or given up its slot
    return alert_if_settings_differ(s) if s.o.head is None or s.without_a_cluster else None


def etcd_refuses_flags(s: Situation) -> bool:
    """Return whether etcd is stopped, and a trial run has shown that it does not start with these settings."""
    return not s.running and isinstance(s.o.obstacle, StartFailure) and s.o.obstacle.kind is StartFailureKind.FLAGS


def alert_if_settings_differ(s: Situation) -> Decision | None:
    """Return an alert that shows both values if this instance's settings match those of no known member."""
    local = SharedSettings.of(s.policy)
    compared = {where: local.differences(theirs) for where, theirs in _cluster_settings(s).items()}
    if not isinstance(s.o.membership, Unknown) or not compared or not all(compared.values()):
        return None
    where, found = min(compared.items())
    both = "; ".join(f"{key} is {here} here and {there} {where}" for key, here, there in found)
    if s.o.head is None:
        hint = "correct these settings, storage.bucket and storage.prefix here and in the launch template"
        why = f"there is no generation in the bucket, but an etcd runs on another instance: {both}"
        return do(AlertOperator(hint, Reason.CLUSTER_ELSEWHERE), why)
    hint = "cancel the instance refresh, put the cluster's values into the launch template, and correct this instance"
    return do(AlertOperator(hint, Reason.SETTINGS_DIFFER), f"this instance cannot reach its cluster: {both}")


def _cluster_settings(s: Situation) -> dict[str, SharedSettings]:
    """Return the settings of serving members, by source. If none answers, the record's peer URLs imply TLS modes."""
    if not isinstance(s.o.serving, Unknown) and s.o.serving:
        return {f"on {each.instance}": each.settings for each in s.o.serving}
    record = s.record
    if record is None or (s.holds_data and s.identity is not None and s.identity.peer_url == s.me.peer_url):
        return {}
    modes = {mode for url in record.founders.values() for mode in tls_modes_of(url)}
    return {f"in generation {record.generation}": SharedSettings(tuple(sorted(modes)))}
