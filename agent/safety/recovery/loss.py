"""The safety check of the proof that a quorum is lost for good, and of stopping a member to rescue its log.

A recovery replaces the cluster, so the old generation must never be able to elect a leader again. In short, the proof
is that every disk that may have data is reported or gone, no agent sees a leader, and the members that still have data
are no quorum of any survivor's member list.

`agent.decide.recovery.loss` has the whole argument and its six conditions. This module checks them again, with code of
its own, but not in every detail. For example, only the rule requires reports that are newer than the last termination,
and member lists without pending changes.

A member's name is its instance's ID, so the sets of names and of instances below can be compared.
"""

from math import inf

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
"""An older report does not describe the present. The rules use `report_max_age`, which is 20 s by default."""


def check_stop_for_rescue(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require the proof of loss before a surviving member's etcd stops.

    A stop that comes too early is costly: without a quorum, a restarted etcd would answer nothing.
    """
    own_reports = [report for report in reports_with_data(observed) if report.instance == observed.me.instance]
    return check_loss(observed, memory) + failing(
        no_quorum_answered=not seen.has_quorum(observed).proven,
        this_instance_has_reported_its_data=len(own_reports) == 1,
    )


def check_loss(observed: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that every instance has reported, none sees a leader, and no member list has a quorum with data."""
    if (
        not isinstance(observed.fleet, Fleet)
        or isinstance(observed.reports, Unknown)
        or isinstance(observed.exclusions, Unknown)
    ):
        return ("the fleet, the reports or the exclusions are unknown",)

    # Sort the instances. One that is `alive` must report or be excluded. That includes one that is stopped or shutting
    # down, because it may return, or still serve. One that is `gone` cannot bring its member back.
    fleet = observed.fleet
    reports = {report.instance: report for report in current_reports(observed)}
    excluded = _excluded(observed.exclusions, observed.reports, observed)
    terminated = {instance.id for instance in fleet.instances if instance.state is InstanceState.TERMINATED}
    gone = terminated | fleet.ended_by_group | long_unknown(observed, memory) | excluded
    alive = _may_have_run_etcd(fleet) - terminated

    # A survivor may list a member whose data no instance reports. That member's instance must be gone, or must report.
    # The members that only older documents list have a check of their own.
    listed_without_data = _members_without_reported_data(excluded, observed, memory)
    covered_here = {*gone, *alive, *listed_without_data}
    drops_only_former = only_former_members_are_dropped([*reports.values()], covered_here, fleet, observed, memory)

    # An open slot means that an initial member may still make its first start, and so could restore the quorum.
    may_start = [report.instance for report in reports.values() if report.seat is generation.InitialSlot.OPEN]
    reported_volumes = (report.volume for report in reports.values())
    candidates = [report for report in reports_with_data(observed) if not report.parked]  # parked data does not run
    has_an_electable_list = any(_has_a_quorum(members, observed) for members in _member_lists(candidates))
    is_at_home = _is_at_home(listed_without_data, {*excluded, *reports}, fleet, observed)
    return failing(
        the_cluster_is_in_this_account_and_region=is_at_home,
        every_live_instance_has_reported=all(instance in reports or instance in excluded for instance in alive),
        no_member_sees_a_leader=_had_no_leader_at_one_moment([*reports.values()], fleet, observed.reports),
        every_member_is_accounted_for=all(name in gone or name in reports for name in listed_without_data),
        only_former_members_are_dropped=drops_only_former,
        the_listing_is_complete=missing_from_listing(fleet, observed, memory) <= gone | set(reports),
        every_kept_volume_is_reported=_has_every_volume(observed, {*excluded, *reported_volumes}),
        no_member_without_an_agent_may_serve=no_unmanaged_member_may_serve(excluded, observed, memory),
        no_initial_member_may_still_start=not may_start,
        no_member_list_still_has_a_quorum=not has_an_electable_list,
    )


def _may_have_run_etcd(fleet: Fleet) -> set[InstanceId]:
    """Return all instances, except those in a warm pool that cannot have a former member's disk.

    A pool can have one only if it `takes_back` instances from service on a scale-in.
    """
    reusing = {group.name for group in fleet.groups if group.takes_back}
    return {instance.id for instance in fleet.instances if not instance.in_warm_pool or instance.group in reusing}


def _member_lists(survivors: list[generation.Report]) -> list[tuple[MemberEntry, ...]]:
    """Return the list that each surviving member has applied, and the one that it would use after a restart."""
    return [members for report in survivors for members in (report.members, report.restart_members)]


def _members_without_reported_data(excluded: set[InstanceId], observed: Observation, memory: Memory) -> set[str]:
    """Return the names of the members that a survivor lists, and whose data no instance reports.

    Members that are excluded by their ID, unmanaged ones that are known to be absent, and unnamed ones are left out.
    """
    entries = [member for members in _member_lists(reports_with_data(observed)) for member in members]
    accounted = {report.member_id for report in reports_with_data(observed)}
    accounted |= absent_unmanaged_members(entries, excluded, observed, memory)
    accounted |= {member.id for member in entries if str(member.id) in excluded}
    return {member.name for member in entries if member.id not in accounted and member.name}


def _has_a_quorum(members: tuple[MemberEntry, ...], observed: Observation) -> bool:
    """Return whether a majority of this list's voters still has data, and can vote."""
    # Parked data starts only after a quorum has answered, so it cannot help to form one.
    may_vote = {report.member_id for report in reports_with_data(observed) if not report.parked}
    voters = [member.id for member in members if not member.is_learner]
    return 2 * len(may_vote.intersection(voters)) > len(voters)


def _is_at_home(members: set[str], accounted: set[InstanceId], fleet: Fleet, observed: Observation) -> bool:
    """Return False if the cluster may run in another account or region, from which all its instances look gone.

    `members` are the names of the listed members whose data is not reported. `accounted` has the instances that report
    or are excluded.

    If the bucket is known to name no location, this returns True. Only the rule then looks for a cluster elsewhere.
    """
    # `me.location` is None on an operator's machine, which counts as being at the cluster's location.
    is_elsewhere = exists(observed.location, lambda location: observed.me.location not in (None, location))
    if is_elsewhere.is_known:
        return is_elsewhere.disproven

    # The location could not be read, so this EC2 may be the wrong one. AWS must then show that it knows each of
    # `members` that is not accounted for. Without any member list, the same holds for the initial members.
    if not isinstance(observed.head, generation.GenerationRecord):
        return False
    has_member_list = any(report.members for report in reports_with_data(observed))
    needed = members if has_member_list else {*members, *observed.head.founders}
    return needed <= {*(instance.id for instance in fleet.instances), *fleet.ended_by_group, *accounted}


def _had_no_leader_at_one_moment(
    reports: list[generation.Report], fleet: Fleet, all_filed: tuple[generation.FiledReport, ...]
) -> bool:
    """Return whether the reports cover one moment without a leader.

    They do if every agent has seen no leader for the whole grace period. A shorter time is enough if all have answered
    the same roll call (`agent.model.memory.roll_call`).
    """
    # Compute the roll call again, from only those reports that have answered it. So the old report of an excluded
    # instance cannot complete a roll call that it never answered.
    answers = {report.roll_call for report in reports}
    called = roll_call(fleet, (filed for filed in all_filed if filed.report.roll_call in answers))

    # A roll call relies on EC2's listing, which may lag. Say D joins, and then A loses its data on a live instance. A's
    # report can show that loss while the listing still lacks D. So that case needs the whole grace period.
    listed = {entry.name for report in reports for entry in report.members}
    empty = (report for report in reports if report.data is generation.ReportedData.NONE)
    has_lost_data = any(report.instance in listed or report.member_id is not None for report in empty)

    # `sight` is LONG_LEADERLESS once an agent has seen no leader for the grace period, and LEADERLESS before.
    accepted_views = {generation.LeaderView.LONG_LEADERLESS}
    if called and answers == {called} and not has_lost_data:
        accepted_views.add(generation.LeaderView.LEADERLESS)
    return all(report.sight in accepted_views for report in reports)


def _has_every_volume(observed: Observation, accounted: set[str | None]) -> bool:
    """Return whether each kept volume that the ledger has in use in this generation is among these IDs.

    A volume that no instance reports may have the only copy of an acknowledged write.
    """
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
    """Return the current reports of the surviving members. Damaged data counts, because an operator may repair it."""
    return [report for report in current_reports(observed) if report.data is not generation.ReportedData.NONE]


def _excluded(
    exclusions: tuple[generation.Exclusion, ...], reports: tuple[generation.FiledReport, ...], observed: Observation
) -> set[InstanceId]:
    """Return the IDs of the instances, volumes and members whose exclusion is still in force.

    An exclusion applies to one loss of quorum. It ends if a raft log has grown since, or the disks were rolled back.
    """
    # Without the snapshots, a rollback cannot be ruled out. It is safe to ignore exclusions: the proof only waits.
    if isinstance(observed.snapshots, Unknown):
        return set()

    # A rollback marks snapshots as undone. Exclusions and reports from before the last mark are of another history.
    # Marking a snapshot renews its age, so the age of an undone snapshot is that of its mark.
    head = observed.head
    undone = [snapshot for snapshot in observed.snapshots if snapshot.undone]
    mark_ages = [
        snapshot.age_seconds
        for snapshot in undone
        if isinstance(head, generation.GenerationRecord) and snapshot.name.generation == head.generation
    ]
    max_age = min(mark_ages, default=inf)
    recent = [exclusion for exclusion in exclusions if (observed.wall - exclusion.at).total_seconds() <= max_age]
    positions = [filed.report.position for filed in reports if filed.age_seconds <= max_age]

    # `known_to` is the end of the longest log when the exclusion was given. Only a leader makes a log longer.
    ends = ((position.last_term, position.last_index) for position in positions if position is not None)
    longest = max(ends, default=(0, 0))
    return {
        exclusion.instance for exclusion in recent if (exclusion.known_to.term, exclusion.known_to.index) >= longest
    }
