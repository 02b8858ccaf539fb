"""A bucket that lacks this disk's generation: when etcd restarts, and what `recover --records` writes."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.cli.recover.plan.choice import Refusal
from agent.cli.recover.plan.records.with_quorum import Records, Remains, plan_records, serving_generation
from agent.cli.recover.plan.report import RecoveryReport
from agent.cli.snapshot.points import generation_at
from agent.model.aws.ebs import RETIRED_TAG, Attachment, EbsVolume, VolumeSize, VolumeState
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import AGENTLESS, GenerationRecord, LeaderView, ReportedData
from agent.model.bucket.handover import Direction, Handover, Phase
from agent.model.bucket.kept_volumes import VolumeEntry
from agent.model.decision.actions import AlertOperator, FileReport, StartEtcd
from agent.model.host.disk import Data, Disk, Stage
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    CLUSTER,
    MEMBERS,
    NOW,
    OTHER_CLUSTER,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    a_healthy_three,
    a_snapshot,
    a_stopped_member,
    client,
    filed,
    fleet,
    for_each,
    formed,
    identity,
    instance,
    membership,
    peer,
    record,
    snapshot_name,
    status,
    unrecorded,
    voter,
)

START = a_stopped_member(B).action_as(StartEtcd)
WITH_A_REPLACED_DISK = (unrecorded(B, generation=2), unrecorded(D, cluster_id=OTHER_CLUSTER))


def rebooted(*others: Any, seconds: float = 1) -> Example:
    """B has rebooted, found the bucket empty `seconds` ago, and reported. A and C have a quorum."""
    facts = {"head": None, "formed": NOT_ASKED, "other_clusters": {}, "snapshots": ()}
    example = a_stopped_member(B).seeing(**facts, reports=(unrecorded(B), *others))
    example = example.seeing(fleet=fleet(instance(A), instance(B), instance(C)))
    return example.remembering(head=None, formed=None, no_generation_since=NOW - timedelta(seconds=seconds))


def unlisted(seconds: float) -> Example:
    return rebooted(seconds=seconds).seeing(membership=TIMEOUT, fleet=TIMEOUT).remembering(fleet_read_at=None)


def ahead_of_the_bucket() -> Example:
    """B's disk has generation 2, and the bucket only generation 1, which had another cluster ID."""
    example = a_stopped_member(B).seeing(disk=Disk(identity(B, generation=2), Data.PRESENT), other_clusters={})
    older = replace(formed(A, B, C), cluster_id=OTHER_CLUSTER)
    return example.seeing(reports=(unrecorded(B, generation=2),), formed=older).remembering(formed=older)


def without_a_quorum_beside_an_older_record(*reporting: Any) -> Example:
    reports = tuple(unrecorded(each, generation=2) for each in (B, *reporting))
    example = ahead_of_the_bucket().seeing(membership=TIMEOUT, fleet=rebooted().o.fleet, reports=reports)
    return example.remembering(no_quorum_since=NOW - timedelta(days=1))


def beside_a_record_of(initial_member: Any, *reports: Any, state: InstanceState = InstanceState.RUNNING) -> Example:
    """B has generation 2 and no quorum, and D is the only other instance."""
    example = without_a_quorum_beside_an_older_record().seeing(head=record(initial_member))
    return example.seeing(fleet=fleet(instance(B), instance(D, state)), reports=(*example.o.reports, *reports))


@for_each(
    an_initial_member_is_about_to_start=beside_a_record_of(D, filed(D)),
    an_initial_member_reported_before_it_started=beside_a_record_of(D, filed(D, age_seconds=900)),
    an_instance_is_stopped=beside_a_record_of(A, state=InstanceState.STOPPED),
)
def test_a_member_awaits_each_instance_that_may_serve_a_new_cluster(example: Example) -> None:
    assert f"{D} may yet report" in example.decided.because
    assert example.checks_against(START) == ("cannot confirm that no newer generation is known",)


@for_each(
    an_empty_newcomer_reports_beside_an_older_record=beside_a_record_of(A, filed(D)),
    its_quorum_answers=rebooted(),
    all_have_reported=rebooted(unrecorded(A), filed(C)).seeing(membership=TIMEOUT),
    all_that_run_have_reported=rebooted(unrecorded(A)).seeing(
        membership=TIMEOUT, fleet=fleet(instance(A), instance(B), instance(C, InstanceState.STOPPED))
    ),
    the_others_had_time=rebooted(seconds=330).seeing(membership=TIMEOUT),
    a_successor_had_time_to_report=unlisted(330),
    a_replaced_disk_reports_beside_the_quorum=ahead_of_the_bucket().seeing(reports=WITH_A_REPLACED_DISK),
    a_replaced_disk_reports_without_any_record=rebooted(seconds=330).seeing(
        disk=ahead_of_the_bucket().o.disk, reports=WITH_A_REPLACED_DISK, membership=TIMEOUT
    ),
    a_snapshot_shows_that_the_older_record_is_no_new_clusters=without_a_quorum_beside_an_older_record().seeing(
        snapshots=(a_snapshot(snapshot_name(generation=2)),)
    ),
    all_report_beside_an_older_record=without_a_quorum_beside_an_older_record(A, C),
    an_older_cluster_reported_long_ago=rebooted(unrecorded(D, 600, cluster_id=OTHER_CLUSTER)),
    beside_an_older_record=ahead_of_the_bucket(),
)
def test_a_member_restarts_without_its_record(example: Example) -> None:
    assert (example.rule, type(example.action)) == ("restart-without-record", StartEtcd)


