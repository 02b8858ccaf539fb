"""A terminating instance's member leaves while the others serve. An instance whose data is needed is kept."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.decide.lifecycle.drain import LEAVE_NOW_BELOW
from agent.decide.lifecycle.termination.deadlines import (
    CONFIRMATION_TIMEOUT,
    FLEET_READ_TIME,
    PROMOTION_TIME,
    PROMOTION_TIMEOUT,
    REPLACEMENT_TIMEOUT,
)
from agent.decide.lifecycle.termination.only_voter import LAST_SAVE
from agent.decide.shared.hooks import COMPLETE_EVERY
from agent.model.aws.fleet import FleetDescription, Group, InstanceState, Transition
from agent.model.aws.partial_listing import Unlisted
from agent.model.aws.spot import LONGEST_NOTICE, SpotAction
from agent.model.bucket.snapshot import Origin, Rescued
from agent.model.decision.actions import (
    BeginTask,
    CompleteHook,
    HeartbeatHook,
    MoveLeader,
    NoAction,
    Outcome,
    PromoteMember,
    Quarantine,
    RemoveMember,
    Result,
    StampIdentity,
    StartEtcd,
    StopEtcd,
    StopReason,
    Wait,
)
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import NoTask, RescueLog, RestoreTest, TakeSnapshot, TaskEnded, TaskRunning
from agent.model.etcd.members import DataInspection
from agent.model.hold import Hold
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.memory import remember_result
from tests.kit.examples.cluster import (
    A_MINUTE_AGO,
    CLUSTER,
    LONG_AGO,
    MEMBERS,
    NOW,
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
    a_learner,
    a_lost_three,
    a_new_instance,
    a_snapshot,
    a_stopped_member,
    all_terminated,
    an_added_learner,
    answers,
    entry,
    fleet,
    identity,
    instance,
    learner,
    manifest,
    membership,
    reclaimed,
    snapshot_name,
    stalled,
    status,
    voter,
)
from tests.kit.examples.lifecycle import one_terminating, terminating

SECOND = timedelta(seconds=1)
WAIT = Wait(Blocker.TERMINATING)
REMOVE_B = RemoveMember(MEMBERS[B])
COMPLETE_TERMINATION = CompleteHook(Transition.TERMINATING)
COMPLETE_LAUNCH = CompleteHook(Transition.LAUNCHING)
JUST_COMPLETED = {Transition.TERMINATING: NOW}


def test_a_fenced_etcd_that_cannot_be_stopped_does_not_delay_the_termination() -> None:
    def after_a_failed_stop(example: Example) -> Example:
        assert example.action == StopEtcd(StopReason.FENCED)
        return replace(example, memory=remember_result(example.memory, example.decided, Result(Outcome.MAYBE), NOW))

    fenced = Disk(identity(B, Stage.FENCED), Data.PRESENT)
    stuck = after_a_failed_stop(one_terminating().seeing(disk=fenced))
    assert stuck.action == COMPLETE_TERMINATION
    assert stuck.seeing(lifecycle_target="Warmed:Stopped").action == StopEtcd(StopReason.FENCED)
    assert after_a_failed_stop(a_healthy_three(B).seeing(disk=fenced)).action == StopEtcd(StopReason.FENCED)


def test_fenced_data_that_cannot_be_moved_does_not_delay_the_termination() -> None:
    def after_a_failed_move(example: Example) -> Example:
        assert isinstance(example.action, Quarantine)
        return replace(example, memory=remember_result(example.memory, example.decided, Result(Outcome.MAYBE), NOW))

    fenced = {"disk": Disk(identity(B, Stage.FENCED), Data.PRESENT), "process": EtcdStopped(0)}
    stuck = after_a_failed_move(one_terminating().seeing(**fenced))
    assert stuck.action == COMPLETE_TERMINATION
    assert isinstance(stuck.seeing(lifecycle_target="Warmed:Stopped").action, Quarantine)
    assert isinstance(after_a_failed_move(a_healthy_three(B).seeing(**fenced)).action, Quarantine)


def with_standby(example: Example, **changes: Any) -> Example:
    """Add D as a standby learner, in sync unless `changes` say otherwise."""
    four = membership(voter(A), voter(B), voter(C), learner(D))
    return example.seeing(membership=four).answering(D, replace(status(D), is_learner=True, **changes))


class TestAVoter:
    def test_a_follower_removes_itself(self) -> None:
        assert one_terminating(B).action == REMOVE_B

    def test_the_termination_must_be_read_in_this_round(self) -> None:
        assert one_terminating(B).seeing(lifecycle_target="InService").action == NoAction()
        unconfirmed = one_terminating(B).seeing(lifecycle_target=TIMEOUT)
        assert unconfirmed.action == Wait(Blocker.UNKNOWN_FACT), "only remembered"
        assert unconfirmed.checks_against(REMOVE_B)

    def test_the_leader_transfers_leadership_first(self) -> None:
        assert one_terminating(A).answering(B, replace(status(B), applied_index=1001)).action == MoveLeader(MEMBERS[B])

    def test_leadership_goes_only_to_a_voter_that_is_not_terminating(self) -> None:
        """Two terminating voters would pass it back and forth."""
        b = instance(B, lifecycle="Terminating:Wait")
        assert one_terminating(A).seeing(fleet=fleet(instance(A), b, instance(C))).action == MoveLeader(MEMBERS[C])
        assert one_terminating(A).seeing(fleet=fleet(instance(A), b)).action == MoveLeader(MEMBERS[C]), (
            "C is not listed"
        )
        all_three = fleet(instance(A), b, instance(C, lifecycle="Terminating:Wait"))
        assert one_terminating(A).seeing(fleet=all_three).action == WAIT

    def test_the_leader_waits_briefly_for_a_fresh_listing(self) -> None:
        unread = one_terminating(A).seeing(fleet=TIMEOUT).remembering(fleet_read_at=LONG_AGO)
        assert unread.action == Wait(Blocker.UNKNOWN_FACT)
        assert terminating(unread, FLEET_READ_TIME.total_seconds()).action == MoveLeader(MEMBERS[B])
        assert unread.remembering(group_terminates_since=None).action == MoveLeader(MEMBERS[B])
        assert reclaimed(unread, 5).action == MoveLeader(MEMBERS[B]), "no time for that"

    def test_leadership_does_not_go_to_a_silent_voter(self) -> None:
        five = membership(*map(voter, (A, B, C, D, E)))
        example = one_terminating(A).seeing(membership=five, answers=answers(A, C, D, E, silent=(B,)), fleet=TIMEOUT)
        assert terminating(example, 10).remembering(fleet_read_at=LONG_AGO).action == MoveLeader(MEMBERS[C])

    def test_it_stays_while_the_quorum_needs_it(self) -> None:
        assert one_terminating(B).seeing(answers=answers(A, B, silent=(C,))).action == WAIT

    def test_a_standby_learner_in_sync_is_promoted_first(self) -> None:
        """The learner's own agent reads the fleet only once a minute."""
        assert with_standby(one_terminating(B)).action == PromoteMember(MEMBERS[D])
        unread = with_standby(one_terminating(B)).seeing(fleet=THROTTLED).remembering(fleet_read_at=LONG_AGO)
        assert unread.action == PromoteMember(MEMBERS[D]), "by an older listing"

    def test_no_promotion_if_enough_voters_remain(self) -> None:
        five = membership(*map(voter, (A, B, C, E)), learner(D))
        enough = with_standby(one_terminating(B)).seeing(membership=five).answering(E, status(E))
        assert enough.action == REMOVE_B
        e_goes = fleet(*map(instance, (A, B, C, D)), instance(E, lifecycle="Terminating:Wait"))
        assert enough.seeing(fleet=e_goes).action == PromoteMember(MEMBERS[D])

    def test_a_learner_at_90_percent_of_the_log_is_in_sync(self) -> None:
        assert with_standby(one_terminating(B), applied_index=900).action == PromoteMember(MEMBERS[D])

    @pytest.mark.parametrize("changes", [{"applied_index": 999, "due_index": 1000}, {"leader": None}])
    def test_a_learner_out_of_sync_is_not_awaited(self, changes: dict[str, object]) -> None:
        assert with_standby(one_terminating(B), **changes).action == REMOVE_B

    def test_the_promotion_has_a_timeout(self) -> None:
        late = with_standby(terminating(one_terminating(B), PROMOTION_TIMEOUT.total_seconds()))
        assert late.remembering(heartbeat_at=NOW).action == REMOVE_B
        just_restarted = with_standby(one_terminating(B)).remembering(group_terminates_since=None)
        assert just_restarted.action == REMOVE_B

    def test_an_initial_member_that_never_serves_removes_itself(self) -> None:
        slot = replace(voter(B), name="", client_urls=())
        example = terminating(a_healthy_three(B)).seeing(
            membership=membership(voter(A), slot, voter(C)),
            disk=Disk(identity(B, Stage.STARTING), Data.PRESENT),
            local=TIMEOUT,
            answers=answers(A, C, silent=(B,)),
        )
        assert "about to start" in example.remembering(silent_since={MEMBERS[B]: NOW - SECOND}).checked.because
        assert example.remembering(silent_since={MEMBERS[B]: A_MINUTE_AGO}).action == RemoveMember(MEMBERS[B])
        assert example.seeing(lifecycle_target="InService").checks_against(RemoveMember(MEMBERS[B]))
        another = terminating(a_healthy_three(C)).seeing(membership=example.observed.membership)
        assert another.checks_against(RemoveMember(MEMBERS[B]))

    def test_once_removed_it_waits_for_etcd_to_exit(self) -> None:
        assert one_terminating(B).seeing(membership=membership(voter(A), voter(C))).action == WAIT

    def test_it_waits_while_no_quorum_answers(self) -> None:
        assert one_terminating(B).seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)


