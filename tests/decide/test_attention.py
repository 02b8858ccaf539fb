"""What is worth asking for: next to nothing while all is well, and at once whatever a decision waits for."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide import Reads, facts_to_read
from agent.decide.polling import may_be_last_voter, waiting_interval
from agent.decide.upkeep.snapshots import RESTORE_TEST_RETRY
from agent.model.disk import Data, Disk, EtcdStopped, Stage
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED
from agent.model.work import RestoreTest, TakeSnapshot, TaskEnded, TaskRunning
from tests.decide.examples import (
    LONG_AGO,
    NOW,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    a_healthy_three,
    a_learner,
    a_lost_three,
    a_moved_member,
    a_newcomer,
    a_snapshot,
    a_stopped_member,
    answers,
    before_the_first_generation,
    fleet,
    identity,
    instance,
    manifest,
    membership,
    record,
    snapshot_name,
    status,
    the_next,
    voter,
)
from tests.memories import memory_with

EVERYTHING = tuple(Reads)


def asked(example: Example, seconds_ago: float | None = 0.0) -> frozenset[Reads]:
    """What is asked where all of it was asked so many seconds ago (None: never); IMDS is always asked, and near."""
    at = {} if seconds_ago is None else dict.fromkeys(map(str, EVERYTHING), NOW - timedelta(seconds=seconds_ago))
    return facts_to_read(example.o, memory_with(example.memory, asked_at=at), example.policy) - {
        Reads.LIFECYCLE,
        Reads.REBALANCE,
    }


def test_an_instance_asks_every_few_seconds_whether_it_is_leaving_and_without_data_in_every_round() -> None:
    for example, every in ((a_healthy_three(seen_by=B), 3), (a_newcomer(), 0.25)):
        for seconds, due in ((every - 0.1, False), (every, True)):
            memory = memory_with(example.memory, asked_at={Reads.LIFECYCLE: NOW - timedelta(seconds=seconds)})
            assert (Reads.LIFECYCLE in facts_to_read(example.o, memory, example.policy)) is due


def test_who_is_leaving_looks_at_the_fleet_and_at_the_others() -> None:
    leaving = a_healthy_three(seen_by=B).remembering(leaving_since=NOW)
    assert asked(leaving, 2) == {Reads.FLEET, Reads.OTHERS}


def test_a_follower_looks_at_the_fleet_once_lest_its_launching_hook_waits() -> None:
    for_the_first_time = a_healthy_three(seen_by=B).remembering(fleet=None)
    assert asked(for_the_first_time, 14) == frozenset()
    assert asked(for_the_first_time, 15) == {Reads.FLEET}


def test_while_its_group_launches_it_it_looks_whether_the_hook_waits_by_now() -> None:
    assert asked(a_healthy_three(seen_by=B).remembering(launching_since=NOW), 15) == {Reads.FLEET}


def test_a_healthy_follower_looks_for_a_newer_generation_every_five_minutes_and_for_nothing_else() -> None:
    follower = a_healthy_three(seen_by=B)
    assert asked(follower, 299) == frozenset()
    assert asked(follower, 300) == {Reads.HEAD}


def test_beside_the_leader_the_fleet_is_looked_at_once_a_minute() -> None:
    assert asked(a_healthy_three(), 59) == frozenset()
    assert asked(a_healthy_three(), 60) == {Reads.FLEET}


def test_a_member_that_falls_silent_is_asked_about_at_once() -> None:
    silent = a_healthy_three().seeing(answers=answers(A, B, silent=(C,)))
    assert asked(silent, 2) == {Reads.FLEET}
    assert asked(silent, 1) == frozenset()


def test_and_less_often_the_longer_it_is_silent() -> None:
    silent = a_healthy_three().seeing(answers=answers(A, B, silent=(C,)))
    for_long = silent.remembering(silent_since={each.id: NOW - timedelta(hours=1) for each in [voter(C)]})
    assert asked(for_long, 14) == frozenset()
    assert asked(for_long, 15) == {Reads.FLEET}


def test_at_first_everything_is_asked_that_is_not_at_hand() -> None:
    """But for the others, while our own etcd lists them."""
    first = a_healthy_three().remembering(bucket_verdict=None, head=None, snapshots=None, hold=NOT_ASKED)
    assert asked(first, None) == {Reads.HEAD, Reads.BUCKET, Reads.FLEET, Reads.SNAPSHOTS, Reads.HOLD, Reads.FOREIGN}


def test_whether_an_etcd_runs_in_the_fleet_is_looked_at_only_before_the_first_generation() -> None:
    assembling = before_the_first_generation()
    assert Reads.LISTENING in asked(assembling, 0)
    assert Reads.LISTENING not in asked(assembling.remembering(no_generation_since=None), None)
    assert Reads.LISTENING not in asked(assembling.seeing(disk=Disk(identity(A), Data.PRESENT)), 0)


def test_a_bucket_that_was_judged_is_not_judged_again() -> None:
    assert Reads.BUCKET not in asked(a_newcomer(), None)
    assert Reads.BUCKET in asked(a_newcomer().remembering(bucket_verdict=None), 5)


def test_an_empty_disk_asks_for_everything_it_joins_by() -> None:
    assert asked(a_newcomer().seeing(membership=NOT_ASKED), 3) == {Reads.HEAD, Reads.FLEET, Reads.OTHERS}
    assert Reads.FLEET in asked(before_the_first_generation(), 3)


def test_a_member_that_restarts_in_place_needs_nothing_of_ec2() -> None:
    assert Reads.FLEET not in asked(a_stopped_member(), None)


@pytest.mark.parametrize("why", ["moved", "ends early", "learns", "unread", "unsigned"])
def test_unless_it_moved_or_keeps_ending_or_cannot_tell(why: str) -> None:
    """An etcd that was removed while everybody else moved finds the others only through EC2."""
    example = {
        "moved": a_moved_member(),
        "ends early": a_stopped_member().remembering(quick_exits=1),
        "learns": a_learner().seeing(membership=NOT_ASKED),
        "unread": a_stopped_member().seeing(disk=TIMEOUT),
        "unsigned": a_stopped_member().seeing(disk=Disk(None, Data.EMPTY)),
    }[why]
    assert Reads.FLEET in asked(example, 3)


class TestTheHead:
    def test_without_a_quorum_a_running_etcd_looks_every_five_seconds(self) -> None:
        lost = a_healthy_three(seen_by=B).seeing(membership=TIMEOUT)
        assert Reads.HEAD not in asked(lost, 4)
        assert Reads.HEAD in asked(lost, 5)

    def test_whoever_waits_without_an_etcd_looks_in_every_round(self) -> None:
        """It starts nothing without a look; and its rounds come ever less often the longer it waits."""
        waiting = before_the_first_generation().remembering(unsettled_since=NOW - timedelta(minutes=9))
        assert Reads.HEAD in asked(waiting, 0)
        assert waiting_interval(*waiting.values) == timedelta(seconds=5)
        assert waiting_interval(*before_the_first_generation().values) == timedelta(milliseconds=250)

    def test_an_etcd_that_was_never_stamped_is_still_on_its_way(self) -> None:
        starting = a_healthy_three().seeing(disk=Disk(identity(A, Stage.STARTING), Data.PRESENT), membership=NOT_ASKED)
        assert Reads.HEAD in asked(starting, 0.25)
        assert Reads.HEAD in asked(starting.seeing(disk=TIMEOUT), 0.25)

    def test_a_settled_member_that_never_saw_a_record_keeps_looking(self) -> None:
        """The bucket was emptied, or has not answered since this agent started."""
        assert Reads.HEAD in asked(a_healthy_three(seen_by=B).remembering(head=None, formed=None), 5)

    def test_so_does_one_whose_generation_nobody_has_written_down_as_formed(self) -> None:
        assert Reads.HEAD in asked(a_healthy_three(seen_by=B).remembering(formed=None), 5)


class TestASpare:
    spare = (
        a_learner()
        .seeing(fleet=NOT_ASKED, membership=NOT_ASKED)
        .remembering(
            membership=membership(voter(A), voter(B), voter(C)), fleet=fleet(*map(instance, (A, B, C, D)), desired=4)
        )
    )

    def test_it_asks_its_members_and_hardly_aws(self) -> None:
        assert asked(self.spare, 59) == {Reads.OTHERS}
        assert asked(self.spare, 60) == {Reads.OTHERS, Reads.FLEET}

    @pytest.mark.parametrize("forgotten", ["membership", "fleet"])
    def test_a_learner_that_does_not_know_its_place_is_no_spare(self, forgotten: str) -> None:
        assert Reads.FLEET in asked(self.spare.remembering(**{forgotten: None}), 3)

    def test_nor_is_one_whose_voters_did_not_answer_the_last_time(self) -> None:
        """It names its last leader for as long as it runs."""
        assert Reads.FLEET in asked(self.spare.remembering(no_quorum_since=NOW), 3)

    def test_nor_is_one_that_does_not_answer(self) -> None:
        assert Reads.HEAD in asked(self.spare.seeing(local=TIMEOUT), 5)


def test_who_has_a_list_of_its_own_does_not_ask_the_others_for_it() -> None:
    assert Reads.OTHERS not in asked(a_healthy_three(seen_by=B), None)
    leaderless = a_healthy_three(seen_by=B).seeing(local=status(B, leader=None), membership=NOT_ASKED)
    assert Reads.OTHERS in asked(leaderless, None)


class TestSnapshots:
    """What a voter of a healthy cluster lists, and when: by its last listing and the clock, it may be its turn."""

    @staticmethod
    def listed(minutes_ago: float, seen_by: InstanceId = B, *, read: float = 0, index: int = 850) -> Example:
        """The newest was so old when this agent last listed them, so many minutes ago; raft's index is at 1000."""
        name = snapshot_name(minutes_ago=minutes_ago)
        return a_healthy_three(seen_by).remembering(
            snapshots=(a_snapshot(name),),
            snapshots_read_at=NOW - timedelta(minutes=read),
            manifest=manifest(name, raft_index=index),
            behind_since=LONG_AGO,
            restore_test_at=NOW,
        )

    @pytest.mark.parametrize(("seen_by", "minutes"), [(B, 5), (C, 7.5), (A, 10)])
    def test_they_are_listed_when_it_is_this_voters_turn(self, seen_by: InstanceId, minutes: float) -> None:
        """The first lets go of old ones, too, for which it needs to know what the newest generation began with."""
        wanted = {Reads.SNAPSHOTS, Reads.HEAD} if seen_by == B else {Reads.SNAPSHOTS}
        assert asked(self.listed(minutes, seen_by), 5) == wanted
        assert asked(self.listed(minutes, seen_by), 4) == frozenset()
        assert asked(self.listed(minutes - 0.1, seen_by), 59) == frozenset()
        assert asked(self.listed(minutes - 3, seen_by, read=3), 5) == wanted, "it has aged since it was read"

    @pytest.mark.parametrize(("seen_by", "minutes"), [(C, 2.5), (A, 5)])
    def test_after_a_rest_those_before_have_their_time(self, seen_by: InstanceId, minutes: float) -> None:
        rested = self.listed(600, seen_by)
        assert asked(rested.remembering(behind_since=NOW - timedelta(minutes=minutes)), 5) == {Reads.SNAPSHOTS}
        assert asked(rested.remembering(behind_since=NOW - timedelta(minutes=minutes - 0.1)), 5) == frozenset()

    @pytest.mark.parametrize("seen_by", [A, B, C])
    def test_an_idle_cluster_lists_none_but_once_a_day_by_one_of_its_members(self, seen_by: InstanceId) -> None:
        """Nothing was written since: the index stands still."""
        idle = self.listed(60 * 23, seen_by, read=60 * 20, index=1000)
        assert Reads.SNAPSHOTS not in asked(idle, 86_399)
        assert (Reads.SNAPSHOTS in asked(idle, 86_400)) == (seen_by == B)

    @pytest.mark.parametrize("seen_by", [A, B, C])
    def test_without_any_all_voters_look_until_there_is_one(self, seen_by: InstanceId) -> None:
        none = a_healthy_three(seen_by).remembering(snapshots=(), restore_test_at=NOW)
        for example in (
            none,
            none.remembering(snapshots=None, snapshots_read_at=None),
            none.remembering(head=None),
        ):
            assert Reads.SNAPSHOTS in asked(example, 5)
            assert Reads.SNAPSHOTS not in asked(example, 4)

    def test_the_last_counts_that_was_stored_whatever_its_takers_clock_says(self) -> None:
        ahead = a_snapshot(snapshot_name(minutes_ago=-4), age_seconds=600.0)
        just_taken = a_snapshot(snapshot_name(minutes_ago=0))
        listed = self.listed(600).remembering(manifest=manifest(ahead.name))
        assert Reads.SNAPSHOTS in asked(listed.remembering(snapshots=(ahead,)), 5)
        assert Reads.SNAPSHOTS not in asked(listed.remembering(snapshots=(just_taken, ahead)), 5)

    def test_what_was_just_made_is_looked_at_once(self) -> None:
        done = TaskEnded(TakeSnapshot(record(A).generation), LONG_AGO, NOW)
        made = self.listed(4, read=1).seeing(work=done)
        assert Reads.SNAPSHOTS in asked(made, 0)
        assert Reads.SNAPSHOTS not in asked(made.remembering(snapshots_read_at=NOW), 0)

    def test_nothing_is_listed_while_one_is_taken(self) -> None:
        busy = self.listed(60).seeing(work=TaskRunning(TakeSnapshot(record(A).generation), NOW))
        assert asked(busy, 299) == frozenset()

    def test_who_has_no_turn_lists_none(self) -> None:
        without_us = a_healthy_three(B).seeing(membership=membership(voter(A), voter(C)))
        assert Reads.SNAPSHOTS not in asked(without_us, 9999)
        assert Reads.SNAPSHOTS not in asked(a_learner(), 9999)