NEWER = unrecorded(D, 600, generation=2)
STAYS_DOWN = {
    f"cluster {OTHER_CLUSTER} answers": rebooted().seeing(other_clusters={client(D): OTHER_CLUSTER}),
    "has reported data of generation 2": rebooted(NEWER),
    f"{D} has reported": rebooted(seconds=60)
    .seeing(head=TIMEOUT, reports=NOT_ASKED)
    .remembering(reports_without_record=(NEWER,)),
    "reports data of cluster": rebooted(unrecorded(D, cluster_id=OTHER_CLUSTER)),
    "a snapshot of generation 2": rebooted().seeing(snapshots=(a_snapshot(), a_snapshot(snapshot_name(generation=2)))),
    f"{C} may yet report": rebooted(unrecorded(A), seconds=329).seeing(membership=TIMEOUT),
    f"{D} reports data": without_a_quorum_beside_an_older_record().seeing(reports=WITH_A_REPLACED_DISK),
    "have not been read": rebooted().seeing(fleet=TIMEOUT).remembering(fleet_read_at=None),
    "have not been asked": rebooted().seeing(other_clusters=NOT_ASKED),
    "its reports have not been read": unlisted(329),
    f"{A}, {C} may yet report": without_a_quorum_beside_an_older_record(),
    f"{D} may yet report": beside_a_record_of(A, filed(D, age_seconds=900)),
    "in another generation": ahead_of_the_bucket().remembering(formed=formed(A, B, C)),
}


@pytest.mark.parametrize("why", STAYS_DOWN)
def test_the_alert_says_why_a_member_stays_down(why: str) -> None:
    assert STAYS_DOWN[why].rule == "bucket-behind-disk"
    assert why in STAYS_DOWN[why].checked.because.partition("etcd stays down")[2]


@for_each(
    removed=rebooted().seeing(membership=membership(voter(A), voter(C))),
    fenced=rebooted().seeing(
        disk=Disk(identity(B, Stage.FENCED), Data.PRESENT), reports=(unrecorded(B, trouble="its data is fenced"),)
    ),
    written_elsewhere=rebooted().seeing(disk=Disk(replace(identity(B), instance=D), Data.PRESENT)),
    backing_off=rebooted().remembering(quick_exits=3, exited_at=NOW),
    too_old=rebooted().seeing(data_version="3.6.0"),
)
def test_what_keeps_any_member_down_does_so_without_a_record(example: Example) -> None:
    assert isinstance(example.decided.action, AlertOperator)


@for_each(
    another_cluster=rebooted().seeing(other_clusters={client(D): OTHER_CLUSTER}),
    a_newer_generation=rebooted(NEWER),
    not_asked=rebooted().seeing(other_clusters=NOT_ASKED),
    one_is_silent_beside_an_older_record=without_a_quorum_beside_an_older_record(A),
    no_reports_beside_an_older_record=without_a_quorum_beside_an_older_record(A, C).seeing(reports=TIMEOUT),
)
def test_the_safety_check_rejects_a_start_that_may_be_superseded(example: Example) -> None:
    assert example.checks_against(START)


def test_a_disk_that_is_ahead_of_the_bucket_reports_its_data_and_blocks_a_proof() -> None:
    filing = ahead_of_the_bucket().seeing(reports=()).action_as(FileReport)
    report = filing.report
    assert (filing.generation, report.generation, report.cluster_id) == (1, 2, CLUSTER)
    assert (report.data, report.sight) == (ReportedData.INTACT, LeaderView.UNKNOWN)


# ---- recover --records


def facts(*reports: Any, head: GenerationRecord | None = None, **seen: Any) -> RecoveryReport:
    """A, B and C serve."""
    example = a_healthy_three().seeing(**{"head": head, "formed": None, "snapshots": (), **seen})
    o, answers = example.o, {each: status(each) for each in (A, B, C)}
    return RecoveryReport(o, example.memory, example.policy, head, o.fleet, reports, o.snapshots, (), {}, answers)


def planned(found: RecoveryReport | None = None, **left: Any) -> Records | Refusal:
    found = found or facts(unrecorded(A))
    generation = serving_generation(found)
    remains = Remains({MEMBERS[each]: client(each) for each in (A, B, C)}, None, (), None, ())
    if isinstance(generation, Refusal):
        return generation
    return plan_records(found, generation, replace(remains, **left), "an operator", "a test")


