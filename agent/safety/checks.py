"""Safety checks: the conditions that each dangerous action must meet, whichever rule chose it.

The checks follow from the guarantees in docs/design.md and share no code with the rules, so that a mistake in a rule is
not repeated here. A check can only reject. A rejected decision becomes a wait that names the failed checks.
"""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import assert_never

from agent.model.addresses import url_host
from agent.model.aws.dns import RecordSet, RecordType
from agent.model.aws.fleet import Fleet, InstanceState, Transition
from agent.model.aws.partial_listing import NOTHING, Unlisted, described
from agent.model.aws.spot import SpotAction, SpotNotice
from agent.model.bucket.generation import Claim, GenerationRecord, ReportedData
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.bucket.snapshot import Manifest, Rescued, SnapshotName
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
from agent.model.decision.tasks import (
    Defragment,
    FetchSource,
    RescueLog,
    RestoreSource,
    RestoreTest,
    TakeSnapshot,
    TaskEnded,
)
from agent.model.documents import MAX_UINT64
from agent.model.etcd.cluster import Alarm, AlarmKind, Member, Membership, MemberStatus
from agent.model.etcd.members import Damaged, DataInspection
from agent.model.etcd.versions import number_of
from agent.model.hold import Hold
from agent.model.host.disk import (
    NEXT_STAGES,
    Data,
    Disk,
    EtcdRunning,
    EtcdStopped,
    Identity,
    Stage,
    StartFailure,
    StartFailureKind,
)
from agent.model.ids import InstanceId, MemberId, Nonce
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.failing import failing
from agent.safety.generation_checks import (
    check_create_generation,
    check_stop_for_rescue,
    is_not_superseded,
    long_unknown,
)
from agent.safety.handover_checks import (
    check_agents_may_join,
    check_promotion_in_handover,
    has_an_agent,
    is_being_handed_over,
    tag_holds,
)
from agent.safety.health_checks import applies_commits, check_mark_unhealthy, has_sick_disk
from agent.safety.hung_checks import check_let_group_replace
from agent.safety.quarantine_checks import check_expire_copies
from agent.safety.restore_checks import check_claim_of_another, check_own_report, check_restore
from agent.safety.volume_checks import (
    check_record_volume,
    check_volume_before_start,
    check_volume_in_identity,
    is_on_kept_volume,
    is_parked_here,
    is_recorded,
    is_retired_or_unneeded_copy,
    outlives_instance,
    previous_entry,
)

ALLOWED_ON_HOLD = (
    NoAction,
    Wait,
    AlertOperator,
    FileReport,
    HeartbeatHook,
    WriteFormed,
    WriteLocation,
    RecordVolume,
    ExpireSnapshots,
    Quarantine,
    ProtectFromScaleIn,
    PublishRecords,
    IssueCertificates,
    RegisterTarget,
    DeregisterTarget,
)
"""The actions that are allowed during a hold."""


