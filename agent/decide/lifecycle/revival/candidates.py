"""Chooses the instances that an agent may start or reboot.

    the instance                                              boot
    is stopped, and waits in its terminating hook             start
    runs, files no report, and is listed as unhealthy         reboot, if it is in service or waits in that hook

That leaves out an instance in standby and a retained one. A stopped instance in service is left out too: its group
has not decided to delete it, and an operator may be about to start it.

No instance is chosen in these cases:

- This round has not read every fact, or a read has failed.
- An operator is at work: there is a hold or a handover, or a group does not replace instances (`_is_deliberate`).
- The members may have a quorum that this instance cannot reach (`_may_have_a_quorum`). A reboot would stop its clients.

Nor is an instance chosen that an operator has excluded, itself or by its kept volume, or that has no member of the
newest generation. No known member list need be complete, so any instance that is younger than the record may have one.
"""

from collections.abc import Iterable, Mapping
from datetime import timedelta

from agent.decide.lifecycle.signs_of_life import backups_have_ceased
from agent.decide.shared.hold import current_hold, reason_to_pause
from agent.decide.shared.missing_generation import lacks_own_generation
from agent.decide.situation import Situation
from agent.model.aws.fleet import BOOTS_WITHIN, Fleet, FleetDescription, Instance, InstanceState
from agent.model.bucket.catalogue import unrecorded
from agent.model.bucket.generation import Exclusion, GenerationRecord, LeaderView, Report, fresh_reports
from agent.model.bucket.handover import may_have_unmanaged_members
from agent.model.bucket.kept_volumes import Ledger
from agent.model.bucket.member_instance import instance_of
from agent.model.bucket.revival import Boot
from agent.model.bucket.snapshot import Manifest
from agent.model.etcd.cluster import quorum_of
from agent.model.etcd.members import MemberEntry
from agent.model.hold import in_force
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.memory.failing_calls import failed_reads_for_a_boot

SILENT_AFTER = timedelta(minutes=1)
"""An agent that has reported within this time may only be restarting, so its instance does not hang."""


def boots_wanted(s: Situation) -> Mapping[InstanceId, Boot]:
    """Return the instances that a boot may bring back, whether or not an agent has tried that."""
    record = s.observed.head
    fleet = s.observed.fleet
    if not isinstance(record, GenerationRecord) or not isinstance(fleet, Fleet) or not _has_every_fact(s):
        return {}

    may_be_held = reason_to_pause(s.observed, s.memory) is not None
    if may_be_held or _is_deliberate(s, fleet) or is_of_another_cluster(s, record):
        return {}
    if _may_have_a_quorum(s, record, fleet):
        return {}

    members = (instance for instance in fleet.live if may_have_a_member(s, record, instance))
    excluded = excluded_instances(known_or(s.observed.exclusions, ()), known_or(s.observed.volumes, ()))
    boots = {instance.id: _boot_for(s, instance, fleet) for instance in members if instance.id not in excluded}
    return {name: boot for name, boot in boots.items() if boot is not None}


def is_of_another_cluster(s: Situation, record: GenerationRecord) -> bool:
    """Return whether the record is outdated, or the cluster has moved to another site.

    The fleet's members may then have been stopped so that they serve no more.
    """
    is_outdated = lacks_own_generation(s.observed, s.memory) or unrecorded(record, known_or(s.observed.snapshots, ()))
    return bool(is_outdated) or record.move is not None


def may_have_a_member(s: Situation, record: GenerationRecord, instance: Instance) -> bool:
    # A join causes no snapshot, and a surviving member may have missed it. An older instance that no list names may
    # have the data of a replaced generation.
    return instance.launched_at > record.created_at or instance.id in _votes_by_instance(s, record)


def excluded_instances(exclusions: Iterable[Exclusion], ledger: Ledger) -> set[InstanceId]:
    """Return the instances that an exclusion names, themselves or by the kept volumes that have their data.

    Even a lapsed exclusion counts: the operator may have stopped the instance to keep it from serving.
    """
    named = {exclusion.instance for exclusion in exclusions}
    return named | {entry.instance for entry in ledger if InstanceId(entry.volume) in named}


def _has_every_fact(s: Situation) -> bool:
    """Return whether this round has read the groups, exclusions, ledger and revivals, and no needed read has failed.

    The hold may be unread. The loop reads it before the action, and decides again.
    """
    has_read_groups = s.memory.ec2.groups_read_at == s.observed.now
    is_unread = any(
        isinstance(fact, Unknown) for fact in (s.observed.exclusions, s.observed.volumes, s.observed.revivals)
    )
    return has_read_groups and not is_unread and not failed_reads_for_a_boot(s.observed)


def _fresh_reports(s: Situation) -> Iterable[Report]:
    return fresh_reports(known_or(s.observed.reports, ()), s.policy.report_max_age)


