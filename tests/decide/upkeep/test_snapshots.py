"""The schedule of snapshots, their expiry and restore tests in a healthy cluster."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.upkeep.backup_turns import snapshot_turn
from agent.decide.upkeep.restore_tests import RESTORE_TEST_RETRY
from agent.model.bucket.snapshot import RestoreTestRecord, RestoreTestResult
from agent.model.decision.actions import BeginTask, CompleteHook, ExpireSnapshots, NoAction
from agent.model.decision.tasks import NoTask, RestoreTest, TaskEnded, TaskRunning
from agent.model.etcd.cluster import STOP_ALARM
from agent.model.host.disk import Data, Disk, Stage
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.policy import Policy
from tests.kit.examples.cluster import (
    LONG_AGO,
    MEMBERS,
    NOW,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    a_healthy_three,
    a_learner,
    a_snapshot,
    fleet,
    for_each,
    identity,
    instance,
    learner,
    manifest,
    membership,
    record,
    seed,
    snapshot_name,
    status,
    unstarted,
    voter,
)
from tests.kit.examples.snapshots import TAKE, with_newest_snapshot, with_snapshots


@pytest.mark.parametrize(("seconds", "taken"), [(29, False), (30, True)])
def test_a_snapshot_waits_briefly_for_a_learner_to_get_its_name(seconds: int, taken: bool) -> None:
    example = with_newest_snapshot(6).remembering(seen_since={MEMBERS[D]: NOW - timedelta(seconds=seconds)})
    joining = example.seeing(membership=membership(voter(A), voter(B), voter(C), unstarted(D)))
    assert (joining.action == TAKE) is taken


class TestTurns:
    def test_voters_by_their_ids_and_the_leader_last(self) -> None:
        members = a_healthy_three().observed.membership
        assert [snapshot_turn(members, status(each, leader=A)) for each in (B, C, A)] == [0, 1, 2]
        assert [snapshot_turn(members, status(each, leader=B)) for each in (A, C, B)] == [0, 1, 2]

    def test_the_only_voter_goes_first(self) -> None:
        assert snapshot_turn(membership(voter(A)), status(A)) == 0

    def test_no_turn_without_a_vote_or_a_member_list(self) -> None:
        with_d = membership(voter(A), voter(B), learner(D))
        assert snapshot_turn(with_d, replace(status(D), is_learner=True)) is None
        assert snapshot_turn(with_d, status(C)) is None
        assert snapshot_turn(TIMEOUT, status(A)) is None
        assert snapshot_turn(with_d, TIMEOUT) is None

    def test_the_first_takes_one_when_the_newest_is_an_interval_old(self) -> None:
        assert with_newest_snapshot(5).action == TAKE
        assert with_newest_snapshot(4.9).action == NoAction()

    @pytest.mark.parametrize(("seen_by", "minutes"), [(C, 7.5), (A, 10)])
    def test_each_further_voter_takes_over_half_an_interval_later(self, seen_by: InstanceId, minutes: float) -> None:
        """The first may be dead, cut off or out of space."""
        assert with_newest_snapshot(minutes - 0.1, seen_by=seen_by).action == NoAction()
        assert with_newest_snapshot(minutes, seen_by=seen_by).action == TAKE

    @pytest.mark.parametrize(("interval", "gigabytes", "minutes"), [(5, 8, 21), (30, 0, 35), (30, 8, 46)])
    def test_a_turn_grows_with_the_database_and_not_with_a_long_interval(
        self, interval: int, gigabytes: int, minutes: int
    ) -> None:
        local = replace(status(A), db_size_bytes=gigabytes * 10**9)
        for age, action in ((minutes - 0.1, NoAction()), (minutes, TAKE)):
            example = with_newest_snapshot(age, seen_by=A).seeing(local=local)
            assert example.with_policy(snapshot_interval=timedelta(minutes=interval)).action == action

    @pytest.mark.parametrize(("seen_by", "minutes"), [(B, 0), (C, 2.5), (A, 5)])
    def test_after_an_idle_period_the_turns_count_from_the_first_write(
        self, seen_by: InstanceId, minutes: float
    ) -> None:
        after = with_newest_snapshot(600, seen_by=seen_by)
        assert after.remembering(behind_since=NOW - timedelta(minutes=minutes)).action == TAKE
        if minutes:
            assert after.remembering(behind_since=NOW - timedelta(minutes=minutes - 0.1)).action == NoAction()
            assert after.remembering(behind_since=None).action == NoAction(), "it was up to date a moment ago"

    def test_a_new_snapshot_counts_although_an_earlier_one_has_a_later_name(self) -> None:
        ahead = a_snapshot(snapshot_name(minutes_ago=-4), age_seconds=300.0)
        just_taken = a_snapshot(snapshot_name(minutes_ago=0), age_seconds=3.0)
        for listed, action in (((ahead,), TAKE), ((just_taken, ahead), NoAction())):
            assert with_snapshots(*listed).seeing(manifest=manifest(ahead.name, raft_index=850)).action == action

    def test_the_first_of_a_generation_is_taken_at_once(self) -> None:
        assert with_snapshots().action == TAKE
        assert with_snapshots(seen_by=C).remembering(serving_since=NOW).action == NoAction()
        assert with_snapshots(seen_by=C).remembering(serving_since=NOW - timedelta(minutes=2.5)).action == TAKE
        assert with_snapshots().remembering(serving_since=None).action == NoAction()

    @pytest.mark.parametrize(
        ("seen_by", "gigabytes", "seconds"), [(A, 9, 0), (B, 0, 10), (C, 0, 20), (B, 1, 70), (B, 9, 540)]
    )
    def test_the_first_is_the_leaders_and_the_others_wait_about_as_long_as_it_takes(
        self, seen_by: InstanceId, gigabytes: int, seconds: int
    ) -> None:
        example = with_snapshots(seen_by=seen_by, local=replace(status(seen_by), db_size_bytes=gigabytes * 10**9))
        assert example.remembering(serving_since=NOW - timedelta(seconds=seconds)).action == TAKE
        if seconds:
            assert example.remembering(serving_since=NOW - timedelta(seconds=seconds - 1)).action == NoAction()

    def test_a_snapshot_of_another_generation_does_not_count(self) -> None:
        head = replace(record(A, B, C, generation=2), seed=seed(manifest()))
        mine = Disk(identity(B, generation=2), Data.PRESENT)
        example = with_snapshots(a_snapshot(), head=head, disk=mine).remembering(head=head)
        assert isinstance(example.action, BeginTask)

    @pytest.mark.parametrize(
        "unsound", [{"bad": True}, {"committed": False}, {"stored_bytes": None}], ids=["bad", "no manifest", "no data"]
    )
    def test_an_unsound_snapshot_does_not_count(self, unsound: Any) -> None:
        assert with_snapshots(a_snapshot(**unsound)).action == TAKE


def test_the_first_snapshot_does_not_wait_for_the_launching_hook() -> None:
    listed = fleet(instance(A, lifecycle="Pending:Wait"), instance(B), instance(C))
    launching = with_snapshots(seen_by=A, fleet=listed).remembering(fleet=listed, launching_since=NOW, heartbeat_at=NOW)
    assert launching.action == TAKE
    assert isinstance(launching.seeing(work=TaskRunning(TAKE.task, NOW)).action, CompleteHook)


class TestConditions:
    def test_an_idle_cluster_takes_none(self) -> None:
        """The applied index changes with every key, lease and member."""
        assert with_newest_snapshot(600, index=1000).action == NoAction()
        assert with_newest_snapshot(600, index=999).action == TAKE

    @pytest.mark.parametrize("unread", [TIMEOUT, NOT_ASKED, Unknown(UnknownReason.MALFORMED, "field 'x'")])
    def test_in_doubt_one_is_taken(self, unread: Any) -> None:
        assert with_newest_snapshot(5).seeing(manifest=unread).action == TAKE
        assert with_newest_snapshot(5).seeing(manifest=manifest(snapshot_name(1), raft_index=1000)).action == TAKE

    @for_each(
        listing_unknown=with_newest_snapshot(600).seeing(snapshots=THROTTLED),
        learner=a_learner()
        .seeing(snapshots=(), membership=membership(voter(A), voter(B), voter(C), learner(D)))
        .remembering(serving_since=LONG_AGO),
        not_known_to_have_formed=with_snapshots(formed=THROTTLED).remembering(formed=None),
        one_is_running=with_newest_snapshot(5).seeing(work=TaskRunning(TAKE.task, NOW)),
    )
    def test_none_is_taken(self, example: Example) -> None:
        assert example.action == NoAction()

    def test_none_without_a_member_id_or_in_an_older_generation(self) -> None:
        no_member_id = Disk(identity(B, Stage.ADDING), Data.PRESENT)
        assert not isinstance(with_snapshots(disk=no_member_id).action, BeginTask)
        assert (
            with_snapshots(head=NOT_ASKED).remembering(head=record(A, B, C, generation=2), formed=None).action
            == NoAction()
        )

    def test_a_restore_test_does_not_delay_it(self) -> None:
        assert with_newest_snapshot(5).seeing(work=TaskRunning(RestoreTest(snapshot_name()), NOW)).action == TAKE

    def test_a_failure_is_retried_with_backoff(self) -> None:
        def failed(seconds_ago: float, failures: int) -> Example:
            work = TaskEnded(TAKE.task, LONG_AGO, NOW - timedelta(seconds=seconds_ago), THROTTLED)
            return with_newest_snapshot(5).seeing(work=work).remembering(failures=failures)

        assert failed(1.9, 1).action == NoAction()
        assert failed(2, 1).action == TAKE
        assert failed(31, 5).action == NoAction()
        assert failed(59, 999).action == NoAction()
        assert failed(60, 999).action == TAKE

    def test_none_without_a_leader(self) -> None:
        lost = with_newest_snapshot(600).seeing(membership=TIMEOUT, local=status(B, leader=None))
        assert lost.action != TAKE


class TestExpiry:
    many = tuple(a_snapshot(snapshot_name(900 - n, minutes_ago=1 + 10 * n)) for n in range(200, -1, -1))

    def test_the_first_voter_expires_superfluous_snapshots(self) -> None:
        action = with_snapshots(*self.many).action_as(ExpireSnapshots)
        assert self.many[-1].name not in action.names
        assert 0 < len(action.names) < len(self.many) - 24
        assert action.names[0] == self.many[1].name, "the oldest first, but the start of the log archive stays"

    @pytest.mark.parametrize("seen_by", [A, C])
    def test_other_voters_do_not(self, seen_by: InstanceId) -> None:
        assert with_snapshots(*self.many, seen_by=seen_by).action == NoAction()

    @for_each(
        task_running=with_snapshots(*many, work=TaskRunning(TAKE.task, NOW)),
        listing_unknown=with_snapshots(*many).seeing(snapshots=THROTTLED),
        record_not_read_in_this_round=with_snapshots(*many, head=NOT_ASKED),
        not_known_to_have_formed=with_snapshots(*many, formed=THROTTLED).remembering(formed=None),
        none_superfluous=with_newest_snapshot(4),
    )
    def test_nothing_expires(self, example: Example) -> None:
        """The record must be fresh, because an operator may have restored one of these snapshots since."""
        assert example.action == NoAction()

    def test_nothing_expires_while_recover_has_stopped_the_puts(self) -> None:
        example = with_snapshots(*self.many)
        alarmed = replace(example.observed.local, errors=(f"memberID:{int(STOP_ALARM.member)} alarm:NOSPACE ",))
        assert not isinstance(example.seeing(local=alarmed).action, ExpireSnapshots)

    def test_nothing_expires_while_uploads_fail(self) -> None:
        """The existing snapshots may be the last ones."""
        wants_few = Policy("prod", keep_newest=1, keep_hourly=0, keep_daily=0)
        several = tuple(a_snapshot(snapshot_name(800 - n, minutes_ago=6 + 10 * n)) for n in range(5))
        denied = TaskEnded(TAKE.task, LONG_AGO, NOW, Unknown(UnknownReason.DENIED, "s3:PutObject"), final=True)
        failing = replace(with_snapshots(*several, work=denied).remembering(failures=1), policy=wants_few)
        assert failing.action == NoAction()
        young = (a_snapshot(snapshot_name(900, minutes_ago=0), age_seconds=1.0), *several)
        assert isinstance(failing.seeing(snapshots=young, work=NoTask()).action, ExpireSnapshots)


class TestRestoreTests:
    @staticmethod
    def last_tested(hours_ago: float | None, **changes: Any) -> Example:
        last, at = None, None
        if hours_ago is not None:
            last = RestoreTestRecord(snapshot_name(), A, RestoreTestResult.PASSED, "", 3.0, hours_ago * 3600)
            at = NOW - timedelta(hours=hours_ago)
        example = with_newest_snapshot(4, seen_by=changes.pop("seen_by", B)).seeing(last_drill=last, **changes)
        return example.remembering(restore_test_at=at)

    @pytest.mark.parametrize("hours_ago", [None, 24])
    def test_the_newest_snapshot_is_tested_once_a_day(self, hours_ago: float | None) -> None:
        assert self.last_tested(hours_ago).action == BeginTask(RestoreTest(snapshot_name(minutes_ago=4)))

    def test_a_test_that_could_not_run_is_retried_after_hours(self) -> None:
        """Each attempt fetches the whole database."""
        assert self.last_tested(None).remembering(restore_test_failed_at=NOW - timedelta(hours=5)).action == NoAction()
        assert isinstance(
            self.last_tested(None).remembering(restore_test_failed_at=NOW - RESTORE_TEST_RETRY).action, BeginTask
        )

    @pytest.mark.parametrize(("minutes_ago", "is_due"), [(59, False), (60, True)])
    def test_that_pause_is_no_longer_than_the_interval(self, minutes_ago: int, is_due: bool) -> None:
        hourly = self.last_tested(None).with_policy(drill_interval=timedelta(hours=1))
        failed = hourly.remembering(restore_test_failed_at=NOW - timedelta(minutes=minutes_ago))
        assert isinstance(failed.action, BeginTask) is is_due

    @for_each(
        tested_today=last_tested(23.9),
        tested_here_after_the_last_record=last_tested(30).remembering(restore_test_at=NOW - timedelta(hours=1)),
        not_the_first_voter=last_tested(None, seen_by=C),
        last_test_unknown=last_tested(None).seeing(last_drill=THROTTLED),
        last_test_not_read=last_tested(None).seeing(last_drill=NOT_ASKED),
        no_sound_snapshot=last_tested(None)
        .seeing(snapshots=NOT_ASKED)
        .remembering(snapshots=(a_snapshot(bad=True, name=snapshot_name(minutes_ago=1)),)),
        no_listing=last_tested(None).seeing(snapshots=NOT_ASKED).remembering(snapshots=None),
        turned_off=last_tested(None).with_policy(drill_interval=timedelta(0)),
        one_is_running=last_tested(None, work=TaskRunning(RestoreTest(snapshot_name()), NOW)),
        just_failed=last_tested(
            None, work=TaskEnded(RestoreTest(snapshot_name()), LONG_AGO, NOW, THROTTLED)
        ).remembering(failures=1),
    )
    def test_none_is_started(self, example: Example) -> None:
        assert example.action == NoAction()

    def test_a_remembered_listing_is_enough(self) -> None:
        """The listing is rarely read in the same round."""
        assert isinstance(self.last_tested(None, snapshots=NOT_ASKED).action, BeginTask)

    def test_an_invalid_record_counts_as_none(self) -> None:
        assert self.last_tested(None).seeing(last_drill=Unknown(UnknownReason.MALFORMED)).rule == "drill"
