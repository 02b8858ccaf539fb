"""Which safety checks each action must pass, whichever rule chose it.

The checks follow from the guarantees in docs/design.md and share no code with the rules, so that a mistake in a rule is
not repeated here. A check can only reject. A rejected decision becomes a wait that names the failed checks.
Conditions are written with `truth.py` and `shared/seen.py`, so that an unknown fact satisfies none by accident.
"""

from __future__ import annotations

from dataclasses import replace
from typing import assert_never

from agent.model.decision.actions import (
    AbandonLaunch,
    Action,
    AddLearner,
    AlertOperator,
    AskToBeReplaced,
    BeginTask,
    Compact,
    CompleteHook,
    CreateAuthority,
    CreateGeneration,
    Decision,
    DeregisterTarget,
    Disarm,
    EndDowngrade,
    ExpireCopies,
    ExpireSnapshots,
    FileReport,
    HandOverVolume,
    HeartbeatHook,
    IssueCertificates,
    LetGroupReplace,
    LetRootBeReplaced,
    MarkBad,
    MarkUnhealthy,
    MoveLeader,
    NoAction,
    PromoteMember,
    ProtectFromScaleIn,
    PublishRecords,
    PutInPlace,
    Quarantine,
    RecordVolume,
    RegisterTarget,
    ReloadEtcd,
    RemoveMember,
    RetireVolume,
    StampIdentity,
    StartEtcd,
    StopEtcd,
    StopReason,
    UpdatePeerUrl,
    Wait,
    WriteClaim,
    WriteFormed,
    WriteLocation,
)
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import Defragment, RescueLog, RestoreSource
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety import clients, failures, generations, handover, hold, upgrade, upkeep
from agent.safety.lifecycle import hooks, hung_instances, termination
from agent.safety.membership import fencing, first_start, join, removal, restart, start_index
from agent.safety.recovery import loss
from agent.safety.shared import seen
from agent.safety.truth import exists, failing
from agent.safety.volumes import copy_expiry, departure, ledger, takeover


def failed_checks(decision: Decision, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Return every reason why this decision must not be carried out. Almost always empty."""
    action = decision.action
    return hold.check_hold(action, o, memory) or _check_action(action, o, memory) or _check_local_state(action, o)


def _check_local_state(action: Action, o: Observation) -> tuple[str, ...]:
    """Only wait while the disk or the etcd process is unknown. No other check then has to prove that they are known."""
    is_known = exists(o.disk) & exists(o.process)
    return failing(the_disk_and_the_etcd_process_are_known=isinstance(action, Wait) | is_known)


def _check_action(action: Action, o: Observation, memory: Memory) -> tuple[str, ...]:  # noqa: C901, PLR0911 - a table
    """Run the action's own checks. The match is exhaustive, so a new action cannot go unchecked by accident."""
    match action:
        case AddLearner():
            return join.check_add_learner(o) or handover.check_agents_may_join(o, memory)
        case PromoteMember(member=member):
            return join.check_promote(member, o, memory) or handover.check_promotion_in_handover(member, o, memory)
        case RemoveMember():
            return removal.check_remove_member(action.member, o, memory)
        case UpdatePeerUrl():
            return restart.check_update_peer_url(action, o, memory)
        case MoveLeader():
            return failures.check_move_leader(action, o, memory)
        case EndDowngrade():
            return upgrade.check_end_downgrade(o)
        case Disarm():
            return upkeep.check_disarm(action.alarm, o, memory)
        case Compact():
            return upkeep.check_compact(action.revision, o, memory)

        case StampIdentity():
            return fencing.check_stamp_identity(action, o, memory)
        case StartEtcd() if action.launch.state == "new":
            return first_start.check_start_new(o) or takeover.check_volume_before_start(o)
        case StartEtcd():
            return restart.check_start_existing(o, memory) or takeover.check_volume_before_start(o)
        case StopEtcd(why=StopReason.RESCUE):
            return loss.check_stop_for_rescue(o, memory)
        case StopEtcd(why=StopReason.LEAVE):
            return termination.check_stop_last_voter(o, memory)
        case StopEtcd(why=StopReason.HOLD):
            return hold.check_stop_follower(o, memory)
        case StopEtcd(why=StopReason.MOVE):
            return departure.check_stop_for_move(o, memory)
        case RecordVolume():
            return ledger.check_record_volume(action.entry, o)
        case RetireVolume():
            return departure.check_retire(action.entry, o, memory)
        case HandOverVolume():
            return departure.check_handover(o)
        case StopEtcd() | Quarantine():
            return fencing.check_stop_or_quarantine(action, o)
        case ExpireCopies():
            return copy_expiry.check_expire_copies(action.names, o)
        case ReloadEtcd():
            return upkeep.check_reload(o)
        case PutInPlace():
            return (
                first_start.check_put_in_place(action.nonce, o)
                or start_index.check_own_report(o)
                or takeover.check_volume_before_start(o)
            )
        case BeginTask(task=RescueLog()):
            return failing(etcd_has_stopped=seen.etcd_has_stopped(o))
        case BeginTask(task=Defragment() as task):
            return upkeep.check_defragment(task, o)
        case BeginTask(task=RestoreSource() as task):
            return start_index.check_restore(task, o)

        case CreateGeneration():
            return generations.check_create_generation(action.record, o, memory)
        case WriteClaim():
            return first_start.check_claim(action.claim, o)
        case ExpireSnapshots():
            return upkeep.check_expire_snapshots(action.names, o)
        case CompleteHook() | LetRootBeReplaced():
            return hooks.check_hook(action, o, memory)
        case AskToBeReplaced():
            return termination.check_replacement(o, memory)
        case MarkUnhealthy():
            return failures.check_mark_unhealthy(action, o, memory)
        case AbandonLaunch():
            return termination.check_replacement(o, memory) + failing(
                the_launching_hook_waits=memory.lifecycle.state == "Pending:Wait"
            )
        case LetGroupReplace():
            return hung_instances.check_let_group_replace(action, o, memory) + hung_instances.check_quorum_remains(
                action.hung, o
            )
        case PublishRecords():
            return clients.check_publish_records(action.records, o)
        case RegisterTarget() | DeregisterTarget():
            return clients.check_target_change(action, o, memory)
        case CreateAuthority():
            return upkeep.check_create_authority(o)

        case NoAction() | Wait() | AlertOperator() | BeginTask() | HeartbeatHook() | ProtectFromScaleIn():
            return ()
        case FileReport() | WriteFormed() | WriteLocation() | MarkBad() | IssueCertificates():
            return ()
        case _:
            assert_never(action)


def rejected(decision: Decision, failed: tuple[str, ...]) -> Decision:
    """Return the wait that replaces a decision with failed checks."""
    because = f"rejected by a safety check ({decision.because}): {'; '.join(failed)}"
    return replace(decision, action=Wait(Blocker.SAFETY_CHECK), because=because)
