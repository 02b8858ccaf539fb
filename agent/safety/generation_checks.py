"""Safety checks for the most dangerous steps: writing a generation record, and stopping a member to rescue its log.

Like those in `agent.safety.checks`, they follow from the guarantees and share no code with the rules.
"""

from __future__ import annotations

from collections.abc import Iterable
from datetime import timedelta

from agent.model.aws.fleet import Fleet, InstanceState
from agent.model.aws.partial_listing import Unlisted
from agent.model.bucket.generation import (
    Exclusion,
    FiledReport,
    GenerationRecord,
    InitialSlot,
    LeaderView,
    Report,
    ReportedData,
)
from agent.model.bucket.snapshot import Manifest
from agent.model.decision.tasks import TaskEnded
from agent.model.etcd.versions import number_of
from agent.model.host.disk import Data, Disk, Identity
from agent.model.ids import InstanceId
from agent.model.known import Unknown
from agent.model.memory import Memory
from agent.model.memory.expected_instances import Standing
from agent.model.observation import BucketSound, Observation
from agent.safety.best_source import check_best_source
from agent.safety.failing import failing
from agent.safety.handover_checks import absent_unmanaged_members, no_unmanaged_member_may_serve
from agent.safety.revision_checks import begins_above_known_revisions

RECENT_SECONDS = 60.0


def long_unknown(o: Observation, memory: Memory) -> set[InstanceId]:
    """Return the instances that EC2 has not known for five minutes, with an answer in each of those minutes."""
    return _unknown_for_five_minutes(o.fleet.unheard_of, o, memory) if isinstance(o.fleet, Fleet) else set()


def _unknown_for_five_minutes(names: Iterable[InstanceId], o: Observation, memory: Memory) -> set[InstanceId]:
    ages = [(o.now - at) / timedelta(minutes=1) for at in memory.ec2.listed_at]
    answered = all(any(minute <= age <= minute + 1 for age in ages) for minute in range(5))
    unknown = names if answered else ()
    return {name for name in unknown if o.now - memory.ec2.ended_since.get(name, o.now) >= timedelta(minutes=5)}


def _missing_from_listing(fleet: Fleet, o: Observation, memory: Memory) -> set[InstanceId]:
    """Return the expected instances that the listing lacks, until EC2 has not known them for five minutes."""
    earlier = {name for name, each in memory.recovery.expected.items() if each.standing is not Standing.RULED_OUT}
    grouped = {name for name, state in fleet.undescribed if not state.startswith("Warmed:")}
    lacking = (earlier | grouped) - {each.id for each in fleet.instances}
    return lacking - _unknown_for_five_minutes(lacking, o, memory)


def is_not_superseded(identity: Identity, o: Observation, memory: Memory) -> bool:
    """Return whether nothing shows a successor of this generation. Without its record, the others must be asked."""
    if isinstance(o.head, Unknown):
        return True
    if o.head is not None and o.head.generation >= identity.generation:
        return o.head.generation == identity.generation
    reported = [0] if isinstance(o.reports, Unknown) else [each.report.generation or 0 for each in o.reports]
    alone = o.other_clusters == {} and max(reported, default=0) <= identity.generation
    is_own = identity.instance == o.me.instance
    return alone and is_own and (o.head is None or _serves_no_other(o.head, identity, o, memory))


def _serves_no_other(older: GenerationRecord, identity: Identity, o: Observation, memory: Memory) -> bool:
    """Return whether the older record is no new cluster's: by a quorum, a snapshot, or every instance's report."""
    if not isinstance(o.membership, Unknown) and o.membership.cluster_id == identity.cluster_id:
        return True
    listed = (memory.snapshots.listed or ()) if isinstance(o.snapshots, Unknown) else o.snapshots
    if any(each.name.generation == identity.generation for each in listed):
        return True
    fleet = o.fleet if isinstance(o.fleet, Fleet) else memory.ec2.fleet
    if fleet is None or isinstance(o.reports, Unknown):
        return False
    ours = {each.report.instance for each in o.reports if each.report.generation == identity.generation}
    cleared = {o.me.instance} | ours | {each.report.instance for each in o.reports}.difference(older.founders)
    return all(each.id in cleared or each.group in fleet.agentless for each in fleet.live)


def check_create_generation(record: GenerationRecord, o: Observation, memory: Memory) -> tuple[str, ...]:
    if isinstance(o.reports, Unknown):
        return ("the reports are unknown",)
    reported = {each.report.instance: each.report.peer_url for each in o.reports}
    always = failing(
        the_bucket_honours_preconditions=isinstance(o.bucket, BucketSound),
        there_is_an_initial_member=len(record.founders) > 0,
        every_initial_member_has_reported=all(reported.get(name) == url for name, url in record.founders.items()),
    )
    return always + (_check_first(record, o, memory) if o.head is None else _check_successor(record, o, memory))