def _votes_by_instance(s: Situation, record: GenerationRecord) -> Mapping[InstanceId, bool]:
    """Return the instances of this generation's members, each with whether its member is a voter.

    The newest member lists count: those of the surviving members, or else that of the newest snapshot, or else the
    record's.
    """
    entries: list[MemberEntry] = [entry for report in _fresh_reports(s) for entry in report.members]
    manifest = s.observed.manifest
    if not entries and isinstance(manifest, Manifest) and manifest.name.generation == record.generation:
        entries = list(manifest.members)
    if not entries:
        return dict.fromkeys(record.founders, True)
    return {instance_of(entry, record, s.memory.bucket.formed): not entry.is_learner for entry in entries}


def _is_deliberate(s: Situation, fleet: FleetDescription) -> bool:
    """Return whether an operator may want the instances to stay as they are."""
    # If this instance is terminating too, the whole fleet may be scaling to zero.
    return is_held(s, fleet) or is_suspended(fleet) or is_in_handover(s) or s.terminating


def is_held(s: Situation, fleet: FleetDescription) -> bool:
    """Return whether the last known facts show a hold. A group that only waits for `adopt` has no disk to protect."""
    # A hold tag usually pauses only that instance's agent. Here any counts, because a stopped instance has no agent.
    tags = (instance.hold for instance in fleet.instances if instance.live and not instance.in_warm_pool)
    return bool(in_force(current_hold(s.observed, s.memory), *tags, has_generation=True))


def is_suspended(fleet: FleetDescription) -> bool:
    """An operator suspends the replacement of unhealthy instances in order to stop some, and keep their disks."""
    return not all(group.replaces for group in fleet.agent_groups)


def is_in_handover(s: Situation) -> bool:
    return s.record is not None and may_have_unmanaged_members(s.record, s.handover)


def a_quorum_is_reported(s: Situation) -> bool:
    """Return whether another agent says that it has a quorum, or a leader."""
    sees_a_leader = any(report.sight is LeaderView.LEADER for report in _fresh_reports(s))
    return sees_a_leader or bool(known_or(s.observed.serving, ()))


def _may_have_a_quorum(s: Situation, record: GenerationRecord, fleet: Fleet) -> bool:
    """Return whether the members may only be cut off from this instance, or may be about to elect a leader."""
    if not s.without_a_cluster:
        return True

    # 1. This agent has seen no leader for `leaderless_grace`, and no other agent says that it has one, or may have.
    views = {report.instance: report.sight for report in _fresh_reports(s)}
    if views.get(s.me.instance) is not LeaderView.LONG_LEADERLESS or s.observed.leader_seen is not False:
        return True
    if a_quorum_is_reported(s) or LeaderView.UNKNOWN in views.values():
        return True

    # 2. Members with a quorum file no reports. So AWS must know of a fault on enough of the silent voters. If the
    #    newest manifest is unusable, an instance that no other list names may be one of them.
    votes = _votes_by_instance(s, record)
    may_lack_voters = "manifest" in s.observed.failed_reads()
    silent = (instance for instance in fleet.up if votes.get(instance.id, may_lack_voters) and instance.id not in views)
    without_fault = [instance for instance in silent if instance.healthy is not False and not instance.awaits_its_end]
    if len(without_fault) >= quorum_of(sum(votes.values())):
        return True

    # 3. A member that has woken up stays unhealthy while it serves. It then stores backups.
    return not backups_have_ceased(s)


def is_deleted_by_group(instance: Instance, fleet: FleetDescription) -> bool:
    """Return whether the instance's group runs agents, and deletes its disk if its terminating hook times out."""
    return any(group.name == instance.group and not group.retains for group in fleet.agent_groups)


def _boot_for(s: Situation, instance: Instance, fleet: Fleet) -> Boot | None:
    """Return the boot that the module's table has for this instance, or None."""
    # A group that retains instances deletes no disk. After a boot the agent would complete the hook, and it would.
    if not is_deleted_by_group(instance, fleet):
        return None
    if instance.state is InstanceState.STOPPED:
        return Boot.START if instance.lifecycle == "Terminating:Wait" else None

    is_given_up = instance.healthy is False and instance.lifecycle in ("InService", "Terminating:Wait")
    return Boot.REBOOT if is_given_up and instance.state is InstanceState.RUNNING and _hangs(s, instance) else None


def _hangs(s: Situation, instance: Instance) -> bool:
    """Return whether the instance's agent has had the time to report, and has not."""
    # An operator may just have started it. EC2 then renews its launch time.
    is_booting = s.observed.wall - instance.launched_at < BOOTS_WITHIN
    recent = fresh_reports(known_or(s.observed.reports, ()), max(SILENT_AFTER, s.policy.report_max_age))
    return not is_booting and all(report.instance != instance.id for report in recent)
