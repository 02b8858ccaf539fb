"""The ordered table of rules: the first one that applies decides. `docs/how-it-decides.md` is rendered from it."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from agent.decide import no_action
from agent.decide.alerts import contradictions, copied_disk, location, settings
from agent.decide.clients import dns, target_groups
from agent.decide.forming import first_generation, first_start
from agent.decide.holding import in_spite_of, reason_to_pause
from agent.decide.lifecycle import draining, root_replacement, scale_in_protection, terminating
from agent.decide.lifecycle.state import only_reboots
from agent.decide.membership import fencing, healing, joining, promoting, removing, restarting, settling
from agent.decide.recovery import recovering, reporting
from agent.decide.situation import Situation, wait
from agent.decide.upgrade import rules as upgrade
from agent.decide.upkeep import certificates, maintenance, snapshots
from agent.model.actions import Blocker, Decision
from agent.model.known import Unknown
from agent.model.memory import COPYING, PROVEN_LOST, Memory
from agent.model.observation import Observation
from agent.model.policy import Policy

RuleFunction = Callable[[Situation], Decision | None]


@dataclass(frozen=True, slots=True)
class Rule:
    """A rule's name in logs, metrics and docs, and its function, which returns None if the rule does not apply."""

    name: str
    judge: RuleFunction


RULES: tuple[Rule, ...] = (
    Rule("keep-hook", terminating.keep_the_hook),
    Rule("issue-certificates", certificates.issue_certificates),
    Rule("unsound-bucket", contradictions.refuse_an_unsound_bucket),
    Rule("garbled-record", contradictions.refuse_a_garbled_record),
    Rule("file-report", reporting.file_report),
    Rule("unsigned-data", contradictions.refuse_a_garbled_disk),
    Rule("foreign-cluster", contradictions.refuse_a_foreign_cluster),
    Rule("bucket-behind-disk", contradictions.refuse_a_bucket_behind_the_disk),
    Rule("strange-cluster-id", contradictions.refuse_a_strange_cluster_id),
    Rule("corruption", contradictions.refuse_corruption),
    Rule("corrupting-version", contradictions.refuse_a_corrupting_version),
    Rule("let-failed-disk-go", healing.let_a_failed_disk_go),
    Rule("fence-older-generation", fencing.fence_an_older_generation),
    Rule("fence-removed-member", fencing.fence_a_removed_member),
    Rule("stop-fenced", fencing.stop_what_is_fenced),
    Rule("quarantine-fenced", fencing.quarantine_what_is_fenced),
    Rule("foreign-bucket", location.refuse_a_foreign_bucket),
    Rule("leave-saved", terminating.leave_what_is_saved),
    Rule(COPYING, recovering.await_the_copy),
    Rule("leave-removed", terminating.leave_once_removed),
    Rule(PROVEN_LOST, recovering.recover),
    Rule("stay-down", recovering.stay_down),
    Rule("check-copied-disk", copied_disk.check_a_disk_from_elsewhere),
    Rule("save-last-log", terminating.save_the_last_log),
    Rule("look-first", restarting.wait_for_a_look_at_the_head),
    Rule("remove-own-broken", healing.remove_own_broken_member),
    Rule("ask-replacement", healing.ask_to_be_replaced),
    Rule("name-obstacle", healing.name_what_keeps_etcd_down),
    Rule("back-off", restarting.back_off),
    Rule("check-upgrade", upgrade.check_a_restart),
    Rule("await-certificates", certificates.await_certificates),
    Rule("tell-of-move", restarting.tell_the_quorum_of_a_move),
    Rule("restart-in-place", restarting.restart_in_place),
    Rule("stamp-membership", settling.stamp_membership),
    Rule("write-formed", settling.write_formed),
    Rule("correct-address", settling.correct_own_address),
    Rule("clear-inherited-alarm", settling.clear_an_inherited_alarm),
    Rule("remove-departed", removing.remove_a_departed_member),
    Rule("remove-stalled-learner", removing.remove_a_stalled_learner),
    Rule("deregister", target_groups.deregister),
    Rule("drain", draining.let_clients_go_first),
    Rule("replace-root", root_replacement.let_the_root_volume_go),
    Rule("leave", terminating.leave),
    Rule("step-aside", terminating.step_aside),
    Rule("give-up-seat", recovering.give_up_a_seat),
    Rule("check-settings", settings.check_the_settings),
    Rule("arrive", terminating.arrive),
    Rule("reload-authorities", certificates.reload_authorities),
    Rule("promote-myself", promoting.promote_myself),
    Rule("promote-waiting-learner", promoting.promote_a_waiting_learner),
    Rule("miss-authority-blind", certificates.miss_it_where_nobody_answers),
    Rule("wait-for-quorum", recovering.wait_for_quorum),
    Rule("check-first-version", upgrade.check_the_first_cluster),
    Rule("found", first_generation.found_the_first_generation),
    Rule("start-as-founder", first_start.start_as_a_founder),
    Rule("check-version", upgrade.check_a_newcomer),
    Rule("join", joining.join),
    Rule("take-snapshot", snapshots.take_snapshot),
    Rule("expire-snapshots", snapshots.expire_snapshots),
    Rule("drill", snapshots.drill),
    Rule("make-room", maintenance.make_room),
    Rule("defragment", maintenance.defragment),
    Rule("protect", scale_in_protection.protect_while_it_is_needed),
    Rule("publish-names", dns.publish_names),
    Rule("register", target_groups.register),
    Rule("miss-authority", certificates.miss_the_authority),
    Rule("write-location", location.write_location),
    Rule("still-garbled", no_action.recall_a_garbled_record),
    Rule("shared-bucket", location.warn_of_a_shared_bucket),
    Rule("rest", no_action.rest),
)

UNSEEN = "unseen"
"""The rule name reported while the local disk or etcd process is unknown. No rule is evaluated then."""


def situate(o: Observation, memory: Memory, policy: Policy) -> Situation | None:
    """Return the input of the rules, or None while the local disk or etcd process is unknown."""
    disk, process = o.disk, o.process
    if isinstance(disk, Unknown) or isinstance(process, Unknown):
        return None
    if only_reboots(o, memory, disk):
        o = replace(o, lifecycle_target="InService")  # the member returns with its data, so it does not leave
    return Situation(o, memory, policy, disk, process)


def decide(o: Observation, memory: Memory, policy: Policy) -> Decision:
    """Return the decision for this round. Pure, total and deterministic."""
    situation = situate(o, memory, policy)
    if situation is None:
        unread = {name: each for name, each in (("disk", o.disk), ("process", o.process)) if isinstance(each, Unknown)}
        because = f"the local {' and '.join(f'{name} is {each}' for name, each in unread.items())}"
        return replace(wait(Blocker.IGNORANCE, because), rule=UNSEEN)
    evaluated = ((rule, rule.judge(situation)) for rule in RULES)  # lazily, until one applies
    decisions = (replace(decision, rule=rule.name) for rule, decision in evaluated if decision is not None)
    hold = reason_to_pause(o, memory)
    return next(decisions) if hold is None else in_spite_of(hold, decisions, situation.disk)