def _check_first(record: GenerationRecord, o: Observation, memory: Memory) -> tuple[str, ...]:
    fleet = memory.ec2.fleet if isinstance(o.fleet, Unknown) else o.fleet
    assert not isinstance(o.reports, Unknown)
    return failing(
        there_is_no_generation=record.generation == 1 and record.seed is None,
        there_are_no_snapshots=o.snapshots == (),
        the_desired_capacity_is_known=fleet is None or not any(each.uncounted for each in fleet.agent_groups),
        ec2_lists_the_whole_fleet=not isinstance(o.fleet, Unlisted) and memory.ec2.described is None,
        the_listing_is_complete=fleet is None or not _missing_from_listing(fleet, o, memory),
        no_instance_reports_data=not any(_holds_data(each, fleet) for each in o.reports),
        no_etcd_runs_in_the_fleet=o.listening == frozenset(),
        this_disk_has_no_data=isinstance(o.disk, Disk) and o.disk.data is not Data.PRESENT,
    )


def _check_successor(record: GenerationRecord, o: Observation, memory: Memory) -> tuple[str, ...]:
    """Replace only a generation that can never come back, and never from less data than has survived."""
    if not isinstance(o.head, GenerationRecord) or isinstance(o.reports, Unknown):
        return ("the previous generation is unknown",)
    listed = () if isinstance(o.snapshots, Unknown) else o.snapshots  # `check_best_source` rejects an unknown listing
    never_had_data = (
        o.formed is None and o.head.seed is None and _no_quorum_started(o.head, o) and not _reports_with_data(o)
    )
    return (
        _check_loss(o, memory)
        + check_best_source(record, _reports_with_data(o), o, memory)
        + failing(
            the_record_is_for_the_next_generation=record.generation == (o.head.filed_as or o.head.generation) + 1,
            no_later_generation_has_run=all(each.name.generation <= o.head.generation for each in listed),
            no_data_is_replaced_by_an_empty_cluster=record.seed is not None or never_had_data,
            initial_members_can_read_the_source=all(_can_read(o, each, record) for each in _current_reports(o)),
            no_revision_is_repeated=begins_above_known_revisions(record, o),
            the_source_snapshot_was_verified=record.seed is None or record.seed.sha256 in _verified_digests(o),
        )
    )


def _no_quorum_started(lost: GenerationRecord, o: Observation) -> bool:
    """Return whether at least half of the initial members have no claim, or report that etcd never ran on theirs."""
    if isinstance(o.claims, Unknown) or isinstance(o.reports, Unknown):
        return False
    gave_up = [each.report.instance for each in o.reports if each.report.never_started]
    claimed = [each.instance for each in o.claims]
    absent = [name for name in lost.founders if name not in claimed or name in gave_up]
    return 2 * len(absent) >= len(lost.founders) > 0


def _can_read(o: Observation, report: Report, record: GenerationRecord) -> bool:
    """Return False for an initial member whose etcd has an older minor version than the source snapshot."""
    manifest = o.manifest
    if report.instance not in record.founders or not isinstance(manifest, Manifest) or record.seed is None:
        return True
    is_source = record.seed.manifest == manifest.name.manifest_key
    return not is_source or is_new_enough(report.etcd_version, manifest, o)


def is_new_enough(etcd_version: str, manifest: Manifest, o: Observation) -> bool:
    """Return whether this etcd has the minor version that the manifest or the fetched file names, or a newer one."""
    in_file = dict(o.disk.source_versions).get(manifest.sha256, "") if isinstance(o.disk, Disk) else ""
    installed, named, stored = map(number_of, (etcd_version, manifest.etcd_version, in_file))
    return installed is None or named is None or installed[:2] >= min(named, stored or named)[:2]


def _verified_digests(o: Observation) -> set[str]:
    """Return the digests of the snapshots that were rescued, or that this agent has fetched and verified."""
    manifests = [o.manifest, o.work.manifest if isinstance(o.work, TaskEnded) else None]
    made = {each.sha256 for each in manifests if isinstance(each, Manifest) and each.rescued is not None}
    return made | (set(o.disk.seeds) if isinstance(o.disk, Disk) else set())


def check_stop_for_rescue(o: Observation, memory: Memory) -> tuple[str, ...]:
    reported = [each for each in _reports_with_data(o) if each.instance == o.me.instance]
    return _check_loss(o, memory) + failing(
        no_quorum_answered=isinstance(o.membership, Unknown), this_instance_has_reported_its_data=len(reported) == 1
    )


