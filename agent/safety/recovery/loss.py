"""The safety check of the proof that a quorum is lost for good, and of stopping a member to rescue its log."""

from __future__ import annotations

from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.bucket import generation
from agent.model.etcd.members import MemberEntry
from agent.model.ids import InstanceId
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.memory.roll_call import roll_call
from agent.model.observation import Observation
from agent.safety.handover import absent_unmanaged_members, no_unmanaged_member_may_serve
from agent.safety.recovery.former_members import only_former_members_are_dropped
from agent.safety.shared import seen
from agent.safety.shared.instances import long_unknown, missing_from_listing
from agent.safety.truth import exists, failing

RECENT_SECONDS = 60.0


def check_stop_for_rescue(observed: Observation, memory: Memory) -> tuple[str, ...]:
    reported = [report for report in reports_with_data(observed) if report.instance == observed.me.instance]
    return check_loss(observed, memory) + failing(
        no_quorum_answered=not seen.has_quorum(observed).proven, this_instance_has_reported_its_data=len(reported) == 1
    )


def check_loss(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that every instance has reported, none sees a leader, and no member list has a quorum with data."""
    if (
        not isinstance(observed.fleet, Fleet)
        or isinstance(observed.reports, Unknown)
        or isinstance(observed.exclusions, Unknown)
    ):
        return ("the fleet, the reports or the exclusions are unknown",)

    reports = {report.instance: report for report in current_reports(observed)}
    excluded = _excluded(observed.exclusions, observed.reports, observed)
    terminated = {instance.id for instance in observed.fleet.instances if instance.state is InstanceState.TERMINATED}
    gone = terminated | observed.fleet.ended_by_group | long_unknown(observed, memory) | excluded
    alive = _may_have_run_etcd(observed.fleet) - terminated
    named = _members_without_reported_data(excluded, observed, memory)
    may_start = [report.instance for report in reports.values() if report.seat is generation.InitialSlot.OPEN]
    drops_no_other = only_former_members_are_dropped(
        [*reports.values()], {*gone, *alive, *named}, observed.fleet, observed, memory
    )
    return failing(
        the_cluster_is_in_this_account_and_region=_is_at_home(named, {*excluded, *reports}, observed.fleet, observed),
        every_live_instance_has_reported=all(
            instance_id in reports or instance_id in excluded for instance_id in alive
        ),
        no_member_sees_a_leader=_had_no_leader_at_one_moment([*reports.values()], observed.fleet, observed.reports),
        every_member_is_accounted_for=all(name in gone or name in reports for name in named),
        only_former_members_are_dropped=drops_no_other,
        the_listing_is_complete=missing_from_listing(observed.fleet, observed, memory) <= gone | set(reports),
        every_kept_volume_is_reported=_has_every_volume(
            observed, {*excluded, *(report.volume for report in reports.values())}
        ),
        no_member_without_an_agent_may_serve=no_unmanaged_member_may_serve(excluded, observed, memory),
        no_initial_member_may_still_start=not may_start,
        no_member_list_still_has_a_quorum=not any(_has_a_quorum(each, observed) for each in _member_lists(observed)),
    )


def _may_have_run_etcd(fleet: Fleet) -> set[InstanceId]:
    """Return all instances, except those in a warm pool that takes none back from service."""
    reusing = {group.name for group in fleet.groups if group.takes_back}
    return {instance.id for instance in fleet.instances if not instance.in_warm_pool or instance.group in reusing}


def _member_lists(observed: Observation) -> list[tuple[MemberEntry, ...]]:
    """Return the list that each surviving member has applied, and the one that it would use after a restart."""
    return [members for report in reports_with_data(observed) for members in (report.members, report.restart_members)]


def _members_without_reported_data(excluded: set[InstanceId], observed: Observation, memory: Memory) -> set[str]:
    """Return the names of the listed members whose data is neither reported nor given up."""
    entries = [member for members in _member_lists(observed) for member in members]
    accounted = {report.member_id for report in reports_with_data(observed)}
    accounted |= absent_unmanaged_members(entries, excluded, observed, memory)
    accounted |= {member.id for member in entries if str(member.id) in excluded}
    return {member.name for member in entries if member.id not in accounted and member.name}


def _has_a_quorum(members: tuple[MemberEntry, ...], observed: Observation) -> bool:
    """Return whether a majority of this list's voters still has data, and can vote."""
    may_vote = {report.member_id for report in reports_with_data(observed) if not report.parked}
    voters = [member.id for member in members if not member.is_learner]
    return 2 * len(may_vote.intersection(voters)) > len(voters)


def _is_at_home(members: set[str], accounted: set[InstanceId], fleet: Fleet, observed: Observation) -> bool:
    """EC2 does not know the instances of another account or region. So without the location, its silence is no proof.

    The initial members count too, unless surviving data has a member list.
    """
    is_elsewhere = exists(observed.location, lambda location: observed.me.location not in (None, location))
    if is_elsewhere.is_known:
        return is_elsewhere.disproven
    if not isinstance(observed.head, generation.GenerationRecord):
        return False
    needed = (
        members
        if any(report.members for report in reports_with_data(observed))
        else {*members, *observed.head.founders}
    )
    return needed <= {*(instance.id for instance in fleet.instances), *fleet.ended_by_group, *accounted}


def _had_no_leader_at_one_moment(
    reports: list[generation.Report], fleet: Fleet, filed: tuple[generation.FiledReport, ...]
) -> bool:
    """The reports that give the same answer must make up that roll call by themselves."""
    answers = {report.roll_call for report in reports}
    called = roll_call(fleet, (each for each in filed if each.report.roll_call in answers))
    sights = {generation.LeaderView.LONG_LEADERLESS}
    listed = {entry.name for report in reports for entry in report.members}
    empty = (report for report in reports if report.data is generation.ReportedData.NONE)
    has_lost_data = any(report.instance in listed or report.member_id is not None for report in empty)
    if called and answers == {called} and not has_lost_data:
        sights.add(generation.LeaderView.LEADERLESS)
    return all(report.sight in sights for report in reports)


def _has_every_volume(observed: Observation, accounted: set[str | None]) -> bool:
    if isinstance(observed.volumes, Unknown) or not isinstance(observed.head, generation.GenerationRecord):
        return False
    in_use = [entry for entry in observed.volumes if not entry.retired and entry.generation == observed.head.generation]
    return all(entry.volume in accounted for entry in in_use)


def current_reports(observed: Observation) -> list[generation.Report]:
    """Return the recent reports of instances that are neither terminated nor excluded."""
    if (
        not isinstance(observed.fleet, Fleet)
        or isinstance(observed.reports, Unknown)
        or isinstance(observed.exclusions, Unknown)
    ):
        return []  # `check_loss` rejects this
    ended = {instance.id for instance in observed.fleet.instances if instance.state is InstanceState.TERMINATED}
    ended |= observed.fleet.ended_by_group | _excluded(observed.exclusions, observed.reports, observed)
    recent = [filed.report for filed in observed.reports if filed.age_seconds <= RECENT_SECONDS]
    return [report for report in recent if report.instance not in ended]


def reports_with_data(observed: Observation) -> list[generation.Report]:
    return [report for report in current_reports(observed) if report.data is not generation.ReportedData.NONE]


def _excluded(
    exclusions: tuple[generation.Exclusion, ...], filed: tuple[generation.FiledReport, ...], observed: Observation
) -> set[InstanceId]:
    """Return the excluded instances. An exclusion ends if a raft log has grown since, or the disks were rolled back."""
    if isinstance(observed.snapshots, Unknown):
        return set()
    for mark in observed.snapshots:
        if (
            mark.undone
            and isinstance(observed.head, generation.GenerationRecord)
            and mark.name.generation == observed.head.generation
        ):
            filed = tuple(each for each in filed if each.age_seconds <= mark.age_seconds)
            exclusions = tuple(
                exclusion
                for exclusion in exclusions
                if (observed.wall - exclusion.at).total_seconds() <= mark.age_seconds
            )
    positions = [each.report.position for each in filed if each.report.position is not None]
    longest = max(((position.last_term, position.last_index) for position in positions), default=(0, 0))
    return {
        exclusion.instance for exclusion in exclusions if (exclusion.known_to.term, exclusion.known_to.index) >= longest
    }