class TestDrills:
    due = TestSnapshots.listed(4).remembering(restore_test_at=None)

    def test_where_one_is_due_the_first_asks_when_the_last_was(self) -> None:
        for example in (self.due, self.due.remembering(restore_test_at=NOW - timedelta(days=1))):
            assert asked(example, 5) == {Reads.DRILL}
            assert asked(example, 4) == frozenset()

    def test_and_then_not_for_a_day(self) -> None:
        """It asked every five seconds for ever once it had done one, in an idle cluster."""
        done = TaskEnded(RestoreTest(snapshot_name()), LONG_AGO, NOW - timedelta(minutes=1))
        lately = self.due.remembering(restore_test_at=NOW - timedelta(hours=23)).seeing(work=done)
        assert Reads.DRILL not in asked(lately.remembering(snapshots_read_at=NOW), 9999)

    def test_nor_while_the_next_try_is_hours_away(self) -> None:
        failed = self.due.remembering(restore_test_failed_at=NOW - RESTORE_TEST_RETRY + timedelta(seconds=1))
        assert Reads.DRILL not in asked(failed, 9999)
        assert Reads.DRILL in asked(failed.remembering(restore_test_failed_at=NOW - RESTORE_TEST_RETRY), 5)

    @pytest.mark.parametrize("seen_by", [B, C])
    def test_but_whoever_told_of_one_that_failed_looks_for_a_better_one(self, seen_by: InstanceId) -> None:
        """An operator's own drill ends the alert in minutes, and so does another agent's."""
        in_doubt = TestSnapshots.listed(4, seen_by).remembering(restore_test_in_doubt=True)
        assert Reads.DRILL not in asked(in_doubt, 299)
        assert Reads.DRILL in asked(in_doubt, 300)

    def test_nobody_else_asks_and_nobody_without_need(self) -> None:
        unwanted = replace(self.due, policy=replace(self.due.policy, drill_interval=timedelta(0)))
        for example in (
            TestSnapshots.listed(4, C).remembering(restore_test_at=None),
            self.due.remembering(snapshots=()),
            self.due.seeing(work=TaskRunning(RestoreTest(snapshot_name()), NOW)),
            self.due.seeing(local=TIMEOUT),
            unwanted,
        ):
            assert Reads.DRILL not in asked(example, 9999)