class TestSeveralAtOnce:
    """Two of three voters are terminating. The second waits for a replacement voter."""

    both_go = fleet(instance(A), *(instance(each, lifecycle="Terminating:Wait") for each in (B, C)))
    second = one_terminating(B).seeing(membership=membership(voter(A), voter(B)), answers=answers(A, B), fleet=both_go)

    def test_the_first_leaves_at_once(self) -> None:
        """The group may launch a replacement only after that."""
        assert one_terminating(B).seeing(fleet=self.both_go).action == REMOVE_B

    def test_only_one_of_them_is_first(self) -> None:
        """Both may read a list of three before either has left."""
        assert one_terminating(C).seeing(fleet=self.both_go).action == WAIT
        b_leads = replace(status(C), leader=MEMBERS[B])
        assert one_terminating(C).seeing(fleet=self.both_go, local=b_leads).action == RemoveMember(MEMBERS[C]), (
            "it goes last"
        )
        assert one_terminating(C).seeing(fleet=self.both_go, local=TIMEOUT).action == WAIT

    def test_the_order_holds_while_a_zone_is_impaired(self) -> None:
        """EC2 then lists no instances, but describes both by ID."""
        seen = Unlisted(UnknownReason.FAILED, "", FleetDescription(self.both_go.instances, self.both_go.groups))
        assert one_terminating(C).seeing(fleet=seen).action == WAIT
        assert one_terminating(B).seeing(fleet=seen).action == REMOVE_B
        leads = one_terminating(A).seeing(fleet=seen)
        assert leads.action == WAIT, "no voter can take over leadership"

    def test_the_second_waits_for_another_voter(self) -> None:
        assert self.second.action == WAIT
        three = self.second.seeing(membership=membership(voter(A), voter(B), voter(D)), answers=answers(A, B, D))
        assert three.action == REMOVE_B

    def test_the_wait_has_a_timeout(self) -> None:
        timeout = REPLACEMENT_TIMEOUT.total_seconds()
        assert terminating(self.second, timeout - 1).remembering(heartbeat_at=NOW).action == WAIT
        assert terminating(self.second, timeout).remembering(heartbeat_at=NOW).action == REMOVE_B

    def test_no_wait_after_a_scale_in(self) -> None:
        for desired in (0, 1, 2):
            fewer = replace(self.both_go, groups=(Group("group", desired),))
            assert self.second.seeing(fleet=fewer).action == REMOVE_B

    def test_no_wait_shortly_before_aws_reclaims_the_instance(self) -> None:
        seconds = LEAVE_NOW_BELOW.total_seconds()
        assert reclaimed(self.second, seconds).action == WAIT
        assert reclaimed(self.second, seconds - 1).action == REMOVE_B

    def test_the_last_listing_counts_while_ec2_is_silent(self) -> None:
        unread = self.second.seeing(fleet=THROTTLED).remembering(fleet_read_at=LONG_AGO)
        assert unread.action == WAIT
        unconfirmed = terminating(unread, CONFIRMATION_TIMEOUT.total_seconds()).remembering(
            fleet=None, heartbeat_at=NOW
        )
        assert unconfirmed.action == REMOVE_B