def _current_reports(o: Observation) -> list[Report]:
    """Return the recent reports of instances that are neither terminated nor excluded."""
    if not isinstance(o.fleet, Fleet) or isinstance(o.reports, Unknown) or isinstance(o.exclusions, Unknown):
        return []
    ended = {each.id for each in o.fleet.instances if each.state is InstanceState.TERMINATED}
    ended |= o.fleet.ended_by_group | _excluded(o.exclusions, o.reports, o)
    recent = [each.report for each in o.reports if each.age_seconds <= RECENT_SECONDS]
    return [each for each in recent if each.instance not in ended]


def _excluded(exclusions: tuple[Exclusion, ...], filed: tuple[FiledReport, ...], o: Observation) -> set[InstanceId]:
    """Return the excluded instances. An exclusion ends if a raft log has grown since, or the disks were rolled back."""
    if isinstance(o.snapshots, Unknown):
        return set()
    for mark in o.snapshots:
        if mark.undone and isinstance(o.head, GenerationRecord) and mark.name.generation == o.head.generation:
            filed = tuple(each for each in filed if each.age_seconds <= mark.age_seconds)
            exclusions = tuple(each for each in exclusions if (o.wall - each.at).total_seconds() <= mark.age_seconds)
    positions = [each.report.position for each in filed if each.report.position is not None]
    longest = max(((each.last_term, each.last_index) for each in positions), default=(0, 0))
    return {each.instance for each in exclusions if (each.known_to.term, each.known_to.index) >= longest}


def _reports_with_data(o: Observation) -> list[Report]:
    return [each for each in _current_reports(o) if each.data is not ReportedData.NONE]


def _check_loss(o: Observation, memory: Memory) -> tuple[str, ...]:
    """Require that every instance has reported, none sees a leader, and no member list has a quorum with data."""
    if not isinstance(o.fleet, Fleet) or isinstance(o.reports, Unknown) or isinstance(o.exclusions, Unknown):
        return ("the fleet, the reports or the exclusions are unknown",)
    reports = {each.instance: each for each in _current_reports(o)}
    excluded = _excluded(o.exclusions, o.reports, o)
    gone = {each.id for each in o.fleet.instances if each.state is InstanceState.TERMINATED}
    pools = {each.name for each in o.fleet.groups if each.takes_back}
    in_warm_pool = {each.id for each in o.fleet.instances if each.in_warm_pool and each.group not in pools}
    alive = [each.id for each in o.fleet.instances if each.id not in gone | in_warm_pool]
    gone |= o.fleet.ended_by_group | long_unknown(o, memory) | excluded
    with_data = {each.member_id for each in _reports_with_data(o)}
    may_vote = {each.member_id for each in _reports_with_data(o) if not each.parked}
    lists = [members for each in _reports_with_data(o) for members in (each.members, each.restart_members)]
    voters = [[each.id for each in members if not each.is_learner] for members in lists if members]
    entries = [each for members in lists for each in members]
    accounted = with_data | absent_unmanaged_members(entries, excluded, o, memory)
    named = {each.name for each in entries if each.id not in accounted and each.name}
    may_start = [each.instance for each in reports.values() if each.seat is InitialSlot.OPEN]
    return failing(
        the_cluster_is_in_this_account_and_region=isinstance(o.location, Unknown)
        or len({o.location, o.me.location} - {None}) < 2,
        every_live_instance_has_reported=all(each in reports or each in excluded for each in alive),
        no_member_sees_a_leader=all(each.sight is LeaderView.LONG_LEADERLESS for each in reports.values()),
        every_member_is_accounted_for=all(name in gone or name in reports for name in named),
        the_listing_is_complete=_missing_from_listing(o.fleet, o, memory) <= gone | set(reports),
        every_kept_volume_is_reported=_has_every_volume(o, {*excluded, *(each.volume for each in reports.values())}),
        no_member_without_an_agent_may_serve=no_unmanaged_member_may_serve(excluded, o, memory),
        no_initial_member_may_still_start=not may_start,
        no_member_list_still_has_a_quorum=all(2 * len(may_vote.intersection(each)) <= len(each) for each in voters),
    )


def _has_every_volume(o: Observation, accounted: set[str | None]) -> bool:
    if isinstance(o.volumes, Unknown) or not isinstance(o.head, GenerationRecord):
        return False
    in_use = [each for each in o.volumes if not each.retired and each.generation == o.head.generation]
    return all(each.volume in accounted for each in in_use)


def _holds_data(filed: FiledReport, fleet: Fleet | None) -> bool:
    """Return whether the report has data that can come back. Terminated and silent unlisted instances have none."""
    if filed.report.data is ReportedData.NONE:
        return False
    states = {each.id: each.state for each in fleet.instances} if fleet is not None else {}
    state = states.get(filed.report.instance)
    if state is None:
        return fleet is None or filed.age_seconds < 60 or filed.report.instance in dict(fleet.undescribed)
    return state not in (InstanceState.SHUTTING_DOWN, InstanceState.TERMINATED)