class TestALostQuorum:
    lost = a_lost_three(A).seeing(membership=NOT_ASKED)

    def test_before_anybody_is_told_nothing_more_is_asked(self) -> None:
        early = self.lost.remembering(no_quorum_since=NOW - timedelta(seconds=4), leaderless_since=NOW)
        assert asked(early, 5) == {Reads.HEAD, Reads.OTHERS}

    def test_then_the_others_and_the_snapshots_in_every_round(self) -> None:
        young = self.lost.remembering(leaderless_since=NOW - timedelta(seconds=29))
        assert asked(young, 0) == {Reads.REPORTS, Reads.OTHERS, Reads.SNAPSHOTS}

    def test_and_the_head_once_the_grace_is_over(self) -> None:
        assert asked(self.lost, 0) == {Reads.REPORTS, Reads.OTHERS, Reads.SNAPSHOTS, Reads.HEAD}

    def test_and_the_fleet_as_in_any_trouble(self) -> None:
        assert Reads.FLEET in asked(self.lost, 2)

    def test_whoever_may_leave_as_the_last_one_reads_its_log_and_looks_for_its_snapshot_at_once(self) -> None:
        """Of a spot instance's last 45 s none is to be spent on waiting."""
        stopped = self.lost.seeing(process=EtcdStopped(), local=NOT_ASKED).remembering(no_quorum_since=NOW)
        assert not may_be_last_voter(stopped.o, stopped.memory)
        assert Reads.SNAPSHOTS not in asked(stopped, 0)
        leaving = stopped.remembering(leaving_since=NOW)
        assert may_be_last_voter(leaving.o, leaving.memory)
        assert Reads.SNAPSHOTS in asked(leaving, 0)

    def test_once_it_was_proven_every_fact_of_the_proof_in_every_round(self) -> None:
        """However long a round takes: between two steps of a rescue the proof is wanted again."""
        proven = self.lost.remembering(proven_lost=record(A).generation, proven_lost_at=NOW - timedelta(minutes=2))
        assert Reads.FLEET in asked(proven, 0)
        assert Reads.FLEET not in asked(proven.remembering(proven_lost_at=NOW - timedelta(minutes=3)), 0)
        assert Reads.FLEET not in asked(proven.remembering(proven_lost=the_next().generation), 0)
        assert Reads.FLEET not in asked(proven.remembering(head=None), 0)

    def test_a_quorum_that_answers_ends_all_that(self) -> None:
        healed = a_healthy_three().remembering(no_quorum_since=LONG_AGO, leaderless_since=LONG_AGO)
        assert asked(healed, 59) == frozenset()


def test_alarms_are_asked_for_where_etcd_speaks_of_a_full_database() -> None:
    full = replace(status(A), errors=("etcdserver: no space", "memberID:255 alarm:NOSPACE"))
    assert asked(a_healthy_three().seeing(local=full), 5) == {Reads.ALARMS}
    assert asked(a_healthy_three().seeing(local=full), 4) == frozenset()
    assert Reads.ALARMS not in asked(a_healthy_three(B).seeing(local=replace(full, member_id=status(B).member_id)), 5)