class TestConfirmationByTheGroup:
    """IMDS may say `Terminated` although only the root volume is replaced."""

    unread = one_terminating(B).seeing(fleet=TIMEOUT).remembering(fleet_read_at=LONG_AGO)

    def test_a_voter_stays_until_the_group_is_read(self) -> None:
        assert self.unread.action == Wait(Blocker.UNKNOWN_FACT)
        assert self.unread.remembering(fleet_read_at=None).action == Wait(Blocker.UNKNOWN_FACT)
        assert self.unread.remembering(fleet_read_at=NOW).action == REMOVE_B

    def test_a_description_of_this_instance_is_enough(self) -> None:
        by_id = self.unread.remembering(described=FleetDescription((instance(B),), ()), described_at=NOW)
        assert by_id.action == REMOVE_B
        assert by_id.remembering(described=FleetDescription((instance(A),), ())).action == Wait(Blocker.UNKNOWN_FACT)

    def test_imds_is_trusted_after_a_timeout(self) -> None:
        timeout = CONFIRMATION_TIMEOUT.total_seconds()
        kept = terminating(self.unread, timeout - 1).remembering(heartbeat_at=NOW)
        assert kept.action == Wait(Blocker.UNKNOWN_FACT)
        assert terminating(self.unread, timeout).remembering(heartbeat_at=NOW).action == REMOVE_B

    def test_imds_is_trusted_at_once_if_no_hook_is_pending(self) -> None:
        ends = self.unread.remembering(heartbeat_refused_at=NOW)
        assert ends.action == REMOVE_B

    def test_a_learner_stays_until_the_group_is_read(self) -> None:
        standby = a_learner().seeing(lifecycle_target="Terminated", fleet=TIMEOUT)
        since = NOW - SECOND
        standby = standby.remembering(group_terminates_since=since, heartbeat_at=since, fleet_read_at=LONG_AGO)
        assert standby.action == Wait(Blocker.UNKNOWN_FACT)
        assert standby.remembering(fleet_read_at=NOW).action == RemoveMember(MEMBERS[D])


