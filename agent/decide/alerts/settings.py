"""Alerts the operator when this instance's settings keep it from becoming a member.

Such an instance adds no member and does not complete its launching hook, so its group terminates no member in exchange.
There are two comparisons:

- `alert_on_wrong_settings` applies while no quorum answers this agent. An answer would show that the cluster's name,
  the TLS mode and the client port match. Recovery comes earlier in the table, so a fleet that was replaced as a whole
  recovers with its new settings.
- `alert_on_skipped_tls_step` applies while a quorum answers. During a change of the TLS mode, an answer shows a match
  only with the member that gave it. So an instance that is about to join checks every member's URLs and handshake.

The TLS mode changes in *steps*. Each step is one pair of `tls.mode` and `tls.also` on all instances, and works only
with the steps before and after it. `tls.also` is "" outside such a change. Within one it is the other mode: "off"
(plain text), "files" or "ca".
"""

from __future__ import annotations

from agent.decide.situation import Situation, do, wait
from agent.model.aws.fleet import SHUTTING_DOWN_OR_TERMINATED
from agent.model.aws.lifecycle import TERMINATING_OR_IN_WARM_POOL, phase_of
from agent.model.decision.actions import AlertOperator, Decision
from agent.model.decision.advice import repair, terminate
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.cluster import Member
from agent.model.host.disk import Data, EtcdStopped, StartFailure, StartFailureKind
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.observation import Observation
from agent.model.settings.shared_settings import SharedSettings, is_tls, tls_modes_of

REFUSED_FLAG = AlertOperator(
    "correct the setting, also in the launch template, and restart the agent; `config check` tries [etcd] extra",
    Reason.UNFIT_FLAG,
)

CORRECT_TLS_STEP = repair(
    "cancel the instance refresh, and put a step that fits into the launch template: the TLS mode changes through "
    "tls.also, and each step must reach every member before the next (docs/tasks/tls.md)"
)


def alert_on_skipped_tls_step(s: Situation) -> Decision | None:
    """Alert instead of joining, or of moving a member here, if this instance and some member could not talk."""
    membership = s.observed.membership
    if isinstance(membership, Unknown) or not is_about_to_join(s.observed) or s.terminating or s.in_warm_pool:
        return None

    own = s.own_entry(membership)
    others = [member for member in membership.members if member.started and member != own and _stays(s, member)]

    # The CAs are changing if the local settings say so, or if a member trusts those of both "files" and "ca".
    changes_authority = s.policy.tls_also in ("files", "ca") or s.observed.trusts_both is True

    # `distrust` has the members that share no CA with this instance. Outside any change of the mode, that is no sign of
    # a skipped step, and does not keep this instance out.
    distrust = known_or(s.observed.distrust, {}) if changes_authority or s.policy.tls_also else {}

    conflicts = {member: why for member in others if (why := _conflict_of_urls(s, member) or distrust.get(member.id))}
    if conflicts:
        here = SharedSettings.of(s.policy).tls
        names = [member.name for member in conflicts]
        mend = repair(f"repair the certificates on {' and '.join(names)}", *names, only_if="no step was skipped")
        alert = AlertOperator.advising(Reason.SETTINGS_DIFFER, CORRECT_TLS_STEP, terminate(s.me.instance), mend)
        described = "; ".join(f"{member} {why}" for member, why in conflicts.items())
        return do(alert, f"this instance cannot join: tls.mode is {here} here, and {described}")

    # The wait below is for silent members. An instance that already has a member must not wait: its own member is
    # silent too, so two such instances would wait for each other.
    has_moved_here = own is not None and own.started
    if has_moved_here or membership.named(s.me.instance):
        return None

    return _wait_for_unknown_tls_step(s, others, changes_authority)


def _wait_for_unknown_tls_step(s: Situation, others: list[Member], changes_authority: bool) -> Decision | None:
    """Wait while the TLS mode may be changing, and it is unknown whether every member accepts this instance.

    A member's URLs do not show which CAs it trusts. So while those change, nothing is known about a silent member.
    """
    failed = s.observed.failed_reads()
    silent = ", ".join(str(member) for member in others if not s.observed.answers.answered(member.id))
    if silent and (changes_authority or "trusts_both" in failed):
        return wait(Blocker.UNKNOWN_FACT, f"the TLS mode may be changing, and the step of {silent} is unknown")
    if s.policy.tls_also and "distrust" in failed:
        return wait(
            Blocker.UNKNOWN_FACT, f"whether the members accept this instance's certificate is {s.observed.distrust}"
        )
    return None


def _stays(s: Situation, member: Member) -> bool:
    """Return False for this instance's old entry, and for a member whose instance is terminating or terminated."""
    fleet = s.memory.ec2.known_fleet
    instance = None if fleet is None or member.is_unmanaged else fleet.find(InstanceId(member.name))
    ends = instance is not None and (
        instance.state in SHUTTING_DOWN_OR_TERMINATED or phase_of(instance.lifecycle) in TERMINATING_OR_IN_WARM_POOL
    )
    return not ends and member.name != s.me.instance