def test_the_records_have_the_reported_generation_and_the_voters_that_answer() -> None:
    old = snapshot_name(generation=3, minutes_ago=90)
    found = facts(unrecorded(A, generation=3), unrecorded(D, cluster_id=OTHER_CLUSTER), snapshots=(a_snapshot(old),))
    plan = planned(found, urls={MEMBERS[each]: client(each) for each in (A, B)})
    written = GenerationRecord.from_json(plan.record.to_json())
    assert (written.generation, written.founders, written.seed) == (3, {A: peer(A), B: peer(B)}, None)
    assert ([each.instance for each in plan.claims], plan.formed) == ([A, B], formed(A, B, C))
    assert [C in each for each in plan.warnings] == [True]
    assert generation_at(old.taken_at, (record(A), written)) == 3, "`recover --at` must not take an older generation"


def test_the_report_of_a_released_agent_names_the_generation() -> None:
    assert planned(facts(filed(A, "intact", generation=2))).record.generation == 2


def test_a_record_that_exists_stays() -> None:
    plan = planned(facts(head=record(A, D), formed=formed(A, D)), formed=formed(A, D))
    assert (plan.record, plan.formed, [each.instance for each in plan.claims]) == (record(A, D), formed(A, D), [A, D])


def test_a_group_without_an_agent_does_not_count_again() -> None:
    listed = fleet(instance(A), instance(B), instance(C), replace(instance(D), group="web"))
    assert planned(facts(unrecorded(A), fleet=listed)).record.cause.evidence[AGENTLESS] == ["web"]


REFUSED = {
    "no quorum answers": lambda: planned(facts(unrecorded(A), membership=TIMEOUT)),
    "two clusters answer": lambda: planned(
        replace(facts(unrecorded(A)), answers={D: replace(status(D), cluster_id=OTHER_CLUSTER)})
    ),
    "no member's agent has reported": lambda: planned(facts(unrecorded(A, 600), filed(D, "intact", generation=1))),
    "different generations": lambda: planned(facts(unrecorded(A), unrecorded(B, generation=2))),
    "a report of": lambda: planned(facts(unrecorded(A), NEWER)),
    "but snapshot": lambda: planned(facts(unrecorded(A), snapshots=(a_snapshot(snapshot_name(generation=2)),))),
    "the newest record": lambda: planned(facts(unrecorded(A), head=record(D, generation=2))),
    "the bucket knows cluster": lambda: planned(formed=replace(formed(D), cluster_id=OTHER_CLUSTER)),
    "as generation 1, but": lambda: planned(facts(unrecorded(A), unrecorded(D, cluster_id=OTHER_CLUSTER))),
    "no voter with an agent": lambda: planned(urls={}),
}


@pytest.mark.parametrize("why", REFUSED)
def test_no_records_are_written_in_doubt(why: str) -> None:
    assert why in REFUSED[why]().why


def volume(name: str, *on: str, retired: bool = False) -> EbsVolume:
    tags, attachments = {RETIRED_TAG: "true"} if retired else {}, tuple(Attachment(each, "/dev/sdf") for each in on)
    return EbsVolume(name, "zone-a", VolumeState.IN_USE, VolumeSize("gp3", 20), NOW, tags, attachments)


def test_each_volume_of_a_member_gets_a_ledger_and_a_retired_one_stays_retired() -> None:
    moved = unrecorded(D, member_id=MEMBERS[C], volume="vol-c", parked=True, moved_from=peer(C))
    volumes = (volume("vol-a", A), volume("vol-c", D), volume("vol-old", retired=True), volume("vol-new", "i-0fff"))
    plan = planned(facts(unrecorded(A), moved), volumes=volumes)
    assert [(each.volume, each.instance, each.member_id, bool(each.retired)) for each in plan.volumes] == [
        ("vol-a", A, MEMBERS[A], False),
        ("vol-c", D, MEMBERS[C], False),
        ("vol-old", "unknown", None, True),
    ]
    assert ["vol-new" in each for each in plan.warnings] == [True]


def test_a_ledger_that_is_left_is_continued_only_if_it_is_outdated() -> None:
    current = VolumeEntry("vol-a", 4, "zone-a", 1, A, None, NOW)
    outdated, retired = replace(current, volume="vol-b", instance=D), replace(current, volume="vol-c", retired="yes")
    volumes = (volume("vol-a", A), volume("vol-b", B), volume("vol-c", C))
    plan = planned(ledger=(current, outdated, retired), volumes=volumes)
    assert plan.volumes == (current, replace(outdated, number=5, instance=B, member_id=MEMBERS[B]), retired)


def test_beside_a_member_without_an_agent_a_silent_one_that_ec2_does_not_list_is_unmanaged_too() -> None:
    members = membership(voter(A), voter(B), replace(voter(C), name="etcd-1"), voter(D))
    plan = planned(facts(unrecorded(A), membership=members))
    assert ({each.name for each in plan.handover.members}, plan.handover.phase) == ({"etcd-1", D}, Phase.SHARED)
    assert GenerationRecord.from_json(plan.record.to_json()).adopted_cluster == CLUSTER
    assert plan.claims == ()
    assert planned(facts(unrecorded(A), membership=members, head=plan.record)).handover is None


def test_a_handover_that_is_left_keeps_its_phase() -> None:
    left = Handover(3, 1, Direction.RELEASE, Phase.HANDING_OVER, (), "an operator", NOW)
    assert planned(handover=left).handover == left
