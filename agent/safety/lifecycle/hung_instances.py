"""Safety checks for completing a launching hook without a member, after which the group terminates an instance.

A group that launches first terminates an unhealthy instance only once its replacement is in service. But the
replacement cannot become a member while that instance hangs. So the replacement's agent completes its launching hook
without a member (`agent.decide.lifecycle.hung_instances`). These checks run on that replacement.

The action names the hung instances, but the group chooses which instance goes. So the checks require two things:

- The group has no reason to choose a *survivor*, an instance with needed data (`check_let_group_replace`).
- The hung instances can be spared. With a quorum, the other voters suffice (`check_quorum_remains`). Without one, they
  have shown no sign of life for the grace, and a source for the recovery remains (`_check_without_a_quorum`).

`action.hung` has the unhealthy instances that may have data. It is empty if the unhealthy instance is known to have
none, and is only in the way of a kept volume. The conditions on the grace and on overdue backups then pass.

`action.grace` is the setting `autoscaling.hung_grace`: how long instances must hang before their disks are given up
without a quorum. Zero means never. None means `KEPT_VOLUME_GRACE` if all hung ones have kept volumes, and else never.
"""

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
from agent.safety.recovery.next_generation import is_new_enough, is_too_new
from agent.safety.shared.members import applies_commits, has_quorum_without
from agent.safety.truth import Truth, every, exists, failing, given

KEPT_VOLUME_GRACE = timedelta(minutes=5)
LOG_ROOM = 96 << 20  # the bytes that a restore needs beside the fetched snapshot