class TestALearner:
    def test_it_leaves_at_once(self) -> None:
        assert terminating(a_learner()).action == RemoveMember(MEMBERS[D])

    def test_a_standby_learner_is_promoted_for_a_terminating_voter(self) -> None:
        standby = a_learner().seeing(membership=membership(voter(A), voter(B), voter(C), learner(D)))
        here = [instance(A), instance(C), instance(D)]
        stays = fleet(*here, instance(B))
        goes = fleet(*here, instance(B, lifecycle="Terminating:Wait"))
        assert standby.seeing(fleet=stays).action == NoAction()
        assert standby.seeing(fleet=goes).action == PromoteMember(MEMBERS[D])


class TestTheOnlyVoter:
    alone = one_terminating(A).seeing(membership=membership(voter(A)), answers=answers(A))
    scaled_to_zero = fleet(instance(A, lifecycle="Terminating:Wait"), desired=0)

    def test_it_waits_for_a_replacement(self) -> None:
        assert self.alone.action == WAIT
        assert self.alone.seeing(fleet=THROTTLED).remembering(fleet_read_at=LONG_AGO).action == WAIT

    def test_snapshots_continue_while_it_waits(self) -> None:
        """The hook can last two days, and the instance is terminated afterwards."""
        old = a_snapshot(snapshot_name(minutes_ago=6))
        due = self.alone.seeing(snapshots=(old,), manifest=manifest(old.name)).remembering(behind_since=LONG_AGO)
        task = BeginTask(TakeSnapshot(identity(A).generation, Origin.SCHEDULE))
        assert due.action == task
        assert due.seeing(lifecycle_target=TIMEOUT).action == task
        assert due.seeing(work=TaskRunning(task.task, NOW)).action == WAIT
        assert reclaimed(due, 100).action == WAIT, "it would delay the rescue"

    def test_at_capacity_zero_etcd_is_stopped_to_save_its_log(self) -> None:
        assert self.alone.seeing(fleet=self.scaled_to_zero).action == StopEtcd(StopReason.LEAVE)

    def test_etcd_is_not_stopped_while_there_are_learners(self) -> None:
        example = self.alone.seeing(fleet=self.scaled_to_zero, membership=membership(voter(A), learner(D)))
        assert example.action == WAIT

    def test_etcd_is_not_stopped_without_a_desired_capacity(self) -> None:
        no_group = replace(self.scaled_to_zero, groups=())
        assert self.alone.seeing(fleet=no_group).action == WAIT
        assert self.alone.seeing(fleet=no_group).checks_against(StopEtcd(StopReason.LEAVE))

    def test_etcd_is_not_stopped_on_an_old_listing(self) -> None:
        example = self.alone.seeing(fleet=TIMEOUT).remembering(fleet=self.scaled_to_zero, fleet_read_at=NOW)
        assert example.decided.action == StopEtcd(StopReason.LEAVE)
        assert example.action == Wait(Blocker.SAFETY_CHECK)


INSPECTION = DataInspection(CLUSTER, MEMBERS[A], (entry(A),), POSITION, 900)
RESCUED = manifest(rescued=Rescued(A, MEMBERS[A], POSITION))
FENCE = StampIdentity(identity(A, Stage.FENCED), ends=True)
TASK = RescueLog(identity(A).generation, Rescued(A, MEMBERS[A], POSITION))


def stopped_for_good() -> Example:
    """The last voter of a fleet that is scaled to zero, with etcd stopped."""
    return (
        terminating(a_stopped_member(A), 10)
        .seeing(membership=TIMEOUT, fleet=TestTheOnlyVoter.scaled_to_zero, survey=INSPECTION, leader_seen=False)
        .remembering(no_quorum_since=NOW)
    )


