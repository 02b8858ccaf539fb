"""Forming the first cluster: the instances that are awaited, the initial members, and what prevents it."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.polling.pauses import pause_after
from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import FIRST_GENERATION
from agent.model.decision.actions import AlertOperator, CreateGeneration, FileReport, Outcome, Result, Wait
from agent.model.decision.reasons import Blocker, Reason
from agent.model.host.disk import Data, Disk
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from tests.kit.examples.cluster import (
    NONCE,
    NOW,
    RECORDS_EXPIRE,
    THROTTLED,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_snapshot,
    before_the_first_generation,
    filed,
    fleet,
    for_each,
    identity,
    instance,
    peer,
    snapshot_name,
    unrecorded,
)

GRACE_OVER = NOW - timedelta(minutes=3)


def initial_members(example: Example) -> list[str]:
    action = example.action_as(CreateGeneration)
    return list(action.record.founders)


def waiting_for(example: Example) -> Blocker:
    return example.action_as(Wait).blocker


def test_generation_1_is_written_once_the_whole_fleet_has_reported() -> None:
    example = before_the_first_generation(A)
    assert initial_members(example) == [A, B, C]
    action = example.action_as(CreateGeneration)
    assert action.record.founders[B] == peer(B), "the reported address"
    assert action.record.nonce == NONCE
    assert action.record.token.startswith("prod-000001-")


def test_no_cluster_forms_while_the_tls_mode_is_not_set() -> None:
    example = before_the_first_generation(A).with_policy(plain_text_chosen=False)
    assert example.action_as(AlertOperator).reason is Reason.NO_TLS_MODE
    assert "tls.mode is not set" in example.checked.because


def test_an_agent_with_tls_names_no_initial_members_without_it() -> None:
    """The launch template has got its mode, and only one instance is replaced so far."""
    example = before_the_first_generation(A).with_policy(plain_text_chosen=False, client_scheme="https")
    own = replace(filed(A), report=replace(filed(A).report, tls_mode="files"))
    example = example.seeing(reports=(own, filed(B), filed(C))).remembering(no_generation_since=GRACE_OVER)
    assert example.action_as(AlertOperator).reason is Reason.NO_TLS_MODE
    assert f'tls.mode is "files", and {B}, {C} would run no TLS' in example.checked.because


def test_data_on_a_disk_is_named_before_the_tls_mode() -> None:
    """The advice for the mode would terminate that instance."""
    example = before_the_first_generation(A).with_policy(plain_text_chosen=False)
    example = example.seeing(reports=(filed(A), filed(B), filed(C, "intact")))
    assert example.action_as(AlertOperator).reason is Reason.RECORDS_MISSING


def test_the_agent_that_loses_the_race_reads_the_winning_record_at_once() -> None:
    example = before_the_first_generation(A)
    pauses = {
        outcome: pause_after(example.checked, Result(outcome), example.observed, example.memory, example.policy)
        for outcome in (Outcome.DONE, Outcome.STALE, Outcome.MAYBE)
    }
    busy = example.policy.busy_interval
    assert pauses == {Outcome.DONE: timedelta(0), Outcome.STALE: timedelta(0), Outcome.MAYBE: busy}


@pytest.mark.parametrize("version", ["3.8.0", "3.6.2"])
def test_an_instance_with_a_refused_etcd_is_not_named_by_another_agent(version: str) -> None:
    refused = replace(filed(C), report=replace(filed(C).report, etcd_version=version))
    example = before_the_first_generation(A).seeing(reports=(filed(A), filed(B), refused))
    assert waiting_for(example) is Blocker.REPORTS
    assert f"{C} is left out: etcd {version}" in example.checked.because
    assert initial_members(example.remembering(no_generation_since=GRACE_OVER)) == [A, B]


def test_the_wait_names_the_instance_that_has_not_reported() -> None:
    example = before_the_first_generation(A, A, B)
    assert waiting_for(example) is Blocker.REPORTS
    assert C in example.checked.because


def test_after_the_grace_a_majority_forms_the_cluster() -> None:
    example = before_the_first_generation(A, A, B).remembering(no_generation_since=GRACE_OVER)
    assert initial_members(example) == [A, B]


@for_each(
    minority_after_the_grace=before_the_first_generation(A, A).remembering(no_generation_since=GRACE_OVER),
    stale_report=before_the_first_generation(A).seeing(reports=(filed(A), filed(B), filed(C, age_seconds=21))),
    terminated_instance=before_the_first_generation(A).seeing(
        fleet=fleet(instance(A), instance(B), instance(C, InstanceState.TERMINATED))
    ),
)
def test_it_waits_without_enough_reports(example: Example) -> None:
    assert waiting_for(example) is Blocker.REPORTS


def test_a_surplus_instance_delays_nothing() -> None:
    listed = fleet(instance(A), instance(B), instance(C), instance(D))
    example = before_the_first_generation(A, A, B, C, D).seeing(fleet=listed)
    assert len(initial_members(example)) == 3


def test_three_of_four_instances_become_initial_members_spread_over_the_zones() -> None:
    listed = fleet(*(replace(instance(each), zone="one" if each < D else "two") for each in (A, B, C, D)), desired=4)
    example = before_the_first_generation(A, A, B, C, D).seeing(fleet=listed)
    assert initial_members(example) == [A, B, D]


@pytest.mark.parametrize("lifecycle", ["Warmed:Running", "Terminating:Wait"])
def test_warm_and_terminating_instances_neither_count_nor_are_awaited(lifecycle: str) -> None:
    listed = fleet(instance(A), instance(B), instance(C, lifecycle=lifecycle))
    example = before_the_first_generation(A).seeing(fleet=listed)
    assert waiting_for(example) is Blocker.REPORTS
    assert C not in example.checked.because, "not awaited"


@for_each(
    no_group=before_the_first_generation(A, A).seeing(fleet=replace(fleet(instance(A)), groups=())),
    desired_capacity_zero=before_the_first_generation(A, A).seeing(fleet=fleet(instance(A), desired=0)),
    old_listing=before_the_first_generation(A)
    .seeing(fleet=THROTTLED)
    .remembering(fleet_read_at=NOW - timedelta(minutes=5)),
    unreadable_record=before_the_first_generation(A).seeing(head=THROTTLED),
)
def test_it_waits_without_a_needed_fact(example: Example) -> None:
    assert waiting_for(example) is Blocker.UNKNOWN_FACT


def test_it_waits_while_two_instances_report_the_same_address() -> None:
    twice = replace(filed(C), report=replace(filed(C).report, peer_url=peer(B)))
    example = before_the_first_generation(A).seeing(reports=(filed(A), filed(B), twice))
    assert waiting_for(example) is Blocker.ADDRESS


def test_snapshots_without_a_generation_raise_an_alert() -> None:
    """A new cluster would hide the old data."""
    example = before_the_first_generation(A).seeing(snapshots=(a_snapshot(),))
    assert isinstance(example.action, AlertOperator)


class TestImports:
    """`recover` stores its source before it writes the record."""

    def beside(self, *minutes_ago: float, **changes: object) -> Example:
        imports = (a_snapshot(snapshot_name(generation=0, minutes_ago=each), **changes) for each in minutes_ago)
        return before_the_first_generation(A).seeing(snapshots=tuple(imports))

    @pytest.mark.parametrize("committed", [True, False])
    def test_a_new_one_forms_no_cluster_and_raises_no_alert(self, committed: bool) -> None:
        assert waiting_for(self.beside(9, committed=committed)) is Blocker.RESTORE

    def test_an_abandoned_one_raises_an_alert_that_advises_a_repeat(self) -> None:
        alert = self.beside(11).action
        assert alert.reason is Reason.RECORDS_MISSING
        assert "repeat that very command" in alert.hint

    def test_another_attempt_ends_that_alert(self) -> None:
        assert waiting_for(self.beside(600, 1)) is Blocker.RESTORE

    def test_a_large_one_gets_more_time(self) -> None:
        assert waiting_for(self.beside(20, stored_bytes=10**9)) is Blocker.RESTORE
        assert self.beside(30, stored_bytes=10**9).action.reason is Reason.RECORDS_MISSING

    def test_a_new_one_hides_no_sign_of_a_lost_record(self) -> None:
        example = self.beside(1)
        with_own = example.seeing(snapshots=(*example.observed.snapshots, a_snapshot()))
        assert with_own.action.reason is Reason.RECORDS_MISSING
        with_data = example.seeing(reports=(filed(A), filed(B), filed(C, data="intact")))
        assert with_data.action.reason is Reason.RECORDS_MISSING
        assert example.seeing(listening=frozenset({D})).action.reason is Reason.CLUSTER_ELSEWHERE


@pytest.mark.parametrize("age", [1, 100_000])
def test_data_on_a_live_instance_raises_an_alert_however_old_the_report(age: float) -> None:
    reports = (filed(A), filed(B), filed(C, data="intact", age_seconds=age))
    example = before_the_first_generation(A).seeing(reports=reports)
    assert isinstance(example.action, AlertOperator)
    assert C in example.checked.because


def test_data_of_a_terminated_instance_does_not_block() -> None:
    listed = fleet(instance(A), instance(B), instance(C), instance(D, InstanceState.TERMINATED))
    reports = (filed(A), filed(B), filed(C), filed(D, data="intact"), filed(E, data="intact", age_seconds=9000))
    assert initial_members(before_the_first_generation(A).seeing(fleet=listed, reports=reports)) == [A, B, C]


def test_data_on_an_unlisted_instance_raises_an_alert() -> None:
    reports = (filed(A), filed(B), filed(C), filed(D, data="intact"))
    assert isinstance(before_the_first_generation(A).seeing(reports=reports).action, AlertOperator)


class TestAnEtcdInTheFleet:
    """Its record may be under another prefix, and a second cluster would form beside it."""

    def test_raises_an_alert(self) -> None:
        example = before_the_first_generation(A).seeing(listening=frozenset({D}))
        action = example.action_as(AlertOperator)
        assert action.reason is Reason.CLUSTER_ELSEWHERE
        assert D in example.checked.because

    def test_blocks_for_the_grace_after_it_last_listened(self) -> None:
        silent = before_the_first_generation(A)
        assert isinstance(silent.remembering(listening_at={D: NOW - timedelta(minutes=1)}).action, AlertOperator)
        assert initial_members(silent.remembering(listening_at={D: GRACE_OVER})) == [A, B, C]


@pytest.mark.parametrize("unread", ["reports", "snapshots", "fleet", "bucket", "listening"])
def test_it_waits_for_each_unreadable_fact(unread: str) -> None:
    example = before_the_first_generation(A).remembering(fleet=None, fleet_read_at=None, report_failed=True)
    assert waiting_for(example.seeing(**{unread: THROTTLED})) is Blocker.UNKNOWN_FACT


def test_a_recent_listing_is_enough_for_counting() -> None:
    assert initial_members(before_the_first_generation(A).seeing(fleet=NOT_ASKED)) == [A, B, C]


class TestReports:
    def test_an_agent_reports_first(self) -> None:
        example = before_the_first_generation(A, B, C)
        assert example.action == FileReport(FIRST_GENERATION, filed(A).report)

    def test_a_report_is_filed_again_when_it_gets_old(self) -> None:
        example = before_the_first_generation(A).seeing(reports=(filed(A, age_seconds=6), filed(B), filed(C)))
        assert example.rule == "file-report"

    def test_a_report_of_an_earlier_boot_is_replaced_at_once(self) -> None:
        before = replace(filed(A), report=replace(filed(A).report, boot_id="boot-0"))
        example = before_the_first_generation(A).seeing(reports=(before, filed(B), filed(C)))
        assert example.rule == "file-report"

    def test_data_is_reported_before_the_alert(self) -> None:
        """If the bucket was emptied, this report keeps the other agents from forming a second cluster."""
        example = before_the_first_generation(A).seeing(disk=Disk(identity(A), Data.PRESENT))
        action = example.action_as(FileReport)
        assert (action.report.data, action.report.generation) == ("intact", 1)
        reported = example.seeing(reports=(unrecorded(A), filed(B), filed(C)))
        assert reported.rule == "bucket-behind-disk"
        assert isinstance(reported.action, AlertOperator)

    def test_data_without_an_identity_file_is_reported_too(self) -> None:
        example = before_the_first_generation(A).seeing(disk=Disk(None, Data.PRESENT))
        report = example.action_as(FileReport).report
        assert report.data == "intact"
        assert example.seeing(reports=(replace(filed(A), report=report),)).rule == "unsigned-data"


@pytest.mark.parametrize(
    ("rules", "advice"),
    [(RECORDS_EXPIRE, "first restore its records"), (Unknown(UnknownReason.DENIED), "s3:GetLifecycleConfiguration")],
)
def test_no_cluster_forms_if_the_records_of_one_may_have_expired(rules: BucketRules | Unknown, advice: str) -> None:
    just_read = before_the_first_generation().seeing(bucket_rules=rules)
    read_earlier = just_read.seeing(bucket_rules=NOT_ASKED).remembering(bucket_rules=rules)
    alert = just_read.action_as(AlertOperator)
    assert alert.reason is Reason.UNSOUND_BUCKET
    assert advice in alert.hint
    assert read_earlier.action == alert


def test_the_lifecycle_rules_are_awaited() -> None:
    assert waiting_for(before_the_first_generation().seeing(bucket_rules=THROTTLED)) is Blocker.UNKNOWN_FACT


def test_rules_that_spare_the_current_records_allow_a_first_cluster() -> None:
    rule = RECORDS_EXPIRE.records
    rules = BucketRules(old_records=rule, snapshots=rule, log=rule)
    assert initial_members(before_the_first_generation().seeing(bucket_rules=rules)) == [A, B, C]
