"""Safety checks for a launching hook that is ended without a member: the group then terminates an instance."""

from __future__ import annotations

from datetime import timedelta

from agent.model.aws.fleet import Fleet
from agent.model.aws.hazards import AwsSettings
from agent.model.bucket.generation import GenerationRecord, InitialSlot, LeaderView, Report, ReportedData
from agent.model.bucket.log_archive import ArchiveEnd
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.actions import LetGroupReplace
from agent.model.etcd.cluster import Membership
from agent.model.host.disk import Disk
from agent.model.ids import InstanceId
from agent.model.known import Unknown, known_or
from agent.model.memory import Memory
from agent.model.observation import Observation
from agent.safety.handover import tag_holds
from agent.safety.recovery.loss import RECENT_SECONDS
from agent.safety.recovery.next_generation import is_new_enough
from agent.safety.shared.members import applies_commits, has_quorum_without
from agent.safety.truth import Truth, every, exists, failing, given


def check_let_group_replace(action: LetGroupReplace, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the group can end only instances that are empty, held by their agents, or named and spared."""
    fleet = observed.fleet
    settings = observed.aws_settings
    if not isinstance(fleet, Fleet) or isinstance(settings, Unknown) or memory.ec2.groups_read_at != observed.now:
        return ("the fleet, its groups or their settings were not read in this round",)

    terminating = {instance.id for instance in fleet.live if instance.lifecycle in ("Terminating", "Terminating:Wait")}
    if isinstance(observed.membership, Membership):
        needed = {member.name for member in observed.membership.members if applies_commits(member.id, observed).proven}
        may_end = terminating & known_or(observed.terminating_agents, frozenset())
        failures: tuple[str, ...] = ()
    else:
        reports = _recent_reports(action, fleet, observed)
        needed = {report.instance for report in reports if report.data is not ReportedData.NONE}
        may_end = terminating | _given_up(action, fleet, reports)
        failures = _check_without_a_quorum(action, fleet, reports, observed, memory)

    at_risk = needed - (may_end & _with_a_hook(fleet, settings))
    grouped = [instance for instance in fleet.instances if instance.id in at_risk and instance.group is not None]
    calm = {group.name for group in settings.groups if group.refreshes == ()}
    return failures + failing(
        the_launching_hook_waits=fleet.lifecycle_of(observed.me.instance) == "Pending:Wait",
        no_hold_is_set_now=observed.hold is None
        and not any(tag_holds(instance.hold, observed, memory) for instance in fleet.live),
        the_hung_instances_are_listed_as_unhealthy={
            instance.id for instance in fleet.live if instance.healthy is False
        }.issuperset(action.hung),
        every_survivor_is_listed_as_healthy=all(instance.healthy for instance in grouped),
        no_refresh_can_take_a_survivor=all(instance.group in calm for instance in grouped),
        no_health_check_needs_a_quorum=_checks_only_the_instance(settings, fleet),
        the_group_has_no_healthy_instance_to_spare=_wants_every_healthy_instance(fleet, observed),
    )


def check_quorum_remains(instances: tuple[InstanceId, ...], observed: Observation) -> tuple[str, ...]:
    """Require that a quorum, if one answers, does without the members on these instances."""
    members = observed.membership
    if not isinstance(members, Membership):
        return ()  # `_check_without_a_quorum` applies instead
    ending = [member for member in members.members if member.name in instances]
    return failing(
        the_other_voters_are_a_quorum=all(has_quorum_without(member, members, observed) for member in ending)
    )


def _given_up(action: LetGroupReplace, fleet: Fleet, reports: list[Report]) -> set[InstanceId]:
    """Return the reporting instances that are unhealthy and in service, and to which the grace applies."""
    unhealthy = {
        instance.id for instance in fleet.live if instance.healthy is False and instance.lifecycle == "InService"
    }
    if action.grace is None:
        return unhealthy & {report.instance for report in reports if report.volume is not None}
    return unhealthy if action.grace else set()


def _with_a_hook(fleet: Fleet, settings: AwsSettings) -> set[InstanceId]:
    groups = {group.name for group in settings.groups if group.has_terminating_hook is True}
    return {
        instance.id for instance in fleet.live if instance.group in groups or instance.lifecycle == "Terminating:Wait"
    }


def _recent_reports(action: LetGroupReplace, fleet: Fleet, observed: Observation) -> list[Report]:
    """Return the recent reports of the other live instances. `_check_without_a_quorum` rejects unknown reports."""
    others = {instance.id for instance in fleet.live}.difference(action.hung)
    recent = (filed.report for filed in known_or(observed.reports, ()) if filed.age_seconds < RECENT_SECONDS)
    return [report for report in recent if report.instance in others]


def _check_without_a_quorum(
    action: LetGroupReplace, fleet: Fleet, reports: list[Report], observed: Observation, memory: Memory
) -> tuple[str, ...]:
    """Require that only the named instances can bring the quorum back, and that the operator has given them up."""
    record = observed.head
    if (
        not isinstance(record, GenerationRecord)
        or isinstance(observed.reports, Unknown)
        or isinstance(observed.volumes, Unknown)
    ):
        return ("the newest generation, the reports or the kept volumes are unknown",)

    with_data = [report for report in reports if report.data is not ReportedData.NONE]
    heard = {report.instance for report in reports}
    staying = [instance for instance in fleet.live if not instance.terminating_or_in_warm_pool]
    unnamed = [instance for instance in staying if instance.id not in heard and instance.id not in action.hung]
    kept = {entry.instance for entry in observed.volumes if entry.is_in_use(record.generation)}.issuperset(action.hung)
    grace = timedelta(minutes=5 if kept else 0) if action.grace is None else action.grace
    since = memory.hung.unhealthy_since
    unhealthy = {instance.id for instance in fleet.live if instance.healthy is False}
    a_log_is_safe = any(_has_a_usable_log(report) for report in with_data if report.instance not in unhealthy)
    return failing(
        no_instance_has_a_leader_or_may_start_one=observed.me.instance in heard and all(map(_is_leaderless, reports)),
        the_others_cannot_elect_a_leader=not any(_has_its_quorum(report, with_data) for report in with_data),
        every_other_instance_reports=every(_is_excluded(instance.id, observed) for instance in unnamed),
        the_operator_allows_it=not action.hung or grace > timedelta(0),
        the_grace_has_passed=all(
            observed.now - since.get(instance_id, observed.now) >= grace for instance_id in action.hung
        ),
        they_were_silent_during_the_grace=all(
            filed.age_seconds >= grace.total_seconds()
            for filed in observed.reports
            if filed.report.instance in action.hung
        ),
        a_snapshot_is_overdue_if_nothing_else_shows_life=_missed_a_snapshot(action, observed),
        no_snapshot_has_left_the_archive_behind=_archive_kept_up(action, observed),
        a_source_to_recover_from_remains=kept or a_log_is_safe or _has_verified_snapshot(observed),
    )


def _missed_a_snapshot(action: LetGroupReplace, observed: Observation) -> Truth | bool:
    if not action.hung or action.snapshot_interval is None:
        return True
    seconds = action.snapshot_interval.total_seconds()
    return given(observed.snapshots, lambda listed: all(snapshot.age_seconds > seconds for snapshot in listed))


def _archive_kept_up(action: LetGroupReplace, observed: Observation) -> Truth | bool:
    """If the lack of chunks counts as silence, require that no member stored later entries long after the last one."""
    if not action.hung or action.archive_interval is None:
        return True
    margin_seconds = 3 * action.archive_interval.total_seconds() + RECENT_SECONDS

    def kept_up(archive: ArchiveEnd) -> Truth:
        youngest = archive.newest.age_seconds - margin_seconds
        none_came_later = given(
            observed.snapshots, lambda listed: all(snapshot.age_seconds >= youngest for snapshot in listed)
        )
        return none_came_later | exists(observed.manifest, lambda manifest: _shows_no_later_entry(manifest, archive))

    return exists(observed.log_archive, kept_up)


def _shows_no_later_entry(manifest: Manifest, archive: ArchiveEnd) -> bool:
    if not manifest.is_of_a_running_member:
        return True
    last = archive.header
    return last is not None and (manifest.raft_index == last.end.index or manifest.end < last.end)


def _is_excluded(name: InstanceId, observed: Observation) -> Truth:
    return given(observed.exclusions, lambda exclusions: any(exclusion.instance == name for exclusion in exclusions))


def _is_leaderless(report: Report) -> bool:
    return report.sight is LeaderView.LONG_LEADERLESS and report.seat is not InitialSlot.OPEN


def _has_its_quorum(report: Report, with_data: list[Report]) -> bool:
    voters = {member.id for member in report.members if not member.is_learner}
    return 2 * len(voters & {each.member_id for each in with_data if not each.parked}) > len(voters)


def _has_a_usable_log(report: Report) -> bool:
    has_entries = report.position is not None and report.position.last_index > 0
    return report.data is ReportedData.INTACT and not report.trouble and has_entries


def _has_verified_snapshot(observed: Observation) -> bool:
    if not isinstance(observed.manifest, Manifest) or not isinstance(observed.disk, Disk):
        return False
    manifest = observed.manifest
    is_too_old = given(observed.etcd_version, lambda version: not is_new_enough(version, manifest, observed))
    return manifest.sha256 in observed.disk.seeds and not is_too_old.proven


def _checks_only_the_instance(settings: AwsSettings, fleet: Fleet) -> bool:
    """Return whether every group is known to judge its instances by nothing but EC2, EBS and the agent's /livez."""
    harmless = {
        group.name
        for group in settings.groups
        if not group.health_checks & {"ELB", "VPC_LATTICE"}
        and not isinstance(group.checks, Unknown)
        and all(check.path == "/livez" for check in group.checks)
    }
    return {group.name for group in fleet.agent_groups} <= harmless


def _wants_every_healthy_instance(fleet: Fleet, observed: Observation) -> bool:
    own = {instance.group for instance in fleet.instances if instance.id == observed.me.instance}
    healthy = sum(
        instance.group in own and bool(instance.healthy) and not instance.terminating_or_in_warm_pool
        for instance in fleet.live
    )
    return any(
        group.name in own and not group.uncounted and healthy <= group.desired_capacity for group in fleet.groups
    )