def is_about_to_join(observed: Observation) -> bool:
    """Return whether etcd is stopped, and would start as a new member or under a new peer URL."""
    if not isinstance(observed.process, EtcdStopped) or isinstance(observed.disk, Unknown):
        return False
    disk = observed.disk
    return disk.data is not Data.PRESENT or disk.identity is None or disk.identity.peer_url != observed.me.peer_url


def _conflict_of_urls(s: Situation, member: Member) -> str:
    """Return what this member's URLs show that keeps it and this instance apart, or ""."""
    has_tls_peer_url = any(map(is_tls, member.peer_urls))

    # Without TLS here, the member must offer plain text to clients and to peers.
    if s.policy.client_scheme == "http":
        answers_plain = not member.client_urls or not all(map(is_tls, member.client_urls))
        return "" if answers_plain and not has_tls_peer_url else "requires TLS"

    # To reach a TLS peer URL here, the member needs peer certificates. An agent gives etcd those together with the ones
    # for clients, so a TLS client URL shows them. That is not known of an unmanaged member.
    dials_tls = has_tls_peer_url or (not member.is_unmanaged and any(map(is_tls, member.client_urls)))
    return "uses plain text between members" if is_tls(s.me.peer_url) and not dials_tls else ""


def alert_on_wrong_settings(s: Situation) -> Decision | None:
    """Alert instead of joining when etcd refuses the flags, or the cluster's name, TLS mode or client port differs."""
    if s.in_warm_pool:
        return None
    if etcd_refuses_flags(s):
        return do(REFUSED_FLAG, str(s.observed.obstacle))

    # An alert would block this initial member's start, and the others wait until it has started or given up its slot.
    if s.record is not None and s.me.instance in s.record.founders and not s.holds_data:
        return None

    return alert_if_settings_differ(s) if s.observed.head is None or s.without_a_cluster else None


def etcd_refuses_flags(s: Situation) -> bool:
    """Return whether etcd is stopped, and a trial run has shown that it does not start with these settings."""
    return (
        not s.running
        and isinstance(s.observed.obstacle, StartFailure)
        and s.observed.obstacle.kind is StartFailureKind.FLAGS
    )


def alert_if_settings_differ(s: Situation) -> Decision | None:
    """Return an alert that shows both values if this instance's settings match those of no known member.

    `SharedSettings.differences` compares the cluster's name, the TLS mode and the client port.
    """
    local = SharedSettings.of(s.policy)
    compared = {where: local.differences(theirs) for where, theirs in _cluster_settings(s).items()}
    quorum_answers = not isinstance(s.observed.membership, Unknown)
    differs_from_all = bool(compared) and all(compared.values())
    if quorum_answers or not differs_from_all:
        return None

    # One source is enough for the message. Taking the first by name keeps the text the same in each round.
    where, differences = min(compared.items())
    both = "; ".join(f"{key} is {here} here and {there} {where}" for key, here, there in differences)
    if s.observed.head is None:
        hint = "correct these settings, storage.bucket and storage.prefix here and in the launch template"
        why = f"there is no generation in the bucket, but an etcd runs on another instance: {both}"
        return do(AlertOperator(hint, Reason.CLUSTER_ELSEWHERE), why)

    hint = "cancel the instance refresh, put the cluster's values into the launch template, and correct this instance"
    if any(key == "tls.mode" for key, _, _ in differences):
        hint += "; the TLS mode changes in steps, through tls.also (docs/tasks/tls.md)"

    return do(AlertOperator(hint, Reason.SETTINGS_DIFFER), f"this instance cannot reach its cluster: {both}")


def _cluster_settings(s: Situation) -> dict[str, SharedSettings]:
    """Return what is known of the cluster's settings. Each key names its source for a message, such as "on i-0abc"."""
    # The best source is what the agents of serving members say.
    if not isinstance(s.observed.serving, Unknown) and s.observed.serving:
        return {f"on {member.instance}": member.settings for member in s.observed.serving}

    # A member whose data has its present peer URL has already served with these settings' scheme.
    record = s.record
    if record is None or (s.holds_data and s.identity is not None and s.identity.peer_url == s.me.peer_url):
        return {}

    # Otherwise the initial members' peer URLs in the record imply TLS modes. Two things limit that evidence:
    # - With `tls.also = "off"` the URLs show no conflict, because this instance asks in both schemes.
    # - The mode may have changed since the record was written. So only an initial member counts that is still up and
    #   has filed no report. One that has reported is without a quorum itself.
    fleet = s.memory.ec2.known_fleet
    up = {instance.id for instance in fleet.up} if fleet is not None and s.policy.tls_also != "off" else set()
    silent = up - {filed.report.instance for filed in known_or(s.observed.reports, ())} - {s.me.instance}
    modes = {mode for name, url in record.founders.items() if name in silent for mode in tls_modes_of(url)}
    return {f"in generation {record.generation}": SharedSettings(tuple(sorted(modes)))} if modes else {}
