"""Alerts the operator when this instance's settings keep it from becoming a member.

The alerts precede the rules that join and that complete the launching hook. So during an instance refresh with wrong
settings, the new instance never goes into service, and its group does not go on to terminate a working member.
Two rules compare this instance with its cluster:

- `alert_on_wrong_settings` applies while no quorum answers this agent. An answer would show that the cluster's name,
  the TLS mode and the client port match. Recovery comes earlier in the table, so a fleet that was replaced as a whole
  recovers with its new settings.
- `alert_on_skipped_tls_step` applies while a quorum answers. During a change of the TLS mode, an answer shows a match
  only with the member that gave it. So an instance that is about to join checks every member's URLs and handshake.

The TLS mode changes in *steps*. Each step is one pair of `tls.mode` and `tls.also` on all instances, and works only
with the steps before and after it. `tls.also` is "" outside such a change. Within one it is the other mode: "off"
(plain text), "files" or "ca".
"""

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
from agent.model.units import all_of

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

    # `own` is the member whose data is on this disk, if any. A member that has not started has no client URLs to judge.
    own = s.own_entry(membership)
    others = [member for member in membership.members if member.started and member != own and _stays(s, member)]

    # Is the cluster changing between the modes "files" and "ca", and so between CAs? The local `tls.also` may say so.
    # If it does not, a member that trusts the CAs of both modes shows it (`trusts_both`).
    changes_authority = s.policy.tls_also in ("files", "ca") or s.observed.trusts_both is True

    # `distrust` has the members with which a handshake failed over a CA, each with a phrase for the message. It counts
    # only during a change of the mode. At other times no step can have been skipped, and one member's bad certificate
    # must not keep this instance out. A failed read of `distrust` is handled by the wait at the end.
    distrust = known_or(s.observed.distrust, {}) if changes_authority or s.policy.tls_also else {}

    conflicts = {member: why for member in others if (why := _conflict_of_urls(s, member) or distrust.get(member.id))}
    if conflicts:
        here = SharedSettings.of(s.policy).tls
        names = [member.name for member in conflicts]
        mend = repair(f"repair the certificates on {all_of(names)}", *names, only_if="no step was skipped")
        alert = AlertOperator.advising(Reason.SETTINGS_DIFFER, CORRECT_TLS_STEP, terminate(s.me.instance), mend)
        described = "; ".join(f"{member} {why}" for member, why in conflicts.items())
        return do(alert, f"the instance cannot join: its tls.mode is {here}, and {described}")

    # No conflict is known, but a silent member may hide one. An instance that already has a member, under its own name
    # or on a disk that has moved here, does not wait for silent members. Its own member is silent too, so two such
    # instances would wait for each other.
    has_moved_here = own is not None and own.started
    if has_moved_here or membership.named(s.me.instance):
        return None

    return _wait_for_unknown_tls_step(s, others, changes_authority)


def _wait_for_unknown_tls_step(s: Situation, others: list[Member], changes_authority: bool) -> Decision | None:
    """Wait while the TLS mode may be changing, and it is unknown whether every member accepts this instance.

    A member's URLs do not show which CAs it trusts. So while those change, nothing is known about a silent member.
    """
    # The loop makes these two reads only where they matter. So only a failed read is a reason to wait, and not a fact
    # that was never asked for. If `trusts_both` failed, the CAs may be changing.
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
    """Return whether this instance will have to talk to that member after it has joined.

    It will not if the member has this instance's own name, or if the member's instance is terminating, terminated or in
    the warm pool. A member whose instance is not known counts as staying, so that its conflicts are not overlooked.
    """
    fleet = s.memory.ec2.known_fleet
    instance = None if fleet is None or member.is_unmanaged else fleet.find(InstanceId(member.name))
    ends = instance is not None and (
        instance.state in SHUTTING_DOWN_OR_TERMINATED or phase_of(instance.lifecycle) in TERMINATING_OR_IN_WARM_POOL
    )
    return not ends and member.name != s.me.instance