class TestTheLastLog:
    def test_the_rescue_starts_and_is_awaited(self) -> None:
        assert stopped_for_good().action == BeginTask(TASK)
        assert stopped_for_good().seeing(work=TaskRunning(TASK, NOW)).action == Wait(Blocker.RESCUE)

    def test_a_restore_test_does_not_delay_the_rescue(self) -> None:
        testing = TaskRunning(RestoreTest(snapshot_name()), NOW)
        assert stopped_for_good().seeing(work=testing).action == BeginTask(TASK)

    def test_a_failed_rescue_is_retried(self) -> None:
        failed = TaskEnded(TASK, A_MINUTE_AGO, NOW, Unknown(UnknownReason.TIMEOUT, "S3 did not answer"))
        waits = stopped_for_good().seeing(work=failed).remembering(failures=1)
        assert waits.action == Wait(Blocker.RESCUE)
        assert "S3 did not answer" in waits.decided.because
        assert waits.seeing(work=replace(failed, at=A_MINUTE_AGO)).action == BeginTask(TASK)

    def test_etcd_stays_stopped_until_its_files_are_inspected(self) -> None:
        assert stopped_for_good().seeing(survey=NOT_ASKED).action == Wait(Blocker.RESCUE)
        assert stopped_for_good().seeing(survey=NOT_ASKED, work=NoTask()).checked.rule == "save-last-log"

    def test_the_saved_disk_is_fenced_before_the_hook_is_completed(self) -> None:
        """Another hook may keep the instance alive, and writes acknowledged then would be lost."""
        saved = stopped_for_good().seeing(manifest=RESCUED)
        assert saved.action == FENCE
        fenced = saved.seeing(disk=Disk(identity(A, Stage.FENCED), Data.PRESENT))
        assert isinstance(fenced.action, Quarantine)
        assert fenced.seeing(disk=Disk(None, Data.ABSENT), survey=NOT_ASKED).action == COMPLETE_TERMINATION

    def test_the_tasks_result_counts_before_the_bucket_lists_it(self) -> None:
        just_now = TaskEnded(TASK, A_MINUTE_AGO, NOW, manifest=RESCUED)
        assert stopped_for_good().seeing(work=just_now, manifest=THROTTLED).action == FENCE

    def test_the_fence_needs_the_termination_read_in_this_round(self) -> None:
        unconfirmed = stopped_for_good().seeing(manifest=RESCUED, lifecycle_target=TIMEOUT)
        assert unconfirmed.action == Wait(Blocker.UNKNOWN_FACT)
        assert unconfirmed.checks_against(FENCE)

    def test_on_hold_etcd_restarts_instead(self) -> None:
        """A hold must not cause an outage."""
        held = stopped_for_good().seeing(manifest=RESCUED, hold=Hold("anna", "we look into it"))
        assert isinstance(held.action, StartEtcd)
        running = held.seeing(process=EtcdRunning(1), hold=None)
        assert running.action == Wait(Blocker.STARTUP), "it is about to write again"
        assert running.checks_against(FENCE)

    @pytest.mark.parametrize("other", [manifest(), manifest(rescued=Rescued(B, MEMBERS[B], POSITION)), None])
    def test_a_snapshot_of_another_log_does_not_count(self, other: object) -> None:
        assert stopped_for_good().seeing(manifest=other).action == BeginTask(TASK)

    def test_etcd_restarts_if_the_capacity_rises_again(self) -> None:
        wanted = fleet(instance(A, lifecycle="Terminating:Wait"))
        assert isinstance(stopped_for_good().seeing(fleet=wanted).action, StartEtcd)

    def test_etcd_restarts_if_its_list_has_other_members(self) -> None:
        two = replace(INSPECTION, members=(entry(A), entry(B)))
        assert isinstance(stopped_for_good().seeing(survey=two).action, StartEtcd)


class TestASurvivingMember:
    def test_it_is_kept_until_its_log_is_saved(self) -> None:
        lost = terminating(a_lost_three(), 5).seeing(survey=replace(INSPECTION, members=tuple(map(entry, (A, B, C)))))
        assert lost.action not in (COMPLETE_TERMINATION, WAIT)
        saved = lost.seeing(manifest=manifest(rescued=Rescued(A, MEMBERS[A], POSITION)))
        assert saved.rule == "recover", "an etcd that runs is fenced by the next generation"
        assert saved.seeing(process=EtcdStopped()).action == FENCE

    def test_it_is_released_if_the_last_voters_snapshot_covers_its_log(self) -> None:
        """Its removal was committed, but the last voter stopped before this member learned of it."""
        made = manifest(raft_index=POSITION.last_index, rescued=Rescued(B, MEMBERS[B], POSITION))
        lost = terminating(a_lost_three(), 5)
        ended = fleet(
            instance(A, lifecycle="Terminating:Wait"),
            *(instance(each, InstanceState.TERMINATED) for each in (B, C, D, E)),
            desired=0,
        )
        inspection = replace(INSPECTION, members=tuple(map(entry, (A, B, C))))
        last = lost.seeing(manifest=made, fleet=ended, survey=inspection)
        last = last.seeing(disk=Disk(identity(A), Data.PRESENT, seeds=frozenset({made.sha256})))
        assert last.action == COMPLETE_TERMINATION
        assert last.remembering(completed=JUST_COMPLETED).action == Wait(Blocker.REPORTS)
        assert last.remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY}).action == COMPLETE_TERMINATION
        shorter = replace(POSITION, last_index=POSITION.last_index - 1)
        less = replace(made, rescued=Rescued(B, MEMBERS[B], shorter))
        assert last.seeing(manifest=less).action != COMPLETE_TERMINATION
        assert last.seeing(manifest=less).checks_against(COMPLETE_TERMINATION)


