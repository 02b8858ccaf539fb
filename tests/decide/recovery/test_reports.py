"""The report of an agent without a working cluster: when it is written, and what it says."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.polling.pauses import pause_after
from agent.decide.recovery.reports import NO_IDENTITY
from agent.decide.recovery.source import best_survivor
from agent.model.bucket.generation import InitialSlot, LeaderView, Report, ReportedData
from agent.model.decision.actions import AlertOperator, Decision, FileReport, Outcome, Result, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.etcd.members import Damaged, DataInspection, LogPosition
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    CLUSTER,
    MEMBERS,
    NONCE,
    NOW,
    OLD_NONCE,
    OTHER_CLUSTER,
    POSITION,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_lost_three,
    claim,
    data_report,
    empty_report,
    entry,
    fresh,
    identity,
    next_record,
    record,
    status,
)

LIST = tuple(entry(each) for each in (A, B, C))
INSPECTION = DataInspection(CLUSTER, MEMBERS[A], LIST, POSITION, 900)


def unreported(seen_by: Any = A) -> Example:
    """The quorum is lost, and no agent has reported yet."""
    return a_lost_three(seen_by).seeing(reports=())


def report_of(example: Example) -> Report:
    return example.action_as(FileReport).report


def stopped(**changes: Any) -> Example:
    return unreported().seeing(process=EtcdStopped(), local=NOT_ASKED, own_list=NOT_ASKED, **changes)


class TestWhen:
    def test_not_during_an_election(self) -> None:
        early = unreported().remembering(no_quorum_since=NOW - timedelta(seconds=4.9))
        early = early.remembering(membership=a_healthy_three().observed.membership)
        assert early.remembering(ended_since={B: NOW - timedelta(seconds=1), C: NOW}).rule == "wait-for-quorum"
        assert early.remembering(ended_since=dict.fromkeys((C, D, E), NOW - timedelta(hours=1))).rule != "file-report"

    @pytest.mark.parametrize("name", [A, D])
    def test_at_once_when_half_of_the_voters_have_ended(self, name: str) -> None:
        early = unreported(name).remembering(no_quorum_since=NOW - timedelta(seconds=0.25))
        assert early.rule == "file-report"
        assert early.remembering(no_quorum_since=NOW).rule != "file-report", "this round has not read the reports"
        assert early.remembering(formed=None).rule != "file-report", "a successor is only starting"

    def test_every_agent_reports_on_the_newest_generation(self) -> None:
        for name in (A, D, E):
            action = unreported(name).action_as(FileReport)
            assert (action.generation, action.report.instance) == (1, name)

    def test_a_remembered_record_is_enough(self) -> None:
        assert unreported().seeing(head=THROTTLED).rule == "file-report"
        assert unreported().seeing(head=THROTTLED).remembering(head=None).rule != "file-report"

    def test_every_five_seconds_and_at_once_when_something_changed(self) -> None:
        report = data_report(A, B, C)
        assert unreported().seeing(reports=fresh(report, age_seconds=5)).rule == "file-report"
        assert unreported().seeing(reports=fresh(report, age_seconds=4.9)).rule != "file-report"
        other = replace(report, sight=LeaderView.LEADERLESS)
        assert unreported().seeing(reports=fresh(other)).rule == "file-report"

    def test_a_longer_log_alone_is_not_reported_early(self) -> None:
        """An etcd that serves clients but not its agent keeps writing."""
        report = data_report(A, B, C)
        shorter = replace(report, position=LogPosition(7, 900, 900), revision=890)
        assert unreported().seeing(reports=fresh(shorter, age_seconds=4.9)).rule != "file-report"
        assert unreported().seeing(reports=fresh(shorter, age_seconds=5)).rule == "file-report"
        recently = unreported().remembering(reported=shorter, reported_at=NOW - timedelta(seconds=4))
        assert recently.rule != "file-report"

    def test_a_report_that_is_not_listed_yet_is_not_rewritten_in_every_round(self) -> None:
        recently = unreported().remembering(reported=data_report(A, B, C), reported_at=NOW - timedelta(seconds=4))
        assert recently.rule != "file-report"
        assert recently.remembering(reported_at=NOW - timedelta(seconds=5)).rule == "file-report"

    def test_before_any_alert_or_fence(self) -> None:
        corrupt = replace(status(A, leader=None), errors=("alarm:CORRUPT",))
        assert unreported().seeing(local=corrupt).rule == "file-report"
        assert unreported().seeing(head=next_record()).rule == "file-report"

    def test_rounds_are_at_least_as_frequent_as_reports(self) -> None:
        """Otherwise the reports of two agents would never be fresh at the same time."""
        for example, longest in ((a_lost_three(), 5), (a_healthy_three(), 60)):
            patient = replace(example.policy, patient_interval=timedelta(minutes=1), loop_interval=timedelta(minutes=1))
            waited = example.remembering(unsettled_since=NOW - timedelta(hours=3)).memory
            for action in (Wait(Blocker.QUORUM), Wait(Blocker.HOLD), AlertOperator("look", Reason.DISK_FULL)):
                decision = Decision(action, "it is so", "rule")
                pause = pause_after(decision, Result(Outcome.DONE), example.observed, waited, patient)
                assert pause == timedelta(seconds=longest)


class TestASurvivingMember:
    def test_a_running_etcd_reports_its_members_and_log_position(self) -> None:
        assert report_of(unreported()) == data_report(A, B, C)

    def test_the_commit_index_comes_from_the_running_etcd(self) -> None:
        ahead = replace(status(A, leader=None), committed_index=1003, applied_index=1003)
        files = replace(INSPECTION, position=LogPosition(7, 1005, 990))
        assert report_of(unreported().seeing(local=ahead, survey=files)).position == LogPosition(7, 1005, 1003)

    def test_unapplied_entries_may_be_membership_changes(self) -> None:
        behind = replace(status(A, leader=None), applied_index=999)
        position = report_of(unreported().seeing(local=behind)).position
        assert position is not None
        assert position.pending_changes

    def test_a_stopped_or_silent_etcd_is_reported_from_its_files(self) -> None:
        files = replace(INSPECTION, position=replace(POSITION, pending_changes=True))
        for example in (stopped(survey=files), unreported().seeing(local=TIMEOUT, own_list=NOT_ASKED, survey=files)):
            report = report_of(example)
            assert (report.running, report.position, report.members, report.revision) == (
                False,
                files.position,
                LIST,
                900,
            )

    def test_a_learners_member_list_comes_from_its_files(self) -> None:
        local = entry(A, is_learner=True)
        files = replace(INSPECTION, members=(replace(local, name=""), entry(B), entry(C)))
        learner = replace(status(A, leader=B), is_learner=True)
        report = report_of(unreported().seeing(local=learner, own_list=NOT_ASKED, survey=files))
        assert (report.running, report.members) == (True, (local, entry(B), entry(C)))

    def test_the_list_after_a_restart_is_reported_if_its_voters_differ(self) -> None:
        older = (entry(A),)
        for files in (replace(INSPECTION, members=older), replace(INSPECTION, restart_members=older)):
            assert report_of(unreported().seeing(survey=files)) == data_report(A, B, C, restart_members=older)
        with_learner = (*LIST, entry(D, is_learner=True))
        assert report_of(unreported().seeing(survey=replace(INSPECTION, members=with_learner))).restart_members == ()

    def test_rafts_voters_are_reported_if_the_database_lists_others(self) -> None:
        """etcd 3.6 serves the database's list, but elects by raft's."""
        files = replace(INSPECTION, members=(entry(A),), restart_members=LIST)
        assert report_of(unreported().seeing(survey=files)) == data_report(A, B, C, restart_members=(entry(A),))

    def test_three_different_lists_are_reported_as_unknown(self) -> None:
        files = replace(INSPECTION, members=(entry(A),), restart_members=(entry(A), entry(B)))
        assert report_of(unreported().seeing(survey=files)).members == ()

    def test_a_stopped_etcd_reports_both_lists_from_its_files(self) -> None:
        older = (entry(A), entry(B))
        report = report_of(stopped(survey=replace(INSPECTION, restart_members=older)))
        assert (report.members, report.restart_members) == (LIST, older)

    def test_a_removed_member_reports_its_own_name(self) -> None:
        nameless = tuple(replace(each, name="") if each.id == MEMBERS[A] else each for each in LIST)
        report = report_of(stopped(survey=replace(INSPECTION, members=LIST[1:], restart_members=nameless)))
        assert report.restart_members == LIST

    @pytest.mark.parametrize("field", ["survey", "own_list"])
    def test_unreadable_data_is_still_reported_as_data(self, field: str) -> None:
        report = report_of(unreported().seeing(**{field: TIMEOUT}))
        assert report.data is ReportedData.INTACT
        assert (report.position is None) == (field == "survey")
        assert (report.members == ()) == (field == "own_list")

    def test_unreadable_files_of_a_stopped_etcd_are_reported_as_data(self) -> None:
        report = report_of(stopped(survey=TIMEOUT))
        assert (report.data, report.position, report.members, report.revision) == (ReportedData.INTACT, None, (), None)

    def test_missing_ids_come_from_the_files(self) -> None:
        report = report_of(stopped(disk=Disk(identity(A, Stage.STARTING), Data.PRESENT), survey=INSPECTION))
        assert (report.member_id, report.cluster_id) == (MEMBERS[A], CLUSTER)
        uninspected = report_of(stopped(disk=Disk(identity(A, Stage.STARTING), Data.PRESENT), survey=TIMEOUT))
        assert (uninspected.member_id, uninspected.cluster_id) == (None, None)

    def test_damaged_files_are_damaged_data_unless_an_etcd_runs_on_them(self) -> None:
        broken = Damaged("a checksum of the log differs")
        report = report_of(stopped(survey=broken))
        assert (report.data, report.trouble) == (ReportedData.DAMAGED, "a checksum of the log differs")
        assert report_of(unreported().seeing(survey=broken)).data is ReportedData.INTACT

    def test_a_database_ahead_of_its_log_gives_its_voters_to_the_proof_and_is_no_survivor(self) -> None:
        intact = stopped()
        report = report_of(stopped(survey=Damaged("the log lacks an entry", intact.observed.survey)))
        assert report == replace(report_of(intact), data=ReportedData.DAMAGED, trouble="the log lacks an entry")
        assert len(report.members) == 3
        assert best_survivor([report]) is None

    def test_a_failed_rescue_is_reported(self) -> None:
        assert report_of(unreported().remembering(rescue_trouble="etcd panics")).trouble == "etcd panics"


class TestDataWithoutAnIdentityFile:
    DISK = Disk(None, Data.PRESENT)

    def test_it_is_data_of_an_unknown_membership_and_no_initial_member(self) -> None:
        report = report_of(unreported().seeing(disk=self.DISK))
        assert report == replace(report_of(unreported()), members=(), trouble=NO_IDENTITY, cannot_start=NO_IDENTITY)

    def test_it_counts_while_its_files_are_unread(self) -> None:
        assert report_of(stopped(disk=self.DISK, survey=TIMEOUT)).data is ReportedData.INTACT

    def test_that_of_another_cluster_is_none(self) -> None:
        foreign = replace(INSPECTION, cluster_id=OTHER_CLUSTER)
        assert report_of(stopped(disk=self.DISK, survey=foreign)).data is ReportedData.NONE

    def test_it_counts_while_the_cluster_id_is_unknown(self) -> None:
        example = stopped(disk=self.DISK, survey=replace(INSPECTION, cluster_id=OTHER_CLUSTER), formed=None)
        assert report_of(example.remembering(formed=None)).data is ReportedData.INTACT


class TestNoData:
    def test_an_empty_disk(self) -> None:
        assert report_of(unreported(D)) == empty_report(D)

    def test_a_joining_instance_reports_its_member_id(self) -> None:
        joining = Disk(identity(D, Stage.JOINING), Data.EMPTY)
        assert report_of(unreported(D).seeing(disk=joining)).member_id == MEMBERS[D]

    @pytest.mark.parametrize(
        ("on_disk", "head"),
        [(identity(A), next_record()), (identity(A, Stage.FENCED), record(A, B, C))],
        ids=["older", "fenced"],
    )
    def test_data_that_cannot_serve_this_generation_is_reported_as_none(self, on_disk: Any, head: Any) -> None:
        report = report_of(stopped(disk=Disk(on_disk, Data.PRESENT), head=head))
        assert report.data is ReportedData.NONE
        assert report.members == ()


class TestTheInitialSlot:
    @staticmethod
    def slot(found: Any, disk: Disk, *initial_members: Any) -> InitialSlot:
        head = record(*(initial_members or (A, B, C)))
        example = stopped(head=head, disk=disk, claim=found).remembering(head=head)
        return report_of(example).seat

    def test_none_for_other_instances(self) -> None:
        assert self.slot(NOT_ASKED, Disk(None, Data.ABSENT), B, C) is InitialSlot.NONE

    @pytest.mark.parametrize("found", [None, TIMEOUT, NOT_ASKED])
    def test_open_unless_a_claim_was_read(self, found: Any) -> None:
        assert self.slot(found, Disk(None, Data.ABSENT)) is InitialSlot.OPEN

    def test_open_with_the_claim_of_this_disk(self) -> None:
        assert self.slot(claim(A, OLD_NONCE), Disk(identity(A, Stage.STARTING), Data.EMPTY)) is InitialSlot.OPEN

    @pytest.mark.parametrize(
        "disk",
        [
            Disk(None, Data.ABSENT),
            Disk(identity(A, Stage.STARTING, nonce=NONCE), Data.EMPTY),
            Disk(identity(A, Stage.STARTING), Data.ABSENT),
            Disk(identity(A, Stage.ADDING), Data.EMPTY),
        ],
        ids=["lost", "another nonce", "emptied", "joins instead"],
    )
    def test_spent_with_a_claim_that_this_disk_cannot_use(self, disk: Disk) -> None:
        assert self.slot(claim(A, OLD_NONCE), disk) is InitialSlot.SPENT


class TestTheLeaderView:
    def test_without_a_leader_for_the_whole_grace(self) -> None:
        long = unreported().remembering(leaderless_since=NOW - timedelta(seconds=30))
        assert report_of(long).sight is LeaderView.LONG_LEADERLESS

    @pytest.mark.parametrize("since", [NOW - timedelta(seconds=29.9), None])
    def test_without_a_leader_for_less_than_the_grace(self, since: Any) -> None:
        assert report_of(unreported().remembering(leaderless_since=since)).sight is LeaderView.LEADERLESS

    def test_with_a_leader(self) -> None:
        assert report_of(unreported().seeing(leader_seen=True)).sight is LeaderView.LEADER

    def test_unknown_if_the_local_etcd_does_not_answer(self) -> None:
        assert report_of(unreported().seeing(local=TIMEOUT, leader_seen=TIMEOUT)).sight is LeaderView.UNKNOWN

    def test_unknown_while_etcd_starts_on_an_empty_disk(self) -> None:
        starting = unreported(D).seeing(process=EtcdRunning(1), disk=Disk(identity(D, Stage.JOINING), Data.EMPTY))
        assert report_of(starting).sight is LeaderView.UNKNOWN