def failed_checks(decision: Decision, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Return every reason why this decision must not be carried out. Almost always empty."""
    return _check_hold(decision.action, o, memory) or _check_action(decision.action, o, memory)


def _check_action(action: Action, o: Observation, memory: Memory) -> tuple[str, ...]:  # noqa: C901, PLR0911 - a table
    """Run the action's own checks. The match is exhaustive, so a new action cannot go unchecked by accident."""
    match action:
        case AddLearner():
            return _check_add_learner(o) or check_agents_may_join(o, memory)
        case PromoteMember():
            return _check_promote(action.member, o, memory) or check_promotion_in_handover(action.member, o, memory)
        case RemoveMember():
            return _check_remove_member(action.member, o, memory)
        case UpdatePeerUrl():
            return _check_update_peer_url(action, o, memory)
        case MoveLeader():
            return _check_move_leader(action, o, memory)
        case EndDowngrade():
            return _check_end_downgrade(o)
        case Disarm():
            return _check_disarm(action.alarm, o, memory)
        case Compact():
            return _check_compact(action.revision, o, memory)

        case StampIdentity():
            return _check_stamp_identity(action, o, memory)
        case StartEtcd():
            is_new = action.launch.state == "new"
            return (_check_start_new(o) if is_new else _check_start_existing(o, memory)) or check_volume_before_start(o)
        case StopEtcd(why=StopReason.RESCUE):
            return check_stop_for_rescue(o, memory)
        case StopEtcd(why=StopReason.LEAVE):
            return _check_stop_last_voter(o, memory)
        case StopEtcd(why=StopReason.HOLD):
            return _check_stop_follower(o, memory)
        case StopEtcd(why=StopReason.MOVE):
            return _check_stop_for_move(o, memory)
        case RecordVolume():
            return check_record_volume(action.entry, o)
        case RetireVolume():
            return _check_retire(action.entry, o, memory)
        case HandOverVolume():
            return _check_handover(o)
        case StopEtcd() | Quarantine():
            return _check_stop_or_quarantine(action, o)
        case ExpireCopies():
            return check_expire_copies(action.names, o)
        case ReloadEtcd():
            return _check_reload(o)
        case PutInPlace():
            return _check_put_in_place(action.nonce, o) or check_own_report(o) or check_volume_before_start(o)
        case BeginTask(task=RescueLog()):
            return failing(etcd_has_stopped=isinstance(o.process, EtcdStopped))
        case BeginTask(task=Defragment() as task):
            return _check_defragment(task, o)
        case BeginTask(task=RestoreSource() as task):
            return check_restore(task, o)

        case CreateGeneration():
            return check_create_generation(action.record, o, memory)
        case WriteClaim():
            return _check_claim(action.claim, o)
        case ExpireSnapshots():
            return _check_expire_snapshots(action.names, o)
        case CompleteHook() | LetRootBeReplaced():
            return _check_hook(action, o, memory)
        case AskToBeReplaced():
            return _check_replacement(o, memory)
        case MarkUnhealthy():
            return check_mark_unhealthy(action, o, memory)
        case AbandonLaunch():
            return _check_replacement(o, memory) + failing(
                the_launching_hook_waits=memory.lifecycle.state == "Pending:Wait"
            )
        case LetGroupReplace():
            return check_let_group_replace(action, o, memory) + _check_quorum_remains(action.hung, o)
        case PublishRecords():
            return _check_publish_records(action.records, o)
        case RegisterTarget() | DeregisterTarget():
            return _check_target_change(action, o, memory)
        case CreateAuthority():
            return _check_create_authority(o)

        case NoAction() | Wait() | AlertOperator() | BeginTask() | HeartbeatHook() | ProtectFromScaleIn():
            return ()
        case FileReport() | WriteFormed() | WriteLocation() | MarkBad() | IssueCertificates():
            return ()
        case _:
            assert_never(action)


def _check_hold(action: Action, o: Observation, memory: Memory) -> tuple[str, ...]:
    """During a hold, allow only actions that observe, preserve or fence. This round's read counts, or else the last.

    A terminating instance need not have read its tags: it must be able to leave while EC2 does not answer.
    """
    if isinstance(action, ALLOWED_ON_HOLD) or _preserves_state(action, o):
        return ()
    hold = memory.bucket.hold if isinstance(o.hold, Unknown) else o.hold
    hold_tags = _hold_tags(o, memory)
    terminating = memory.lifecycle.terminating_since is not None
    return failing(
        the_hold_state_is_known=not isinstance(hold, Unknown),
        the_cluster_is_not_on_hold=not isinstance(hold, Hold),
        no_hold_tag_is_set=not any(tag_holds(each, o, memory) for each in hold_tags or ()),
        tags_were_read_unless_terminating=hold_tags is not None or terminating or _is_first_start(action, o),
    )


def _is_first_start(action: Action, o: Observation) -> bool:
    """Return whether this is a step in the start of an initial member, which another agent chose outside a hold."""
    if not isinstance(o.head, GenerationRecord) or o.head.cause.kind not in ("first", "quorum-lost"):
        return False
    match action:
        case StampIdentity(identity=identity):
            is_step = identity.stage is Stage.STARTING
        case StartEtcd(launch=launch):
            is_step = launch.state == "new"
        case _:
            task = action.task if isinstance(action, BeginTask) else None
            is_step = isinstance(action, WriteClaim | PutInPlace) or isinstance(task, FetchSource | RestoreSource)
    return is_step and o.me.instance in o.head.founders


def _hold_tags(o: Observation, memory: Memory) -> list[Hold | None] | None:
    """Return the hold tags of the groups and of this instance, or None if EC2 has never answered."""
    listed = memory.ec2.fleet if isinstance(o.fleet, Unknown) else o.fleet
    described_by_id = o.fleet.described if isinstance(o.fleet, Unlisted) else memory.ec2.described
    fleets = [each for each in (listed, described_by_id) if each is not None]
    if not fleets:
        return None
    on_groups = [group.hold for fleet in fleets for group in fleet.groups]
    on_this_instance = [each.hold for fleet in fleets for each in fleet.instances if each.id == o.me.instance]
    return on_groups + on_this_instance


def _preserves_state(action: Action, o: Observation) -> bool:
    match action:
        case StartEtcd():
            return isinstance(o.disk, Disk) and o.disk.data is Data.PRESENT
        case StampIdentity(identity=identity, ends=ends):
            return not ends and identity.stage in (Stage.MEMBER, Stage.FENCED)
        case StopEtcd(why=why):
            return why in (StopReason.FENCED, StopReason.HOLD)
        case BeginTask(task=task):
            return isinstance(task, RestoreTest) or (isinstance(task, TakeSnapshot) and task.rescued is None)
        case _:
            return False


def rejected(decision: Decision, failures: tuple[str, ...]) -> Decision:
    """Return the wait that replaces a decision with failed checks."""
    because = f"rejected by a safety check ({decision.because}): {'; '.join(failures)}"
    return replace(decision, action=Wait(Blocker.SAFETY_CHECK), because=because)


def _entry(member: MemberId, o: Observation) -> Member | None:
    if not isinstance(o.membership, Membership):
        return None
    return {each.id: each for each in o.membership.members}.get(member)


def _check_remove_member(member: MemberId, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Allow removing a learner, or a voter that is lost or terminating if the other voters have a quorum."""
    entry = _entry(member, o)
    if entry is None or not isinstance(o.membership, Membership):
        return ("the member is not in a member list from a quorum",)
    is_local = entry.name == o.me.instance
    terminating = is_local and _is_terminating_for_good(o, memory)
    is_released_learner = entry.is_learner and is_being_handed_over(o, memory)
    local_etcd_may_go = isinstance(o.process, EtcdStopped) or terminating or is_released_learner
    return failing(
        the_member_is_a_learner_dead_or_terminating=entry.is_learner or terminating or _is_lost(entry, o, memory),
        the_member_has_an_agent=has_an_agent(entry, o, memory),
        the_member_is_not_the_running_local_etcd=not is_local or local_etcd_may_go,
        a_quorum_of_the_remaining_voters_works=entry.is_learner
        or _has_quorum_without(entry, o.membership, o, is_dead=not terminating and _is_lost(entry, o, memory)),
    )


def _is_terminating_for_good(o: Observation, memory: Memory) -> bool:
    """Return whether this instance is terminating. A root volume replacement that keeps the data does not count."""
    replacing_root = _is_replacing_root(o, memory) or (memory.lifecycle.state or "").startswith("ReplacingRootVolume")
    returns_with_data = replacing_root and isinstance(o.disk, Disk) and not o.disk.on_root
    return _is_reclaimed(o) or (_is_terminating(o) and not returns_with_data)


def _is_lost(entry: Member, o: Observation, memory: Memory) -> bool:
    """Return whether the member's instance ended without a kept volume, or the member is here and cannot run again."""
    instance = _instance_of(entry, memory)
    if _is_dead(entry, o, memory) and not is_on_kept_volume(entry, instance, o, memory):
        return True
    if _cannot_run(entry, o, memory) or is_parked_here(entry, o) or _ends_on_a_failed_disk(entry, o):
        return True
    # A member has no name before its first start, so its peer URL identifies it.
    belongs_here = instance == o.me.instance or (entry.name == "" and o.me.peer_url in entry.peer_urls)
    has_no_data = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    return belongs_here and has_no_data and isinstance(o.process, EtcdStopped)


def _instance_of(entry: Member, memory: Memory) -> InstanceId:
    """Return the member's name or, before its first start, the initial member that the record has at its peer URL."""
    initial = {} if memory.bucket.head is None else memory.bucket.head.founders
    return InstanceId(entry.name or next((each for each in initial if entry.peer_urls == (initial[each],)), ""))


def _is_dead(entry: Member, o: Observation, memory: Memory) -> bool:
    silent = not isinstance(o.answers.of.get(entry.id), MemberStatus)
    aged = o.now - memory.cluster.seen_since.get(entry.id, o.now) >= timedelta(hours=1)
    return _has_ended(_instance_of(entry, memory), o, memory, silent=silent, aged=aged)


def _has_ended(name: InstanceId, o: Observation, memory: Memory, *, silent: bool, aged: bool) -> bool:
    """Return whether the instance is shutting down, or is terminated while its member is `silent`.

    An instance that EC2 has long not known counts as terminated only if the entry that names it is `aged`.
    """
    if isinstance(o.fleet, Unlisted) and name:
        reported = [each.state for each in o.fleet.described.instances if each.id == name]
        return reported == [InstanceState.SHUTTING_DOWN] or (silent and reported == [InstanceState.TERMINATED])
    if not isinstance(o.fleet, Fleet) or not name:
        return False
    states = {each.id: each.state for each in o.fleet.instances}
    if states.get(name) is InstanceState.SHUTTING_DOWN:
        return True
    if not silent or o.me.instance not in states:
        return False  # the member answers, or EC2 describes another account
    if name in states:
        return states[name] in (InstanceState.SHUTTING_DOWN, InstanceState.TERMINATED)
    forgotten = name in long_unknown(o, memory) and aged
    return name in o.fleet.ended_by_group or forgotten


def _cannot_run(entry: Member, o: Observation, memory: Memory) -> bool:
    """Return whether this is the local member, and its etcd keeps exiting soon after it starts."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None or not isinstance(o.membership, Membership):
        return False
    is_local = (o.disk.identity.member_id, o.disk.identity.cluster_id) == (entry.id, o.membership.cluster_id)
    silent = not isinstance(o.answers.of.get(entry.id), MemberStatus)
    exits = memory.etcd.quick_exits if _is_terminating(o) else memory.etcd.unexplained_exits
    terminating = _is_terminating(o)
    rolled_back = isinstance(o.process, EtcdStopped) and "is out of range [lastIndex(" in o.process.message
    reported = isinstance(o.process, EtcdStopped) and o.process.found_damage
    bad_data = o.obstacle is None and (reported or isinstance(o.survey, Damaged) or rolled_back)
    return is_local and silent and isinstance(o.process, EtcdStopped) and exits >= 2 and (terminating or bad_data)


def _disk_fails(o: Observation) -> bool:
    fails = isinstance(o.obstacle, StartFailure) and o.obstacle.kind is StartFailureKind.DISK
    return fails and isinstance(o.process, EtcdStopped)


def _ends_on_a_failed_disk(entry: Member, o: Observation) -> bool:
    """Return whether this is the silent member of this terminating instance, whose disk refuses writes."""
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    is_local = identity is not None and (identity.member_id, identity.instance) == (entry.id, o.me.instance)
    silent = not isinstance(o.answers.of.get(entry.id), MemberStatus)
    return is_local and silent and _disk_fails(o) and (_is_terminating(o) or _is_reclaimed(o))


def _is_failed_and_superfluous(o: Observation, memory: Memory) -> bool:
    """Return whether the disk fails, and its generation was replaced or its member removed."""
    identity, head = o.disk.identity if isinstance(o.disk, Disk) else None, memory.bucket.head
    if identity is None or not _disk_fails(o):
        return False
    return _was_removed(identity, o) or (head is not None and head.generation > identity.generation)


def _check_retire(entry: VolumeEntry, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Retire only this instance's unneeded volume, or one whose instance has ended and that the quorum can spare."""
    last = previous_entry(entry, o)
    if last is None or not entry.retired or last.instance != entry.instance:
        return ("the ledger was not read in this round, or this entry does not follow its last one",)
    if last.instance == o.me.instance:
        fenced = isinstance(o.disk, Disk) and o.disk.identity is not None and o.disk.identity.stage is Stage.FENCED
        return failing(
            this_instance_is_terminating=_is_terminating(o) or _is_reclaimed(o),
            the_volume_is_here_and_has_no_needed_data=isinstance(o.disk, Disk)
            and o.disk.volume == entry.volume
            and (o.disk.data is not Data.PRESENT or fenced or _is_failed_and_superfluous(o, memory)),
            etcd_has_stopped=isinstance(o.process, EtcdStopped) or fenced,
        )
    membership, head = o.membership, memory.bucket.head
    if not isinstance(membership, Membership) or head is None:
        return ("retiring another instance's volume needs a member list from a quorum",)
    held = [
        each for each in membership.members if last.member_id == each.id or _instance_of(each, memory) == last.instance
    ]
    committed = o.local.committed_index if isinstance(o.local, MemberStatus) else MAX_UINT64
    held = held if last.generation == head.generation else []
    return failing(
        the_volume_is_not_of_a_newer_generation=last.generation <= head.generation,
        its_instance_has_ended=_has_ended(last.instance, o, memory, silent=True, aged=last.age_seconds >= 3600),
        its_member_does_not_answer=not any(isinstance(o.answers.of.get(each.id), MemberStatus) for each in held),
        a_quorum_of_the_remaining_voters_is_in_sync=all(
            each.is_learner or _has_quorum_without(each, membership, o, committed) for each in held
        ),
    )


def _check_handover(o: Observation) -> tuple[str, ...]:
    return failing(
        this_instance_is_terminating=_is_terminating(o) or _is_reclaimed(o),
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        the_data_is_on_a_kept_volume=outlives_instance(o),
    )


def _check_stop_for_move(o: Observation, memory: Memory) -> tuple[str, ...]:
    """The member stays in the list, so the others need a quorum of the whole list, unless none is wanted or there."""
    voters = o.membership.voters if isinstance(o.membership, Membership) else ()
    local = o.disk.identity.member_id if isinstance(o.disk, Disk) and o.disk.identity is not None else None
    working = [each for each in voters if each.id != local and applies_commits(each.id, o)]
    fleet = o.fleet if isinstance(o.fleet, Fleet) else memory.ec2.fleet
    none_wanted = fleet is not None and {each.desired_capacity for each in fleet.agent_groups} == {0}
    leaderless = not voters and memory.recovery.leaderless_since is not None
    return failing(
        this_instance_is_terminating=_is_terminating(o) or _is_reclaimed(o),
        the_data_is_on_a_kept_volume=outlives_instance(o),
        no_quorum_depends_on_this_member=none_wanted or leaderless or 2 * len(working) > len(voters),
    )


def _check_replacement(o: Observation, memory: Memory) -> tuple[str, ...]:
    """Require a quorum without this member, because Auto Scaling terminates the instance with its disk."""
    if isinstance(o.disk, Disk) and (o.disk.volume is not None or _disk_fails(o)) and o.disk.data is not Data.PRESENT:
        return failing(etcd_is_not_starting=isinstance(o.process, EtcdStopped))
    if _is_failed_and_superfluous(o, memory):
        return ()
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    entry = None if identity is None or identity.member_id is None else _entry(identity.member_id, o)
    return failing(
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        a_quorum_of_the_other_voters_works=entry is not None
        and isinstance(o.membership, Membership)
        and identity is not None
        and identity.cluster_id == o.membership.cluster_id
        and _has_quorum_without(entry, o.membership, o),
    )


def _check_quorum_remains(instances: tuple[InstanceId, ...], o: Observation) -> tuple[str, ...]:
    """Require that a quorum, if one answers, does without the members on these instances."""
    members = o.membership
    if not isinstance(members, Membership):
        return ()
    ending = [each for each in members.members if each.name in instances]
    return failing(the_other_voters_are_a_quorum=all(_has_quorum_without(each, members, o) for each in ending))


def _check_reload(o: Observation) -> tuple[str, ...]:
    """Require that every member is up and that the local etcd can restart, because a reload stops it briefly."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    own = None if identity is None else identity.member_id
    refusal = None if isinstance(o.tls, Unknown) else o.tls.client_refusal
    rejects_its_agent = refusal is not None and refusal.by_etcd
    files = None if isinstance(o.tls, Unknown) else o.tls.files
    needed = [] if files is None else [each for each in files.certificates if not each.is_authority]
    peers = {} if isinstance(o.peers_tls, Unknown) else o.peers_tls
    accepting = {member for member, each in peers.items() if each.refusal is None}
    return failing(
        a_quorum_returned_the_member_list=bool(members),
        every_member_works=all(
            applies_commits(each.id, o) or (each.id == own and rejects_its_agent) for each in members
        ),
        the_certificates_are_valid=bool(needed) and all(each.valid_from <= o.wall < each.expires_at for each in needed),
        etcd_can_load_its_tls_files=files is not None and not files.unusable,
        every_other_member_accepts_a_new_connection=all(each.id in accepting or each.id == own for each in members),
        etcd_can_restart_on_its_own_data=identity is not None and identity.stage is not Stage.FENCED,
    )


def _check_create_authority(o: Observation) -> tuple[str, ...]:
    """Require that the new authority replaces none that a member relies on."""
    is_first_start = o.head is None and isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    own = o.disk.identity.member_id if isinstance(o.disk, Disk) and o.disk.identity is not None else None
    trusting = {} if isinstance(o.trusting, Unknown) else o.trusting
    unused = (
        o.issued is None
        and isinstance(o.membership, Membership)
        and all(each.id == own or trusting.get(each.id) == frozenset() for each in o.membership.members)
    )
    return failing(
        no_certificate_authority_exists=o.authorities is None,
        no_member_can_be_using_one=is_first_start or unused,
    )


ADDRESS_RECORD_TYPES = (RecordType.A, RecordType.AAAA)


def _check_publish_records(records: frozenset[RecordSet], o: Observation) -> tuple[str, ...]:
    """Require that no DNS record is empty, and that every address belongs to a voter that a quorum lists."""
    voters = (
        [each for each in o.membership.members if not each.is_learner] if isinstance(o.membership, Membership) else []
    )
    urls = " ".join(url for each in voters for url in each.client_urls)
    addresses = {value for each in records if each.type in ADDRESS_RECORD_TYPES for value in each.values}
    return failing(
        every_record_has_a_value=bool(records) and all(each.values for each in records),
        every_address_belongs_to_a_voter=all(f"//{url_host(each)}:" in urls for each in addresses),
    )


def _check_target_change(action: RegisterTarget | DeregisterTarget, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Register only a voter that is not terminating. Deregister only if another target is healthy."""
    if not isinstance(o.membership, Membership):
        return ("changing a target group needs a member list from a quorum",)
    me = o.me.instance
    local_id = o.local.member_id if isinstance(o.local, MemberStatus) else None
    voters = [each for each in o.membership.members if not each.is_learner]
    terminating = memory.lifecycle.terminating_since is not None
    if isinstance(action, RegisterTarget):
        votes = isinstance(o.local, MemberStatus) and not o.local.is_learner
        return failing(
            the_local_member_is_a_voter=votes and local_id in {each.id for each in voters},
            this_instance_is_not_terminating=not terminating,
        )
    others = {
        target for each in memory.routing.targets or () if each.arn == action.group for target in each.healthy
    } - {me}
    return failing(
        this_instance_is_terminating_or_not_a_voter=terminating
        or not any(each.name == me or each.id == local_id for each in voters),
        another_target_is_healthy=bool(others),
    )


def _has_quorum_without(
    entry: Member, membership: Membership, o: Observation, committed: int = 0, *, is_dead: bool = False
) -> bool:
    """Count the other voters that work and have `committed`. Beside a dead member, an answer counts as work."""
    remaining = [each.id for each in membership.members if not each.is_learner and each is not entry]
    said = {each: status for each in remaining if isinstance(status := o.answers.of.get(each), MemberStatus)}
    counted = [
        each for each in said if said[each].committed_index >= committed and (is_dead or applies_commits(each, o))
    ]
    return 2 * len(counted) > len(remaining)


def _check_add_learner(o: Observation) -> tuple[str, ...]:
    if not isinstance(o.membership, Membership) or not isinstance(o.disk, Disk):
        return ("no quorum returned a member list in this round, or the disk is unknown",)
    identity = o.disk.identity
    return failing(
        the_peer_url_is_unused=all(o.me.peer_url not in each.peer_urls for each in o.membership.members),
        the_identity_file_says_adding=identity is not None and identity.stage is Stage.ADDING,
        the_disk_has_no_data=o.disk.data is Data.EMPTY,
        no_other_learner_exists=not any(each.is_learner for each in o.membership.members),
        not_all_voters_run_a_newer_etcd=not _all_voters_are_newer(o),
    )


def _check_end_downgrade(o: Observation) -> tuple[str, ...]:
    """Require an unstarted member. Without one of unknown version, etcd raises the cluster version again at once."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    return failing(this_member_is_unstarted=any(o.me.peer_url in each.peer_urls and not each.name for each in members))


def _all_voters_are_newer(o: Observation) -> bool:
    """Return whether every voter stores its data in the format of a newer minor version than the installed one."""
    local = number_of(o.etcd_version) if isinstance(o.etcd_version, str) else None
    voters = (
        [each.id for each in o.membership.members if not each.is_learner]
        if isinstance(o.membership, Membership)
        else []
    )
    statuses = [o.answers.of.get(each) for each in voters]
    found = [
        number_of(each.storage_version or each.version) if isinstance(each, MemberStatus) else None for each in statuses
    ]
    return local is not None and bool(found) and all(each is not None and each[:2] > local[:2] for each in found)


def _check_promote(member: MemberId, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Require a learner that applies what is committed, and has not just failed."""
    entry = _entry(member, o)
    track = memory.cluster.tracks.get(member)
    failed_at = None if track is None else track.failed_at
    return failing(
        a_quorum_lists_the_member_as_a_learner=entry is not None and entry.is_learner,
        the_learner_applies_what_is_committed=applies_commits(member, o),
        the_learner_has_not_just_failed=failed_at is None or o.now - failed_at >= timedelta(seconds=30),
    )


def _check_update_peer_url(action: UpdatePeerUrl, o: Observation, memory: Memory) -> tuple[str, ...]:
    entry = _entry(action.member, o)
    elsewhere = isinstance(o.process, EtcdRunning) and action.peer_url not in o.process.peer_urls
    return failing(
        a_quorum_lists_the_member_as_a_voter=entry is not None and not entry.is_learner,
        the_local_etcd_does_not_listen_elsewhere=not elsewhere,
        no_hold_stops_this_generation=not _is_stopped_by_a_hold(o, memory),
        this_disk_is_not_a_copy=not _may_be_a_copy(o, memory),
    )


def _may_be_a_copy(o: Observation, memory: Memory) -> bool:
    """Return whether another instance wrote this data, and its member answers or that instance may still have it."""
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    if identity is None or identity.instance == o.me.instance or not isinstance(o.process, EtcdStopped):
        return False
    if isinstance(o.disk, Disk) and (identity.volume or o.disk.volume):
        return identity.volume != o.disk.volume or not is_recorded(o)
    if identity.member_id in [each.member_id for each in o.answers.of.values() if isinstance(each, MemberStatus)]:
        return True
    if _reports_no_data(identity.instance, o):
        return False
    # If the original was seen running while the data was here, its termination proves nothing.
    return identity.instance == identity.maybe_copy_of or identity.instance not in _terminated_instances(o, memory)


def _reports_no_data(name: InstanceId, o: Observation) -> bool:
    """Return whether the instance has reported in the last 60 s that it has no data."""
    filed = () if isinstance(o.reports, Unknown) else o.reports
    recent = [each.report for each in filed if each.age_seconds <= 60]
    return any(each.instance == name and each.data is ReportedData.NONE for each in recent)


def _terminated_instances(o: Observation, memory: Memory) -> set[InstanceId]:
    """Return the instances that EC2 or their group reports as terminated, or that EC2 has long not known."""
    fleet = described(o.fleet) or memory.ec2.known_fleet or NOTHING
    ended = {each.id for each in fleet.instances if each.state is InstanceState.TERMINATED} | long_unknown(o, memory)
    return ended | fleet.ended_by_group if isinstance(fleet, Fleet) else ended


def _check_move_leader(action: MoveLeader, o: Observation, memory: Memory) -> tuple[str, ...]:
    entry = _entry(action.to, o)
    leader = o.local.leader if isinstance(o.local, MemberStatus) else None
    stops = action.leader is None and (_is_terminating(o) or isinstance(o.spot, SpotNotice))
    return failing(
        the_leader_is_about_to_stop_or_has_a_sick_disk=stops or has_sick_disk(leader, memory),
        the_new_leader_is_another_voter_that_works=entry is not None
        and not entry.is_learner
        and entry.id != leader
        and applies_commits(entry.id, o),
    )


def _check_hook(action: CompleteHook | LetRootBeReplaced, o: Observation, memory: Memory) -> tuple[str, ...]:
    if not isinstance(action, CompleteHook):
        return _check_reboot(o, memory)
    if _is_terminating(o) and _is_failed_and_superfluous(o, memory):
        return ()  # such a disk cannot be fenced
    return _check_launch(o) if action.transition is Transition.LAUNCHING else _check_termination(o)


def _check_launch(o: Observation) -> tuple[str, ...]:
    """Complete a launching hook once the instance has joined or cannot join, or takes no needed data to a warm pool."""
    if not _is_terminating(o):
        names = [each.name for each in o.membership.members] if isinstance(o.membership, Membership) else []
        return failing(this_instance_is_a_member_or_cannot_join=o.me.instance in names or _is_learner_slot_taken(o))
    empty = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    return failing(no_needed_data_goes_into_the_warm_pool=empty or _is_saved(o))


def _check_termination(o: Observation) -> tuple[str, ...]:
    """Complete a terminating hook only if the data on this disk is not needed, or outlives the instance."""
    empty = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    fenced = identity is not None and identity.stage is Stage.FENCED
    no_data = empty and isinstance(o.process, EtcdStopped)
    kept = outlives_instance(o) and isinstance(o.process, EtcdStopped)
    return failing(
        auto_scaling_is_terminating_this_instance=_is_terminating(o),
        no_data_on_this_disk_is_needed=no_data or fenced or kept or _is_saved(o),
    )


def _check_reboot(o: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the data is on another volume, and that all other voters are up for the reboot."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    voters = {each.name: each.id for each in members if not each.is_learner}
    others = [each for name, each in voters.items() if name != o.me.instance] if o.me.instance in voters else []
    return failing(
        a_quorum_returned_the_member_list=bool(members),
        only_the_root_volume_is_replaced=isinstance(o.fleet, Fleet) and _is_replacing_root(o, memory),
        the_data_is_not_on_the_root_volume=isinstance(o.disk, Disk) and o.disk.on_root is False,
        every_other_voter_works=all(applies_commits(each, o) for each in others),
    )


def _is_replacing_root(o: Observation, memory: Memory) -> bool:
    seen = o.fleet if isinstance(o.fleet, Fleet) else memory.ec2.fleet or memory.ec2.described
    return seen is not None and (seen.lifecycle_of(o.me.instance) or "").startswith("ReplacingRootVolume")


def _is_only_instance_replacing_root(o: Observation, memory: Memory) -> bool:
    """Return whether the root volume is being replaced and the desired capacity is 1."""
    return isinstance(o.fleet, Fleet) and o.fleet.desired_capacity == 1 and _is_replacing_root(o, memory)


def _is_learner_slot_taken(o: Observation) -> bool:
    """Return whether this empty instance cannot join a healthy cluster because etcd allows only one learner."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    all_work = all(applies_commits(each.id, o) for each in members)
    empty = isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT and isinstance(o.process, EtcdStopped)
    return all_work and empty and any(each.is_learner for each in members)


def _was_removed(identity: Identity, o: Observation) -> bool:
    """Return whether a quorum of this disk's cluster no longer lists its member."""
    if not isinstance(o.membership, Membership):
        return False
    ids = [each.id for each in o.membership.members]
    known = identity.member_id is not None and identity.cluster_id == o.membership.cluster_id
    return known and identity.member_id not in ids


def _is_saved(o: Observation) -> bool:
    """Return whether no quorum answers, and a snapshot was made from the local raft log or has all of it.

    The snapshot is the newest in the bucket, or the one that this agent has just uploaded.
    """
    if not isinstance(o.survey, DataInspection) or isinstance(o.membership, Membership):
        return False
    if not o.survey.position.last_index:
        return True  # a learner that has received nothing yet
    local = Rescued(o.me.instance, o.survey.member_id, o.survey.position)
    cluster = o.survey.cluster_id
    made = [o.manifest, o.work.manifest if isinstance(o.work, TaskEnded) and o.work.trouble is None else None]
    found = [each for each in made if isinstance(each, Manifest)]
    if any(each.rescued == local for each in found):
        return True
    beyond = [each for each in found if each.cluster_id == cluster and each.end >= local.position.end]
    return any(each.rescued is None or each.rescued.position.covers(local.position) for each in beyond)


def _check_stop_last_voter(o: Observation, memory: Memory) -> tuple[str, ...]:
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    if _is_reclaimed_soon(o, memory):
        return failing(no_other_voter_exists=[e.name for e in members if not e.is_learner] == [o.me.instance])
    return failing(
        auto_scaling_is_terminating_this_instance=_is_terminating(o),
        no_other_instance_is_wanted=_is_only_instance_replacing_root(o, memory)
        or (isinstance(o.fleet, Fleet) and {each.desired_capacity for each in o.fleet.agent_groups} == {0}),
        no_other_member_exists=[each.name for each in members] == [o.me.instance],
    )


def _check_stop_follower(o: Observation, memory: Memory) -> tuple[str, ...]:
    """Never stop the leader: it would hand over its leadership, and no member would be left to ship the last entry."""
    return failing(
        a_hold_stops_this_generation=_is_stopped_by_a_hold(o, memory),
        the_member_follows_another_leader=isinstance(o.local, MemberStatus)
        and o.local.leader not in (None, o.local.member_id),
    )


def _is_stopped_by_a_hold(o: Observation, memory: Memory) -> bool:
    hold = memory.bucket.hold if isinstance(o.hold, Unknown) else o.hold
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    return isinstance(hold, Hold) and identity is not None and hold.stops_generation == identity.generation


def _is_terminating(o: Observation) -> bool:
    """Return whether Auto Scaling says in this round that it terminates this instance or moves it to a warm pool."""
    return isinstance(o.lifecycle_target, str) and o.lifecycle_target.split(":")[0] in ("Terminated", "Warmed")


def _is_reclaimed(o: Observation) -> bool:
    """Return whether EC2 says in this round that it terminates this spot instance."""
    return isinstance(o.spot, SpotNotice) and o.spot.action == SpotAction.TERMINATE


def _is_reclaimed_soon(o: Observation, memory: Memory) -> bool:
    """Return whether at most a minute is left: by the notice's time, or because the two-minute notice is 60 s old."""
    if not isinstance(o.spot, SpotNotice) or not _is_reclaimed(o):
        return False
    minute = timedelta(minutes=1)
    first_seen = memory.lifecycle.spot_since or o.now
    return o.spot.at - o.wall <= minute or o.now - first_seen >= minute


def _check_stop_or_quarantine(action: Action, o: Observation) -> tuple[str, ...]:
    """Stop or quarantine only fenced data, and never move data while etcd runs."""
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    stopped = isinstance(o.process, EtcdStopped) or isinstance(action, StopEtcd)
    return failing(
        the_identity_file_is_fenced=identity is not None and identity.stage is Stage.FENCED, etcd_has_stopped=stopped
    )


def _check_stamp_identity(action: StampIdentity, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Allow a justified fence, or a next stage that keeps the nonce, generation and volume of existing data."""
    if not isinstance(o.disk, Disk):
        return ("the disk is unknown",)
    identity = action.identity
    if identity.stage is Stage.FENCED:
        if action.ends:
            return _check_fence_before_termination(o)
        return () if is_retired_or_unneeded_copy(o) else _check_fence(o.disk.identity, o, memory)
    before = o.disk.identity
    same_identity = before is not None and (identity.nonce, identity.generation) == (before.nonce, before.generation)
    return check_volume_in_identity(identity, o, memory) or failing(
        existing_data_keeps_its_identity=same_identity or o.disk.data is not Data.PRESENT,
        this_stage_may_follow_the_current_one=identity.stage in NEXT_STAGES[None if before is None else before.stage],
        the_generation_is_the_newest_or_unchanged=memory.bucket.head is None
        or identity.generation == memory.bucket.head.generation
        or (before is not None and before.generation == identity.generation),
    )


def _check_fence(before: Identity | None, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Fence only data of an older generation, or of a member that the cluster has removed or can do without."""
    if before is None:
        return ("there is no identity file to fence",)
    newer = isinstance(o.head, GenerationRecord) and o.head.generation > before.generation
    terminating = _is_terminating(o) or _is_reclaimed(o)
    is_removed = before.member_id in memory.cluster.removed
    left = terminating and is_removed and (isinstance(o.process, EtcdStopped) or _had_time_to_exit(o, memory))
    unneeded = _is_unneeded_by_quorum(before, o, memory)
    return failing(a_newer_generation_or_a_quorum_has_replaced_this_member=newer or left or unneeded)


def _is_unneeded_by_quorum(identity: Identity, o: Observation, memory: Memory) -> bool:
    """Return whether a quorum answers, and this disk's member is unlisted or a learner, or the disk may be a copy."""
    if not isinstance(o.membership, Membership):
        return False
    if identity.member_id is None:
        entries = [each for each in o.membership.members if each.name == identity.instance]
    else:
        entries = [each for each in o.membership.members if each.id == identity.member_id]
    absent = not entries and identity.cluster_id in (None, o.membership.cluster_id)
    if not isinstance(o.process, EtcdStopped):
        return absent and _is_left_without_leader(o, memory)
    learner = bool(entries) and all(each.is_learner for each in entries)
    answers = any(isinstance(o.answers.of.get(each.id), MemberStatus) for each in entries)
    copy = identity.instance != o.me.instance and (answers or _is_terminating(o) or _is_reclaimed(o))
    return absent or learner or copy


def _check_fence_before_termination(o: Observation) -> tuple[str, ...]:
    """Fence a member that was not replaced only if its instance is terminating and a snapshot has all its data."""
    return failing(
        this_instance_is_terminating=_is_terminating(o) or _is_reclaimed(o),
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        all_local_data_is_in_a_snapshot=_is_saved(o),
    )


def _is_left_without_leader(o: Observation, memory: Memory) -> bool:
    """Return whether the local etcd is no voter that follows a leader's log, and the member list is 30 s old."""
    local = o.local if isinstance(o.local, MemberStatus) and not o.local.is_learner else None
    follows = local is not None and local.leader is not None and local.applied_index >= memory.health.due_index
    return not follows and _had_time_to_exit(o, memory)


def _had_time_to_exit(o: Observation, memory: Memory) -> bool:
    """Return whether the member list is 30 s old. A removed etcd that still runs then will not exit by itself."""
    return o.now - (memory.cluster.members_since or o.now) >= timedelta(seconds=30)


def _check_start_new(o: Observation) -> tuple[str, ...]:
    """Require the claim in the bucket, its nonce on the disk, and no data, because `new` starts a new history."""
    if not isinstance(o.disk, Disk) or not isinstance(o.head, GenerationRecord) or o.claim is None:
        return ("the record, the claim or the disk is unknown",)
    identity = o.disk.identity
    claimed = getattr(o.claim, "nonce", None)
    return failing(
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        the_disk_has_no_data=o.disk.data is Data.EMPTY,
        the_claim_belongs_to_this_disk=identity is not None and identity.nonce == claimed,
        the_claim_is_not_spent=identity is not None and identity.stage is Stage.STARTING,
        the_disk_belongs_to_the_newest_generation=identity is not None and identity.generation == o.head.generation,
        the_record_names_this_instance_and_peer_url=o.head.founders.get(o.me.instance) == o.me.peer_url,
        the_generation_has_no_source_snapshot=o.head.seed is None,
    )


def _check_put_in_place(nonce: Nonce, o: Observation) -> tuple[str, ...]:
    """Require the same claim and empty disk as a start as `new`: the restored data becomes an initial member's."""
    if not isinstance(o.disk, Disk) or not isinstance(o.head, GenerationRecord) or o.claim is None:
        return ("the record, the claim or the disk is unknown",)
    identity = o.disk.identity
    return failing(
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        the_disk_has_no_data=o.disk.data is Data.EMPTY,
        the_claim_belongs_to_this_disk=nonce == getattr(o.claim, "nonce", None),
        the_data_was_restored_for_this_identity=identity is not None
        and nonce in o.disk.restored
        and (identity.nonce, identity.stage) == (nonce, Stage.STARTING),
        the_generation_has_a_source_snapshot=o.head.seed is not None,
        the_disk_belongs_to_the_newest_generation=identity is not None and identity.generation == o.head.generation,
        the_record_names_this_instance_and_peer_url=o.head.founders.get(o.me.instance) == o.me.peer_url,
    )


def _check_expire_snapshots(names: tuple[SnapshotName, ...], o: Observation) -> tuple[str, ...]:
    if isinstance(o.snapshots, Unknown) or not isinstance(o.head, GenerationRecord):
        return ("the snapshots or the newest generation are unknown",)
    sound = [each.name for each in o.snapshots if each.sound and each.name not in names]
    source = "" if o.head.seed is None else o.head.seed.manifest
    return failing(
        a_newer_sound_snapshot_remains=bool(sound) and all(name < max(sound) for name in names),
        the_current_source_snapshot_remains=all(name.manifest_key != source for name in names),
    )


def _check_defragment(task: Defragment, o: Observation) -> tuple[str, ...]:
    """Require that every member is healthy and in sync, because this one serves nothing while it defragments."""
    entry = _entry(task.member, o)
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    statuses = [found for each in members if isinstance(found := o.answers.of.get(each.id), MemberStatus)]
    return failing(
        the_member_is_a_voter=entry is not None and not entry.is_learner,
        the_endpoint_belongs_to_the_member=entry is not None and task.endpoint in entry.client_urls,
        every_member_works=all(applies_commits(each.id, o) for each in members),
        no_member_is_catching_up=all(each.committed_index - each.applied_index < 5000 for each in statuses),
        no_corruption_alarm_is_involved=not any("CORRUPT" in error for each in statuses for error in each.errors),
    )


def _check_compact(revision: int, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Compact only a full database, and only to a revision that a snapshot and every member have."""
    members = o.membership.members if isinstance(o.membership, Membership) else ()
    statuses = [found for each in members if isinstance(found := o.answers.of.get(each.id), MemberStatus)]
    sound = [each.name.revision for each in memory.snapshots.listed or () if each.sound]
    return failing(
        every_member_has_this_revision=len(statuses) == len(members) > 0
        and all(each.revision >= revision for each in statuses),
        a_sound_snapshot_has_this_revision=any(each >= revision for each in sound),
        a_database_is_full=not isinstance(o.alarms, Unknown)
        and any(each.kind is AlarmKind.NOSPACE and _entry(each.member, o) for each in o.alarms),
    )


def _check_disarm(alarm: Alarm, o: Observation, memory: Memory) -> tuple[str, ...]:
    gone = isinstance(o.membership, Membership) and _entry(alarm.member, o) is None
    return failing(
        the_alarmed_member_is_gone_or_space_was_freed=gone or memory.attempts.compacted_revision is not None,
        no_corruption_alarm_is_involved=alarm.kind is not AlarmKind.CORRUPT,
    )


def _check_start_existing(o: Observation, memory: Memory) -> tuple[str, ...]:
    """Start only data, or a joining member, that is not fenced, not a copy and not known to be superseded."""
    if not isinstance(o.disk, Disk) or o.disk.identity is None:
        return ("there is no identity file to start with",)
    identity = o.disk.identity
    entry = None if identity.member_id is None else _entry(identity.member_id, o)
    return failing(
        etcd_has_stopped=isinstance(o.process, EtcdStopped),
        the_data_is_not_from_a_newer_etcd=not _is_etcd_too_old(o),
        no_hold_stops_this_generation=not _is_stopped_by_a_hold(o, memory),
        this_disk_is_not_a_copy=not _may_be_a_copy(o, memory),
        the_identity_file_is_not_fenced=identity.stage is not Stage.FENCED,
        no_newer_generation_is_known=is_not_superseded(identity, o, memory),
        there_is_data_or_an_unstarted_member=o.disk.data is Data.PRESENT
        or (identity.stage is Stage.JOINING and entry is not None and entry.name == ""),
    )


def _is_etcd_too_old(o: Observation) -> bool:
    """Return whether the data is from a newer minor version. etcd would write to it and then exit at once.

    A terminating instance may try anyway, because its data is about to be lost.
    """
    if not isinstance(o.etcd_version, str) or not isinstance(o.data_version, str):
        return False
    installed, on_disk = number_of(o.etcd_version), number_of(o.data_version)
    terminating = _is_terminating(o) or _is_reclaimed(o)
    return not terminating and installed is not None and on_disk is not None and on_disk[:2] > installed[:2]


def _check_claim(claim: Claim, o: Observation) -> tuple[str, ...]:
    if claim.instance != o.me.instance:
        return check_claim_of_another(claim, o)
    head = o.head
    identity = o.disk.identity if isinstance(o.disk, Disk) else None
    return failing(
        this_instance_has_no_claim_yet=o.claim is None,
        the_record_names_this_instance=isinstance(head, GenerationRecord) and o.me.instance in head.founders,
        the_disk_is_prepared=isinstance(o.disk, Disk) and o.disk.data is Data.EMPTY,
        the_claim_belongs_to_this_disk=identity is not None and claim.nonce == identity.nonce,
    )