class TestTheTerminationHook:
    def test_it_is_completed_for_an_instance_without_a_member(self) -> None:
        assert terminating(a_new_instance()).action == COMPLETE_TERMINATION

    def test_it_is_completed_during_a_recovery_without_fetching_a_snapshot(self) -> None:
        assert terminating(all_terminated(), 5).action == COMPLETE_TERMINATION

    def test_an_unstarted_learner_is_removed_first(self) -> None:
        unused = terminating(an_added_learner(D))
        assert unused.action == RemoveMember(MEMBERS[D])
        assert unused.seeing(membership=membership(voter(A), voter(B))).action == COMPLETE_TERMINATION
        assert unused.seeing(membership=TIMEOUT).action == COMPLETE_TERMINATION

    def test_it_is_completed_again_while_the_instance_lives(self) -> None:
        """IMDS may report the termination before the hook is pending, so the first call can be lost."""
        example = terminating(a_new_instance())
        waits = example.remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY + SECOND})
        assert waits.action == WAIT
        assert (
            example.remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY}).action == COMPLETE_TERMINATION
        )
        assert timedelta(seconds=30) > COMPLETE_EVERY, "Auto Scaling's shortest timeout"

    def test_the_safety_check_keeps_an_instance_whose_member_is_still_listed(self) -> None:
        for example in (one_terminating(B), terminating(a_stopped_member(B)), terminating(a_learner())):
            assert example.checks_against(COMPLETE_TERMINATION)
        fenced = Disk(identity(B, Stage.FENCED), Data.PRESENT)
        assert not one_terminating(B).seeing(disk=fenced, process=EtcdStopped()).checks_against(COMPLETE_TERMINATION)
        assert a_new_instance().checks_against(COMPLETE_TERMINATION), "not terminating"


class TestReturningToTheWarmPool:
    def test_a_member_leaves_before_it_returns_to_the_warm_pool(self) -> None:
        """It would be a stopped voter there."""
        back = one_terminating(B).seeing(lifecycle_target="Warmed:Stopped")
        assert back.action == REMOVE_B
        assert back.checks_against(COMPLETE_LAUNCH)
        slow = back.remembering(group_terminates_since=A_MINUTE_AGO, heartbeat_at=A_MINUTE_AGO)
        assert slow.action == HeartbeatHook(Transition.TERMINATING)

    def test_the_last_voter_saves_its_log_before_it_returns_to_the_warm_pool(self) -> None:
        saved = stopped_for_good().seeing(lifecycle_target="Warmed:Stopped", manifest=RESCUED)
        assert saved.action == FENCE
        assert isinstance(saved.seeing(disk=Disk(FENCE.identity, Data.PRESENT)).action, Quarantine)


def test_safety_checks_for_transferring_leadership_and_stopping_etcd() -> None:
    leads = a_healthy_three()
    assert leads.checks_against(MoveLeader(MEMBERS[B]))
    assert leads.checks_against(StopEtcd(StopReason.LEAVE))
    assert one_terminating(A).checks_against(MoveLeader(MEMBERS[A])), "to itself"
    assert with_standby(one_terminating(A)).checks_against(MoveLeader(MEMBERS[D])), "to a learner"
    assert one_terminating(A).seeing(answers=answers(A, B)).checks_against(MoveLeader(MEMBERS[C])), (
        "to one that is silent"
    )
    assert one_terminating(A).checks_against(StopEtcd(StopReason.LEAVE)), "there are others"
    gone = fleet(instance(A, InstanceState.RUNNING), desired=0)
    assert TestTheOnlyVoter.alone.seeing(fleet=gone).checks_against(StopEtcd(StopReason.LEAVE)) == ()


