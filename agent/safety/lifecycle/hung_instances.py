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
    fleet, settings = observed.fleet, observed.aws_settings
    if not isinstance(fleet, Fleet) or isinstance(settings, Unknown) or memory.ec2.groups_read_at != observed.now:
        return ("the fleet, its groups or their settings were not read in this round",)
    terminating = {each.id for each in fleet.live if each.lifecycle in ("Terminating", "Terminating:Wait")}
    if isinstance(observed.membership, Membership):
        needed = {each.name for each in observed.membership.members if applies_commits(each.id, observed).proven}
        may_end = terminating & known_or(observed.terminating_agents, frozenset())
        failures: tuple[str, ...] = ()
    else:
        reports = _recent_reports(action, fleet, observed)
        needed = {each.instance for each in reports if each.data is not ReportedData.NONE}
        may_end = terminating | _given_up(action, fleet, reports)
        failures = _check_without_a_quorum(action, fleet, reports, observed, memory)
    at_risk = needed - (may_end & _with_a_hook(fleet, settings))
    grouped = [each for each in fleet.instances if each.id in at_risk and each.group is not None]
    calm = {each.name for each in settings.groups if each.refreshes == ()}
    return failures + failing(
        the_launching_hook_waits=fleet.lifecycle_of(observed.me.instance) == "Pending:Wait",
        no_hold_is_set_now=observed.hold is None
        and not any(tag_holds(each.hold, observed, memory) for each in fleet.live),
        the_hung_instances_are_listed_as_unhealthy={each.id for each in fleet.live if each.healthy is False}.issuperset(
            action.hung
        ),
        every_survivor_is_listed_as_healthy=all(each.healthy for each in grouped),
        no_refresh_can_take_a_survivor=all(each.group in calm for each in grouped),
        no_health_check_needs_a_quorum=_checks_only_the_instance(settings, fleet),
        the_group_has_no_healthy_instance_to_spare=_wants_every_healthy_instance(fleet, observed),
    )


def check_quorum_remains(instances: tuple[InstanceId, ...], observed: Observation) -> tuple[str, ...]:
    """Require that a quorum, if one answers, does without the members on these instances."""
    members = observed.membership
    if not isinstance(members, Membership):
        return ()  # `_check_without_a_quorum` applies instead
    ending = [each for each in members.members if each.name in instances]
    return failing(the_other_voters_are_a_quorum=all(has_quorum_without(each, members, observed) for each in ending))


def _given_up(action: LetGroupReplace, fleet: Fleet, reports: list[Report]) -> set[InstanceId]:
    """Return the reporting instances that are unhealthy and in service, and to which the grace applies."""
    unhealthy = {each.id for each in fleet.live if each.healthy is False and each.lifecycle == "InService"}
    if action.grace is None:
        return unhealthy & {each.instance for each in reports if each.volume is not None}
    return unhealthy if action.grace else set()


def _with_a_hook(fleet: Fleet, settings: AwsSettings) -> set[InstanceId]:
    groups = {each.name for each in settings.groups if each.has_terminating_hook is True}
    return {each.id for each in fleet.live if each.group in groups or each.lifecycle == "Terminating:Wait"}


def _recent_reports(action: LetGroupReplace, fleet: Fleet, observed: Observation) -> list[Report]:
    """Return the recent reports of the other live instances. `_check_without_a_quorum` rejects unknown reports."""
    others = {each.id for each in fleet.live}.difference(action.hung)
    recent = (each.report for each in known_or(observed.reports, ()) if each.age_seconds < RECENT_SECONDS)
    return [each for each in recent if each.instance in others]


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
    with_data = [each for each in reports if each.data is not ReportedData.NONE]
    heard = {each.instance for each in reports}
    staying = [each for each in fleet.live if not each.terminating_or_in_warm_pool]
    unnamed = [each for each in staying if each.id not in heard and each.id not in action.hung]
    kept = {each.instance for each in observed.volumes if each.is_in_use(record.generation)}.issuperset(action.hung)
    grace = timedelta(minutes=5 if kept else 0) if action.grace is None else action.grace
    since = memory.hung.unhealthy_since
    unhealthy = {each.id for each in fleet.live if each.healthy is False}
    a_log_is_safe = any(_has_a_usable_log(each) for each in with_data if each.instance not in unhealthy)
    return failing(
        no_instance_has_a_leader_or_may_start_one=observed.me.instance in heard and all(map(_is_leaderless, reports)),
        the_others_cannot_elect_a_leader=not any(_has_its_quorum(each, with_data) for each in with_data),
        every_other_instance_reports=every(_is_excluded(each.id, observed) for each in unnamed),
        the_operator_allows_it=not action.hung or grace > timedelta(0),
        the_grace_has_passed=all(observed.now - since.get(each, observed.now) >= grace for each in action.hung),
        they_were_silent_during_the_grace=all(
            each.age_seconds >= grace.total_seconds()
            for each in observed.reports
            if each.report.instance in action.hung
        ),
        a_snapshot_is_overdue_if_nothing_else_shows_life=_missed_a_snapshot(action, observed),
        no_snapshot_has_left_the_archive_behind=_archive_kept_up(action, observed),
        a_source_to_recover_from_remains=kept or a_log_is_safe or _has_verified_snapshot(observed),
    )


def _missed_a_snapshot(action: LetGroupReplace, observed: Observation) -> Truth | bool:
    if not action.hung or action.snapshot_interval is None:
        return True
    seconds = action.snapshot_interval.total_seconds()
    return given(observed.snapshots, lambda listed: all(each.age_seconds > seconds for each in listed))


def _archive_kept_up(action: LetGroupReplace, observed: Observation) -> Truth | bool:
    """If the lack of chunks counts as silence, require that no member stored later entries long after the last one."""
    if not action.hung or action.archive_interval is None:
        return True
    margin_seconds = 3 * action.archive_interval.total_seconds() + RECENT_SECONDS

    def kept_up(archive: ArchiveEnd) -> Truth:
        youngest = archive.newest.age_seconds - margin_seconds
        none_came_later = given(observed.snapshots, lambda listed: all(each.age_seconds >= youngest for each in listed))
        return none_came_later | exists(observed.manifest, lambda manifest: _shows_no_later_entry(manifest, archive))

    return exists(observed.log_archive, kept_up)


def _shows_no_later_entry(manifest: Manifest, archive: ArchiveEnd) -> bool:
    if not manifest.is_of_a_running_member:
        return True
    last = archive.header
    return last is not None and (manifest.raft_index == last.end.index or manifest.end < last.end)


def _is_excluded(name: InstanceId, observed: Observation) -> Truth:
    return given(observed.exclusions, lambda exclusions: any(each.instance == name for each in exclusions))


def _is_leaderless(report: Report) -> bool:
    return report.sight is LeaderView.LONG_LEADERLESS and report.seat is not InitialSlot.OPEN


def _has_its_quorum(report: Report, with_data: list[Report]) -> bool:
    voters = {each.id for each in report.members if not each.is_learner}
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
        and all(each.path == "/livez" for each in group.checks)
    }
    return {each.name for each in fleet.agent_groups} <= harmless


def _wants_every_healthy_instance(fleet: Fleet, observed: Observation) -> bool:
    own = {each.group for each in fleet.instances if each.id == observed.me.instance}
    healthy = sum(
        each.group in own and bool(each.healthy) and not each.terminating_or_in_warm_pool for each in fleet.live
    )
    return any(each.name in own and not each.uncounted and healthy <= each.desired_capacity for each in fleet.groups)