def is_about_to_join(observed: Observation) -> bool:
    """Return whether etcd is stopped, and would start as a new member or under a new peer URL.

    The loop asks this too, and only then makes the handshakes for `distrust` and `trusts_both`.
    """
    if not isinstance(observed.process, EtcdStopped) or isinstance(observed.disk, Unknown):
        return False
    disk = observed.disk
    return disk.data is not Data.PRESENT or disk.identity is None or disk.identity.peer_url != observed.me.peer_url


def _conflict_of_urls(s: Situation, member: Member) -> str:
    """Return what this member's URLs show that keeps it and this instance apart, or ""."""
    has_tls_peer_url = any(map(is_tls, member.peer_urls))

    # Without TLS here, the member must offer plain text to clients and to peers. One plain client URL is enough.
    # A member that lists no client URL shows no conflict there.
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

    # An initial member (`founders`) that has no data yet gets no alert. The alert would block the rule that starts it,
    # and the other initial members wait until it has either started or given up its claim.
    if s.record is not None and s.me.instance in s.record.founders and not s.holds_data:
        return None

    # Compare only if the bucket was read and has no record, or if no quorum has answered and no election explains that.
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

    `SharedSettings.differences` compares the cluster's name, the TLS mode and the client port. There is no alert if
    nothing is known of the cluster's settings, if one source matches, or if a quorum answers and so proves a match.
    """
    local = SharedSettings.of(s.policy)
    compared = {where: local.differences(theirs) for where, theirs in _cluster_settings(s).items()}
    quorum_answers = not isinstance(s.observed.membership, Unknown)
    differs_from_all = bool(compared) and all(compared.values())
    if quorum_answers or not differs_from_all:
        return None

    # One source is enough for the message. Taking the first by name keeps the text the same in each round.
    where, differences = min(compared.items())
    both = "; ".join(f"{key} is {own} in its settings and {other} {where}" for key, own, other in differences)
    # An etcd serves although this bucket has no record. So the bucket or the prefix may be wrong here, too.
    if s.observed.head is None:
        hint = "correct these settings, storage.bucket and storage.prefix on the instance and in the launch template"
        why = f"there is no generation in the bucket, but an etcd runs on another instance: {both}"
        return do(AlertOperator(hint, Reason.CLUSTER_ELSEWHERE), why)

    hint = "cancel the instance refresh, put the cluster's values into the launch template, and correct the instance"
    if any(key == "tls.mode" for key, _, _ in differences):
        hint += "; the TLS mode changes in steps, through tls.also (docs/tasks/tls.md)"

    return do(AlertOperator(hint, Reason.SETTINGS_DIFFER), f"the instance cannot reach its cluster: {both}")


def _cluster_settings(s: Situation) -> dict[str, SharedSettings]:
    """Return what is known of the cluster's settings, or {} if nothing is.

    Each key names its source for a message, such as "on i-0abc".
    """
    # The best source is the agents of serving members. They can be asked even if their etcd is out of reach.
    if not isinstance(s.observed.serving, Unknown) and s.observed.serving:
        return {f"on {member.instance}": member.settings for member in s.observed.serving}

    # What remains is the record, which shows only the TLS mode. It has nothing to add if this disk's data already has
    # the present peer URL: that member has served with the scheme, http or https, of these settings.
    record = s.record
    if record is None or (s.holds_data and s.identity is not None and s.identity.peer_url == s.me.peer_url):
        return {}

    # The scheme of an initial member's peer URL implies its TLS mode at the time of the record. That is weak evidence:
    # - It is not used with `tls.also = "off"`. This instance then asks in both schemes, so either one would fit.
    # - The mode may have changed since. So only the initial members in `silent` count, whose instances are up and have
    #   filed no report. An agent reports when it has no working cluster, so these may be serving out of reach. An
    #   initial member that has reported lacks a quorum too, which points to an outage and not to wrong settings.
    fleet = s.memory.ec2.known_fleet
    up = {instance.id for instance in fleet.up} if fleet is not None and s.policy.tls_also != "off" else set()
    silent = up - {filed.report.instance for filed in known_or(s.observed.reports, ())} - {s.me.instance}
    modes = {mode for name, url in record.founders.items() if name in silent for mode in tls_modes_of(url)}
    return {f"in generation {record.generation}": SharedSettings(tuple(sorted(modes)))} if modes else {}