def interrupted(name: InstanceId = B, left: float = 120, ago: float = 1) -> Example:
    """AWS reclaims one of three healthy voters."""
    return reclaimed(a_healthy_three(name), left, ago)


class TestASpotNotice:
    def test_the_member_leaves_without_a_hook(self) -> None:
        assert interrupted(B).action == REMOVE_B
        assert interrupted(A).action == MoveLeader(MEMBERS[B])
        gone = reclaimed(a_new_instance(), left=10, ago=110)
        assert gone.action == WAIT, "nothing to complete, and nothing to heartbeat"
        assert gone.checks_against(COMPLETE_TERMINATION)

    def test_a_pending_hook_is_completed_too(self) -> None:
        assert terminating(reclaimed(a_new_instance())).action == COMPLETE_TERMINATION
        assert terminating(reclaimed(a_new_instance(), 90, 30), 30).action == HeartbeatHook()

    def test_the_notice_must_be_read_in_this_round(self) -> None:
        unconfirmed = interrupted(B).seeing(spot=TIMEOUT)
        assert unconfirmed.action == Wait(Blocker.UNKNOWN_FACT)
        assert unconfirmed.checks_against(REMOVE_B)

    def test_a_withdrawn_notice_is_ignored(self) -> None:
        assert interrupted(B).seeing(spot=None).action == NoAction()

    def test_the_member_stays_while_the_quorum_needs_it(self) -> None:
        for left in (120, 5, 0.5, -5):
            assert interrupted(B, left).seeing(answers=answers(A, B, silent=(C,))).action == WAIT

    def test_a_standby_learner_in_sync_is_promoted_first(self) -> None:
        assert with_standby(interrupted(B)).action == PromoteMember(MEMBERS[D])
        assert with_standby(interrupted(B), applied_index=999, due_index=1000).action == REMOVE_B
        goes = fleet(instance(A), instance(B), instance(C), instance(D, lifecycle="Terminating:Wait"))
        assert with_standby(interrupted(B)).seeing(fleet=goes).action == REMOVE_B

    @pytest.mark.parametrize("left", [PROMOTION_TIME.total_seconds(), 5, -1])
    def test_no_promotion_with_little_time_left(self, left: float) -> None:
        assert with_standby(interrupted(B, left)).action == REMOVE_B
        assert with_standby(terminating(interrupted(B, left))).action == REMOVE_B

    def test_a_wrong_clock_cannot_extend_the_notice_beyond_two_minutes(self) -> None:
        hours = 3600
        late = interrupted(B, left=hours, ago=LONGEST_NOTICE.total_seconds() - PROMOTION_TIME.total_seconds())
        assert with_standby(late).action == REMOVE_B
        assert with_standby(interrupted(B, left=-hours)).action == REMOVE_B
        just_restarted = with_standby(interrupted(B)).remembering(spot_since=None)
        assert just_restarted.action == REMOVE_B, "the notice's age is unknown"

    def test_with_little_time_leadership_goes_even_to_a_terminating_voter(self) -> None:
        others_go = fleet(*(instance(each, lifecycle="Terminating:Wait") for each in (B, C)), instance(A))
        assert interrupted(A, 60).seeing(fleet=others_go).action == WAIT
        assert interrupted(A, 5).seeing(fleet=others_go).action == MoveLeader(MEMBERS[B])