def check_let_group_replace(action: LetGroupReplace, observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that the group can terminate only a hung instance, an empty one, or one that its own agent protects."""
    fleet = observed.fleet
    settings = observed.aws_settings
    if not isinstance(fleet, Fleet) or isinstance(settings, Unknown) or memory.ec2.groups_read_at != observed.now:
        return ("the fleet, its groups or their settings were not read in this round",)

    # 1. `needed` has the instances with needed data. With a quorum, those are the instances whose members work.
    #    Without a quorum, they are all that report data.
    #    `may_end` has the instances that the group may terminate even if they are needed, because their agents run and
    #    can delay that. They are terminating already or, without a quorum, have woken up from a hang (`_given_up`).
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

    # 2. An instance of `may_end` is safe only with a terminating hook, which its agent keeps waiting until the data is
    #    saved. The other needed instances are the survivors. One that is in no group cannot be terminated by a group.
    at_risk = needed - (may_end & _with_a_hook(fleet, settings))
    survivors = [instance for instance in fleet.instances if instance.id in at_risk and instance.group is not None]

    # 3. The group must have no reason to take a survivor: by its health, a refresh, a health check or a scale-in.
    #    The hold must be from this round, so an unknown one fails. A hold tag on any instance counts.
    groups_without_refresh = {group.name for group in settings.groups if group.refreshes == ()}
    unhealthy = {instance.id for instance in fleet.live if instance.healthy is False}
    has_hold_tag = any(tag_holds(instance.hold, observed, memory) for instance in fleet.live)
    return failures + failing(
        the_launching_hook_waits=fleet.lifecycle_of(observed.me.instance) == "Pending:Wait",
        no_hold_is_set_now=observed.hold is None and not has_hold_tag,
        the_hung_instances_are_listed_as_unhealthy=unhealthy.issuperset(action.hung),
        every_survivor_is_listed_as_healthy=all(instance.healthy for instance in survivors),
        no_refresh_can_take_a_survivor=all(instance.group in groups_without_refresh for instance in survivors),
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
    """Return the unhealthy instances in service that the settings would give up if they hung.

    The caller looks here for a member that has woken up from a hang. Its group still lists it as unhealthy, and may
    terminate it. That is accepted only if the settings would have accepted it during the hang.
    """
    unhealthy = {
        instance.id for instance in fleet.live if instance.healthy is False and instance.lifecycle == "InService"
    }
    if action.grace is None:  # by default, the grace applies only to instances with a kept volume
        return unhealthy & {report.instance for report in reports if report.volume is not None}
    return unhealthy if action.grace else set()


def _with_a_hook(fleet: Fleet, settings: AwsSettings) -> set[InstanceId]:
    """Return the instances whose termination waits for a lifecycle hook that their agents handle.

    The state `Terminating:Wait` is not enough: the hook may be that of other software, which no agent keeps waiting.
    """
    groups = {group.name for group in settings.groups if group.has_terminating_hook is True}
    return {instance.id for instance in fleet.live if instance.group in groups}


def _recent_reports(action: LetGroupReplace, fleet: Fleet, observed: Observation) -> list[Report]:
    """Return the recent reports of the live instances that do not hang.

    Unknown reports give an empty list here, and `_check_without_a_quorum` rejects them.
    """
    others = {instance.id for instance in fleet.live}.difference(action.hung)
    recent = (filed.report for filed in known_or(observed.reports, ()) if filed.age_seconds < RECENT_SECONDS)
    return [report for report in recent if report.instance in others]


def _check_without_a_quorum(
    action: LetGroupReplace, fleet: Fleet, reports: list[Report], observed: Observation, memory: Memory
) -> tuple[str, ...]:
    """Require that only the hung instances could bring the quorum back, and that they may be given up.

    This is the dangerous case, because their termination can delete a majority of the disks. `reports` are the recent
    reports of the other instances. `observed.reports` also has old ones, and those of the hung instances.
    """
    record = observed.head
    if (
        not isinstance(record, GenerationRecord)
        or isinstance(observed.reports, Unknown)
        or isinstance(observed.volumes, Unknown)
    ):
        return ("the newest generation, the reports or the kept volumes are unknown",)

    # 1. Only the hung instances block the proof of loss: every other instance has reported, or is excluded.
    with_data = [report for report in reports if report.data is not ReportedData.NONE]
    reporting = {report.instance for report in reports}
    staying = [instance for instance in fleet.live if not instance.terminating_or_in_warm_pool]
    silent = [instance for instance in staying if instance.id not in reporting and instance.id not in action.hung]
    are_leaderless = observed.me.instance in reporting and all(map(_is_leaderless, reports))
    failures = failing(
        no_instance_has_a_leader_or_may_start_one=are_leaderless,
        the_others_cannot_elect_a_leader=not any(_has_its_quorum(report, with_data) for report in with_data),
        every_other_instance_reports=every(_is_excluded(instance.id, observed) for instance in silent),
    )

    # 2. The grace is switched on, and has passed without a report from a hung instance. An instance that this agent
    #    has not yet seen as unhealthy counts as unhealthy for no time.
    with_kept_volume = {entry.instance for entry in observed.volumes if entry.is_in_use(record.generation)}
    all_are_kept = with_kept_volume.issuperset(action.hung)
    default_grace = KEPT_VOLUME_GRACE if all_are_kept else timedelta(0)
    grace = default_grace if action.grace is None else action.grace
    unhealthy_for = [observed.now - memory.hung.unhealthy_since.get(name, observed.now) for name in action.hung]
    report_ages = [filed.age_seconds for filed in observed.reports if filed.report.instance in action.hung]
    failures += failing(
        the_operator_allows_it=not action.hung or grace > timedelta(0),
        the_grace_has_passed=all(duration >= grace for duration in unhealthy_for),
        they_were_silent_during_the_grace=all(age_seconds >= grace.total_seconds() for age_seconds in report_ages),
    )

    # 3. Their backups have ceased too. Members that are only cut off from this instance would still store some.
    #    The rule has judged that by the log archive if that is in use, and else by the snapshots. The action has the
    #    interval of only that kind of backup, and the condition for the other kind passes.
    failures += failing(
        a_snapshot_is_overdue_if_nothing_else_shows_life=_missed_a_snapshot(action, observed),
        no_snapshot_has_left_the_archive_behind=_archive_kept_up(action, observed),
    )

    # 4. Something is left to recover from. A log on an unhealthy instance does not count: the group may take that too.
    unhealthy = {instance.id for instance in fleet.live if instance.healthy is False}
    a_log_is_safe = any(_has_a_usable_log(report) for report in with_data if report.instance not in unhealthy)
    return failures + (() if all_are_kept or a_log_is_safe else _check_snapshot(observed))


def _missed_a_snapshot(action: LetGroupReplace, observed: Observation) -> Truth | bool:
    """Return whether no snapshot was stored for a whole interval.

    It passes if the log archive is in use, because the action then has no `snapshot_interval`.
    """
    if not action.hung or action.snapshot_interval is None:
        return True
    seconds = action.snapshot_interval.total_seconds()
    return given(observed.snapshots, lambda listed: all(snapshot.age_seconds > seconds for snapshot in listed))


def _archive_kept_up(action: LetGroupReplace, observed: Observation) -> Truth | bool:
    """Return whether the log archive worked until the outage, so that its lack of new chunks shows a hang.

    An archive that broke earlier has no new chunks either, although the members may serve. The sign of that is a
    snapshot that was stored well after the last chunk, and has entries that the archive lacks.

    It passes if the log archive is not in use, because the action then has no `archive_interval`.
    """
    if not action.hung or action.archive_interval is None:
        return True

    # A working archive can pause for three intervals and some seconds, until a standby has taken the shipping over.
    margin_seconds = 3 * action.archive_interval.total_seconds() + RECENT_SECONDS

    def kept_up(archive: ArchiveEnd) -> Truth:
        # Either no snapshot is younger than the last chunk by more than the margin, or the newest has nothing new.
        least_age_seconds = archive.newest.age_seconds - margin_seconds
        none_came_later = given(
            observed.snapshots, lambda listed: all(snapshot.age_seconds >= least_age_seconds for snapshot in listed)
        )
        return none_came_later | exists(observed.manifest, lambda manifest: _shows_no_later_entry(manifest, archive))

    return exists(observed.log_archive, kept_up)


def _shows_no_later_entry(manifest: Manifest, archive: ArchiveEnd) -> bool:
    """Return whether this snapshot is no sign that the cluster has written beyond the archive's end."""
    # A rescue or a replay is made during the outage, so its late date shows no running member.
    if not manifest.is_of_a_running_member:
        return True
    # The snapshot ends at the last chunk's index, as in an idle cluster, or before it. An unknown header fails.
    last = archive.header
    return last is not None and (manifest.raft_index == last.end.index or manifest.end < last.end)


def _is_excluded(name: InstanceId, observed: Observation) -> Truth:
    return given(observed.exclusions, lambda exclusions: any(exclusion.instance == name for exclusion in exclusions))


def _is_leaderless(report: Report) -> bool:
    """Return whether the instance has seen no leader for `leaderless_grace`, and cannot start as an initial member."""
    return report.sight is LeaderView.LONG_LEADERLESS and report.seat is not InitialSlot.OPEN


def _has_its_quorum(report: Report, with_data: list[Report]) -> bool:
    """Return whether the reporting instances could elect a leader by this report's member list.

    They could if a majority of its voters has data. Parked data starts only beside a quorum, so it is neither a vote
    nor a candidate.
    """
    voters = {member.id for member in report.members if not member.is_learner}
    votes = voters & {other.member_id for other in with_data if not other.parked}
    return not report.parked and 2 * len(votes) > len(voters)


def _has_a_usable_log(report: Report) -> bool:
    """Return whether a rescue could make a source from this member's raft log."""
    has_entries = report.position is not None and report.position.last_index > 0
    return report.data is ReportedData.INTACT and not report.trouble and has_entries


def _check_snapshot(observed: Observation) -> tuple[str, ...]:
    """Require that this agent has fetched and verified the newest snapshot, and that this instance can start on it."""
    manifest, disk = observed.manifest, observed.disk
    # `seeds` has the digests of the verified files on this disk.
    if not isinstance(manifest, Manifest) or not isinstance(disk, Disk) or manifest.sha256 not in disk.seeds:
        return failing(a_source_to_recover_from_remains=False)

    # A restore drops the free pages. If the file was not measured, its whole size counts.
    measured = [size.used_bytes for size in disk.source_sizes if size.sha256 == manifest.sha256]
    used_bytes = min(measured, default=manifest.size_bytes)
    # A cluster that had a NOSPACE alarm loses nothing by coming back full: it serves reads and deletes again.
    was_full = any(size.was_full for size in disk.source_sizes if size.sha256 == manifest.sha256)

    # Only what is known counts against the snapshot, as in the check of a recovery's record.
    is_too_old = given(observed.etcd_version, lambda version: not is_new_enough(version, manifest, observed))
    skips_a_line = given(observed.etcd_version, lambda version: is_too_new(version, manifest, observed))
    has_a_fault = given(observed.installation, lambda own: bool(own.problem))
    lacks_space = given(observed.installation, lambda own: own.free_bytes is not None and own.free_bytes < LOG_ROOM)
    fills_the_quota = given(observed.installation, lambda own: used_bytes >= own.quota_bytes)
    return failing(
        the_local_etcd_can_read_the_snapshot=not is_too_old.proven and not skips_a_line.proven,
        this_instance_can_restore=not has_a_fault.proven,
        the_disk_has_room_for_a_raft_log=not lacks_space.proven,
        the_snapshot_fits_the_quota=was_full or not fills_the_quota.proven,
    )


def _checks_only_the_instance(settings: AwsSettings, fleet: Fleet) -> bool:
    """Return whether every group is known to judge its instances by nothing but EC2, EBS and the agent's /livez.

    Other checks, such as a load balancer's, fail without a quorum. The group would then terminate the survivors too.
    """
    # `health_checks` are the group's own kinds of check, and `checks` are EC2's application status checks.
    harmless = {
        group.name
        for group in settings.groups
        if not group.health_checks & {"ELB", "VPC_LATTICE"}
        and not isinstance(group.checks, Unknown)
        and all(check.path == "/livez" for check in group.checks)
    }
    return {group.name for group in fleet.agent_groups} <= harmless


def _wants_every_healthy_instance(fleet: Fleet, observed: Observation) -> bool:
    """Return whether this instance's group has no more healthy instances than it wants, and so will not scale in."""
    own_group = {instance.group for instance in fleet.instances if instance.id == observed.me.instance}  # one, or none
    staying = (instance for instance in fleet.live if not instance.terminating_or_in_warm_pool)
    healthy_count = sum(instance.group in own_group and bool(instance.healthy) for instance in staying)
    return any(
        group.name in own_group and not group.uncounted and healthy_count <= group.desired_capacity
        for group in fleet.groups
    )
