"""Which safety checks each action must pass, whichever rule chose it.

The checks follow from the guarantees in docs/design.md and share no code with the rules, so that a mistake in a rule is
not repeated here. A check can only reject. A rejected decision becomes a wait that names the failed checks.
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
from agent.safety.clients import check_publish_records, check_target_change
from agent.safety.formation.first_start import check_claim, check_put_in_place, check_start_new
from agent.safety.formation.start_index import check_own_report, check_restore
from agent.safety.generations import check_create_generation
from agent.safety.handover import check_agents_may_join, check_promotion_in_handover
from agent.safety.hold import check_hold, check_stop_follower
from agent.safety.lifecycle.hooks import check_hook
from agent.safety.lifecycle.hung_instances import check_let_group_replace, check_quorum_remains
from agent.safety.lifecycle.termination import check_replacement, check_stop_last_voter
from agent.safety.membership.fencing import check_stamp_identity, check_stop_or_quarantine
from agent.safety.membership.join import check_add_learner, check_promote
from agent.safety.membership.removal import check_remove_member
from agent.safety.membership.restart import check_start_existing, check_update_peer_url
from agent.safety.membership.sick_disks import check_mark_unhealthy, check_move_leader
from agent.safety.recovery.loss import check_stop_for_rescue
from agent.safety.shared import seen
from agent.safety.truth import failing
from agent.safety.upgrade import check_end_downgrade
from agent.safety.upkeep import (
    check_compact,
    check_create_authority,
    check_defragment,
    check_disarm,
    check_expire_snapshots,
    check_reload,
)
from agent.safety.volumes.copy_expiry import check_expire_copies
from agent.safety.volumes.ledger import check_record_volume
from agent.safety.volumes.takeover import check_volume_before_start
from agent.safety.volumes.termination import check_handover, check_retire, check_stop_for_move


def failed_checks(decision: Decision, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Return every reason why this decision must not be carried out. Almost always empty."""
    return check_hold(decision.action, o, memory) or _check_action(decision.action, o, memory)


def _check_action(action: Action, o: Observation, memory: Memory) -> tuple[str, ...]:  # noqa: C901, PLR0911 - a table
    """Run the action's own checks. The match is exhaustive, so a new action cannot go unchecked by accident."""
    match action:
        case AddLearner():
            return check_add_learner(o) or check_agents_may_join(o, memory)
        case PromoteMember():
            return check_promote(action.member, o, memory) or check_promotion_in_handover(action.member, o, memory)
        case RemoveMember():
            return check_remove_member(action.member, o, memory)
        case UpdatePeerUrl():
            return check_update_peer_url(action, o, memory)
        case MoveLeader():
            return check_move_leader(action, o, memory)
        case EndDowngrade():
            return check_end_downgrade(o)
        case Disarm():
            return check_disarm(action.alarm, o, memory)
        case Compact():
            return check_compact(action.revision, o, memory)

        case StampIdentity():
            return check_stamp_identity(action, o, memory)
        case StartEtcd():
            is_new = action.launch.state == "new"
            return (check_start_new(o) if is_new else check_start_existing(o, memory)) or check_volume_before_start(o)
        case StopEtcd(why=StopReason.RESCUE):
            return check_stop_for_rescue(o, memory)
        case StopEtcd(why=StopReason.LEAVE):
            return check_stop_last_voter(o, memory)
        case StopEtcd(why=StopReason.HOLD):
            return check_stop_follower(o, memory)
        case StopEtcd(why=StopReason.MOVE):
            return check_stop_for_move(o, memory)
        case RecordVolume():
            return check_record_volume(action.entry, o)
        case RetireVolume():
            return check_retire(action.entry, o, memory)
        case HandOverVolume():
            return check_handover(o)
        case StopEtcd() | Quarantine():
            return check_stop_or_quarantine(action, o)
        case ExpireCopies():
            return check_expire_copies(action.names, o)
        case ReloadEtcd():
            return check_reload(o)
        case PutInPlace():
            return check_put_in_place(action.nonce, o) or check_own_report(o) or check_volume_before_start(o)
        case BeginTask(task=RescueLog()):
            return failing(etcd_has_stopped=seen.etcd_has_stopped(o))
        case BeginTask(task=Defragment() as task):
            return check_defragment(task, o)
        case BeginTask(task=RestoreSource() as task):
            return check_restore(task, o)

        case CreateGeneration():
            return check_create_generation(action.record, o, memory)
        case WriteClaim():
            return check_claim(action.claim, o)
        case ExpireSnapshots():
            return check_expire_snapshots(action.names, o)
        case CompleteHook() | LetRootBeReplaced():
            return check_hook(action, o, memory)
        case AskToBeReplaced():
            return check_replacement(o, memory)
        case MarkUnhealthy():
            return check_mark_unhealthy(action, o, memory)
        case AbandonLaunch():
            return check_replacement(o, memory) + failing(
                the_launching_hook_waits=memory.lifecycle.state == "Pending:Wait"
            )
        case LetGroupReplace():
            return check_let_group_replace(action, o, memory) + check_quorum_remains(action.hung, o)
        case PublishRecords():
            return check_publish_records(action.records, o)
        case RegisterTarget() | DeregisterTarget():
            return check_target_change(action, o, memory)
        case CreateAuthority():
            return check_create_authority(o)

        case NoAction() | Wait() | AlertOperator() | BeginTask() | HeartbeatHook() | ProtectFromScaleIn():
            return ()
        case FileReport() | WriteFormed() | WriteLocation() | MarkBad() | IssueCertificates():
            return ()
        case _:
            assert_never(action)


def rejected(decision: Decision, failures: tuple[str, ...]) -> Decision:
    """Return the wait that replaces a decision with failed checks."""
    because = f"rejected by a safety check ({decision.because}): {'; '.join(failures)}"
    return replace(decision, action=Wait(Blocker.SAFETY_CHECK), because=because)