class TestTheOnlyVoterOfASpotFleet:
    SILENT_STANDBY = answers(A, silent=(D,))

    @staticmethod
    def alone(left: float, ago: float = 0) -> Example:
        two = membership(voter(A), learner(D))
        return interrupted(A, left, ago).seeing(membership=two, answers=answers(A, D))

    def test_it_serves_while_a_learner_may_still_take_over(self) -> None:
        with_time = self.alone(LAST_SAVE.total_seconds() + 1)
        assert with_time.seeing(answers=self.SILENT_STANDBY).action == WAIT
        assert self.alone(100).checks_against(StopEtcd(StopReason.LEAVE))

    @pytest.mark.parametrize(
        "left", [LAST_SAVE.total_seconds() + 1, LAST_SAVE.total_seconds(), PROMOTION_TIME.total_seconds(), 1]
    )
    def test_a_learner_in_sync_is_promoted_however_little_time_is_left(self, left: float) -> None:
        """That avoids a recovery."""
        assert self.alone(left).action == PromoteMember(MEMBERS[D])

    def test_sync_is_measured_against_the_only_voter(self) -> None:
        """etcd would keep refusing the promotion while the time to save the log runs out."""
        cut_off = replace(stalled(D), is_learner=True)
        assert self.alone(40).answering(D, cut_off).action == StopEtcd(StopReason.LEAVE)

    @pytest.mark.parametrize(("left", "ago"), [(LAST_SAVE.total_seconds(), 0), (5, 0), (3600, 80)])
    def test_otherwise_etcd_stops_in_time_to_save_its_log(self, left: float, ago: float) -> None:
        assert self.alone(left, ago).seeing(answers=self.SILENT_STANDBY).action == StopEtcd(StopReason.LEAVE)
        with_another = self.alone(left, ago).seeing(membership=membership(voter(A), voter(B)))
        assert with_another.checks_against(StopEtcd(StopReason.LEAVE))

    @pytest.mark.parametrize(("gigabytes", "left"), [(2, 90), (8, 100)])
    def test_a_large_database_is_saved_earlier(self, gigabytes: int, left: int) -> None:
        for seconds, action in ((left + 1, WAIT), (left, StopEtcd(StopReason.LEAVE))):
            example = self.alone(seconds, ago=120 - seconds).seeing(answers=self.SILENT_STANDBY)
            assert (
                example.seeing(local=replace(example.observed.local, db_size_bytes=gigabytes * 10**9))
                .after_round()
                .action
                == action
            )
        stopped = reclaimed(stopped_for_good(), left).seeing(lifecycle_target="InService", fleet=fleet(instance(A)))
        stopped = stopped.remembering(group_terminates_since=None, db_size_bytes=gigabytes * 10**9)
        assert stopped.action == BeginTask(TASK)

    @pytest.mark.parametrize(("gigabytes", "left"), [(1, 35), (2, 80), (8, 90)])
    def test_a_refused_promotion_delays_the_save_of_any_database_by_one_try(self, gigabytes: int, left: int) -> None:
        for seconds, action in ((left + 1, PromoteMember(MEMBERS[D])), (left, StopEtcd(StopReason.LEAVE))):
            example = self.alone(seconds, ago=120 - seconds).remembering(db_size_bytes=gigabytes * 10**9)
            assert example.remembering(promotion_refused_at=NOW - PROMOTION_TIME).action == action

    def test_a_learner_that_was_never_refused_is_promoted_although_the_save_is_due(self) -> None:
        example = self.alone(40, ago=80).remembering(db_size_bytes=3 * 10**9)
        assert example.action == PromoteMember(MEMBERS[D])

    def test_its_whole_log_is_saved_and_it_is_not_started_again(self) -> None:
        stopped = reclaimed(stopped_for_good(), 40).seeing(lifecycle_target="InService", fleet=fleet(instance(A)))
        stopped = stopped.remembering(group_terminates_since=None)
        assert stopped.action == BeginTask(TASK)
        assert stopped.seeing(manifest=RESCUED).action == FENCE
        assert isinstance(reclaimed(stopped, 100).action, StartEtcd), "there is still time to serve"


class TestStoppedByEc2:
    @pytest.mark.parametrize("action", [SpotAction.STOP, SpotAction.HIBERNATE])
    def test_it_stays_a_member_and_gives_up_leadership(self, action: SpotAction) -> None:
        example = reclaimed(a_healthy_three(seen_by=B), action=action).seeing(answers=answers(A, B, C))
        assert example.action == NoAction()
        assert example.checks_against(REMOVE_B)
        leads = reclaimed(a_healthy_three(), action=action).seeing(answers=answers(A, B, C))
        assert leads.action == MoveLeader(MEMBERS[B])

    def test_leadership_is_transferred_only_once(self) -> None:
        """Two instances that are stopped together would pass it back and forth."""
        leads = reclaimed(a_healthy_three(), action=SpotAction.STOP).seeing(answers=answers(A, B, C))
        assert leads.remembering(handed_over_at=NOW - LONGEST_NOTICE + SECOND).action == NoAction()
        assert leads.remembering(handed_over_at=NOW - LONGEST_NOTICE).action == MoveLeader(MEMBERS[B])

    def test_a_leader_without_an_identity_does_not_pick_itself(self) -> None:
        leads = reclaimed(a_healthy_three(), action=SpotAction.STOP).seeing(answers=answers(A, B, C))
        assert leads.seeing(disk=Disk(None, Data.ABSENT)).decided.action != MoveLeader(MEMBERS[A])

    def test_leadership_is_not_transferred_without_a_member_list(self) -> None:
        leads = reclaimed(a_healthy_three(), action=SpotAction.STOP).seeing(answers=answers(A, B, C))
        assert not isinstance(leads.seeing(membership=TIMEOUT).decided.action, MoveLeader)

    def test_the_only_voter_keeps_leadership(self) -> None:
        alone = reclaimed(a_healthy_three(), action=SpotAction.STOP)
        assert alone.seeing(membership=membership(voter(A)), answers=answers(A)).action == NoAction()

    def test_a_rebalance_recommendation_changes_nothing(self) -> None:
        assert a_healthy_three().seeing(rebalance=NOW).action == NoAction()
