"""Who is being terminated steps out while the others serve; whoever holds what others need is not let go."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.lifecycle.draining import LEAVE_NOW_BELOW
from agent.decide.lifecycle.terminating import (
    COMPLETE_EVERY,
    CONFIRMATION_TIMEOUT,
    FLEET_READ_TIME,
    HEARTBEAT_EVERY,
    LAST_SAVE,
    LAUNCH_TIMEOUT,
    PROMOTION_TIME,
    PROMOTION_TIMEOUT,
    REPLACEMENT_TIMEOUT,
)
from agent.model.actions import (
    BeginTask,
    CompleteHook,
    HeartbeatHook,
    MoveLeader,
    NoAction,
    PromoteMember,
    Quarantine,
    RemoveMember,
    StampIdentity,
    StartEtcd,
    StopEtcd,
    StopReason,
    Wait,
)
from agent.model.cluster import Answers
from agent.model.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.fleet import FleetDescription, Group, InstanceState, Transition
from agent.model.hold import Hold
from agent.model.ids import InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from agent.model.members import DataInspection
from agent.model.reasons import Blocker
from agent.model.snapshot import Origin, Rescued
from agent.model.spot import LONGEST_NOTICE, SpotAction
from agent.model.unlisted import Unlisted
from agent.model.work import NoTask, RescueLog, RestoreTest, TakeSnapshot, TaskEnded, TaskRunning
from tests.decide.examples import (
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
    a_newcomer,
    a_snapshot,
    a_stopped_member,
    answers,
    entry,
    fleet,
    identity,
    instance,
    learner,
    manifest,
    membership,
    snapshot_name,
    status,
    taken,
    voter,
    with_an_entry,
    with_nobody_left,
)

SECOND = timedelta(seconds=1)
LET_GO = CompleteHook(Transition.TERMINATING)
LET_IN = CompleteHook(Transition.LAUNCHING)
DONE_WITH = {Transition.TERMINATING: NOW}


def told(example: Example, seconds_ago: float = 1) -> Example:
    """Auto Scaling is terminating it; it has known for so long, and has kept its hook then."""
    since = NOW - timedelta(seconds=seconds_ago)
    return example.seeing(lifecycle_target="Terminated").remembering(leaving_since=since, heartbeat_at=since)


def leaving(name: InstanceId = B) -> Example:
    """One of three that serve."""
    return told(a_healthy_three(seen_by=name)).seeing(answers=answers(A, B, C))


def with_a_spare(example: Example, **changes: object) -> Example:
    """D is a learner, in sync unless it is said otherwise."""
    spare = replace(status(D), is_learner=True, **changes)  # type: ignore[arg-type]
    four = membership(voter(A), voter(B), voter(C), learner(D))
    said = replace(example.o.answers, of={**example.o.answers.of, MEMBERS[D]: spare})
    return example.seeing(membership=four, answers=said)


class TestAVoter:
    def test_a_follower_removes_itself(self) -> None:
        assert leaving(B).action == RemoveMember(MEMBERS[B])

    def test_nobody_leaves_who_was_not_told_so_in_this_very_round(self) -> None:
        assert leaving(B).seeing(lifecycle_target="InService").action == NoAction()
        unheard = leaving(B).seeing(lifecycle_target=TIMEOUT)
        assert unheard.action == Wait(Blocker.UNKNOWN_FACT), "it was told so before"
        assert unheard.objections_to(RemoveMember(MEMBERS[B]))

    def test_the_leader_hands_its_lead_over_first(self) -> None:
        ahead = answers(A, B, C)
        ahead = replace(ahead, of={**ahead.of, MEMBERS[B]: replace(status(B), applied_index=1001)})
        assert leaving(A).seeing(answers=ahead).action == MoveLeader(MEMBERS[B])

    def test_and_only_to_one_that_stays(self) -> None:
        """Two who leave would hand it to each other for ever."""
        b = instance(B, lifecycle="Terminating:Wait")
        assert leaving(A).seeing(fleet=fleet(instance(A), b, instance(C))).action == MoveLeader(MEMBERS[C])
        assert leaving(A).seeing(fleet=fleet(instance(A), b)).action == MoveLeader(MEMBERS[C]), "nothing is said of C"
        all_three = fleet(instance(A), b, instance(C, lifecycle="Terminating:Wait"))
        assert leaving(A).seeing(fleet=all_three).action == Wait(Blocker.TERMINATING)

    def test_who_else_leaves_is_looked_up_before_but_not_for_long(self) -> None:
        unread = leaving(A).seeing(fleet=TIMEOUT).remembering(fleet_read_at=LONG_AGO)
        assert unread.action == Wait(Blocker.UNKNOWN_FACT)
        assert told(unread, FLEET_READ_TIME.total_seconds()).action == MoveLeader(MEMBERS[B])
        assert unread.remembering(leaving_since=None).action == MoveLeader(MEMBERS[B])
        assert taken(unread, 5).action == MoveLeader(MEMBERS[B]), "no time for that"

    def test_with_four_others_the_silent_one_is_not_chosen(self) -> None:
        five = membership(*map(voter, (A, B, C, D, E)))
        example = leaving(A).seeing(membership=five, answers=answers(A, C, D, E, silent=(B,)), fleet=TIMEOUT)
        assert told(example, 10).remembering(fleet_read_at=LONG_AGO).action == MoveLeader(MEMBERS[C])

    def test_while_the_others_have_no_quorum_without_it_it_stays(self) -> None:
        assert leaving(B).seeing(answers=answers(A, B, silent=(C,))).action == Wait(Blocker.TERMINATING)

    def test_a_spare_in_sync_is_given_the_vote_first(self) -> None:
        """Its own agent looks at the fleet once a minute."""
        assert with_a_spare(leaving(B)).action == PromoteMember(MEMBERS[D])
        unread = with_a_spare(leaving(B)).seeing(fleet=THROTTLED).remembering(fleet_read_at=LONG_AGO)
        assert unread.action == PromoteMember(MEMBERS[D]), "by an older listing"

    def test_but_not_where_fewer_are_wanted(self) -> None:
        five = membership(*map(voter, (A, B, C, E)), learner(D))
        said = {**answers(A, B, C, E).of, MEMBERS[D]: replace(status(D), is_learner=True)}
        enough = with_a_spare(leaving(B)).seeing(membership=five, answers=replace(answers(), of=said))
        assert enough.action == RemoveMember(MEMBERS[B])
        e_goes = fleet(*map(instance, (A, B, C, D)), instance(E, lifecycle="Terminating:Wait"))
        assert enough.seeing(fleet=e_goes).action == PromoteMember(MEMBERS[D])

    def test_one_that_is_some_entries_behind_is_in_sync_by_etcds_measure(self) -> None:
        assert with_a_spare(leaving(B), applied_index=900).action == PromoteMember(MEMBERS[D])

    @pytest.mark.parametrize("changes", [{"applied_index": 899}, {"leader": None}])
    def test_one_that_is_not_in_sync_is_not_waited_for(self, changes: dict[str, object]) -> None:
        assert with_a_spare(leaving(B), **changes).action == RemoveMember(MEMBERS[B])

    def test_nor_is_one_for_ever(self) -> None:
        late = with_a_spare(told(leaving(B), PROMOTION_TIMEOUT.total_seconds()))
        assert late.remembering(heartbeat_at=NOW).action == RemoveMember(MEMBERS[B])
        just_restarted = with_a_spare(leaving(B)).remembering(leaving_since=None)
        assert just_restarted.action == RemoveMember(MEMBERS[B])

    def test_once_removed_it_waits_for_its_etcd_to_end(self) -> None:
        assert leaving(B).seeing(membership=membership(voter(A), voter(C))).action == Wait(Blocker.TERMINATING)

    def test_a_quorum_that_does_not_answer_is_not_left(self) -> None:
        assert leaving(B).seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)


class TestSeveralAtOnce:
    """Two of three are told to go: the second waits until there is another voter, as a careful operator would."""

    both_go = fleet(instance(A), *(instance(each, lifecycle="Terminating:Wait") for each in (B, C)))
    second = leaving(B).seeing(membership=membership(voter(A), voter(B)), answers=answers(A, B), fleet=both_go)

    def test_the_first_goes_at_once(self) -> None:
        """Its group may launch another one only when it is gone."""
        assert leaving(B).seeing(fleet=self.both_go).action == RemoveMember(MEMBERS[B])

    def test_only_one_of_them_is_the_first(self) -> None:
        """Both may read a list of three before either is out."""
        assert leaving(C).seeing(fleet=self.both_go).action == Wait(Blocker.TERMINATING)
        b_leads = replace(status(C), leader=MEMBERS[B])
        assert leaving(C).seeing(fleet=self.both_go, local=b_leads).action == RemoveMember(MEMBERS[C]), "it goes last"
        assert leaving(C).seeing(fleet=self.both_go, local=TIMEOUT).action == Wait(Blocker.TERMINATING)

    def test_nor_does_a_second_go_with_it_while_a_zone_is_impaired(self) -> None:
        """EC2 lists nobody then, and describes both by ID."""
        seen = Unlisted(UnknownReason.FAILED, "", FleetDescription(self.both_go.instances, self.both_go.groups))
        assert leaving(C).seeing(fleet=seen).action == Wait(Blocker.TERMINATING)
        assert leaving(B).seeing(fleet=seen).action == RemoveMember(MEMBERS[B])
        leads = leaving(A).seeing(fleet=seen)
        assert leads.action == Wait(Blocker.TERMINATING), "nobody stays to whom the lead could go"

    def test_the_second_waits_for_another_voter(self) -> None:
        assert self.second.action == Wait(Blocker.TERMINATING)
        three = self.second.seeing(membership=membership(voter(A), voter(B), voter(D)), answers=answers(A, B, D))
        assert three.action == RemoveMember(MEMBERS[B])

    def test_but_not_for_ever(self) -> None:
        patience = REPLACEMENT_TIMEOUT.total_seconds()
        assert told(self.second, patience - 1).remembering(heartbeat_at=NOW).action == Wait(Blocker.TERMINATING)
        assert told(self.second, patience).remembering(heartbeat_at=NOW).action == RemoveMember(MEMBERS[B])

    def test_nor_where_nobody_else_is_wanted(self) -> None:
        for desired in (0, 1, 2):
            fewer = replace(self.both_go, groups=(Group("group", desired),))
            assert self.second.seeing(fleet=fewer).action == RemoveMember(MEMBERS[B])

    def test_nor_where_ec2_takes_it_soon(self) -> None:
        seconds = LEAVE_NOW_BELOW.total_seconds()
        assert taken(self.second, seconds).action == Wait(Blocker.TERMINATING)
        assert taken(self.second, seconds - 1).action == RemoveMember(MEMBERS[B])

    def test_while_ec2_is_silent_the_last_word_counts(self) -> None:
        unread = self.second.seeing(fleet=THROTTLED).remembering(fleet_read_at=LONG_AGO)
        assert unread.action == Wait(Blocker.TERMINATING)
        unheard = told(unread, CONFIRMATION_TIMEOUT.total_seconds()).remembering(fleet=None, heartbeat_at=NOW)
        assert unheard.action == RemoveMember(MEMBERS[B])


class TestTheGroupsWord:
    """No document says what IMDS tells while only the root volume is replaced: it may be `Terminated`."""

    unread = leaving(B).seeing(fleet=TIMEOUT).remembering(fleet_read_at=LONG_AGO)

    def test_nobody_is_removed_before_the_group_was_read(self) -> None:
        assert self.unread.action == Wait(Blocker.UNKNOWN_FACT)
        assert self.unread.remembering(fleet_read_at=None).action == Wait(Blocker.UNKNOWN_FACT)
        assert self.unread.remembering(fleet_read_at=NOW).action == RemoveMember(MEMBERS[B])

    def test_while_a_zone_is_impaired_what_it_says_of_this_instance_is_enough(self) -> None:
        by_id = self.unread.remembering(described=FleetDescription((instance(B),), ()), described_at=NOW)
        assert by_id.action == RemoveMember(MEMBERS[B])
        assert by_id.remembering(described=FleetDescription((instance(A),), ())).action == Wait(Blocker.UNKNOWN_FACT)

    def test_where_aws_is_silent_for_long_imds_is_believed(self) -> None:
        patience = CONFIRMATION_TIMEOUT.total_seconds()
        kept = told(self.unread, patience - 1).remembering(heartbeat_at=NOW)
        assert kept.action == Wait(Blocker.UNKNOWN_FACT)
        assert told(self.unread, patience).remembering(heartbeat_at=NOW).action == RemoveMember(MEMBERS[B])

    def test_and_at_once_where_nothing_keeps_the_instance(self) -> None:
        ends = self.unread.remembering(heartbeat_refused_at=NOW)
        assert ends.action == RemoveMember(MEMBERS[B])

    def test_nor_is_a_learner(self) -> None:
        spare = a_learner().seeing(lifecycle_target="Terminated", fleet=TIMEOUT)
        since = NOW - SECOND
        spare = spare.remembering(leaving_since=since, heartbeat_at=since, fleet_read_at=LONG_AGO)
        assert spare.action == Wait(Blocker.UNKNOWN_FACT)
        assert spare.remembering(fleet_read_at=NOW).action == RemoveMember(MEMBERS[D])


class TestALearner:
    def test_it_goes_at_once(self) -> None:
        assert told(a_learner()).action == RemoveMember(MEMBERS[D])

    def test_a_spare_takes_the_vote_of_one_that_is_leaving(self) -> None:
        spare = a_learner().seeing(membership=membership(voter(A), voter(B), voter(C), learner(D)))
        here = [instance(A), instance(C), instance(D)]
        stays = fleet(*here, instance(B))
        goes = fleet(*here, instance(B, lifecycle="Terminating:Wait"))
        assert spare.seeing(fleet=stays).action == NoAction()
        assert spare.seeing(fleet=goes).action == PromoteMember(MEMBERS[D])


class TestTheOnlyVoter:
    alone = leaving(A).seeing(membership=membership(voter(A)), answers=answers(A))
    nobody_wanted = fleet(instance(A, lifecycle="Terminating:Wait"), desired=0)

    def test_while_somebody_is_wanted_it_waits_for_another(self) -> None:
        assert self.alone.action == Wait(Blocker.TERMINATING)
        assert self.alone.seeing(fleet=THROTTLED).remembering(fleet_read_at=LONG_AGO).action == Wait(
            Blocker.TERMINATING
        )

    def test_what_is_written_meanwhile_is_backed_up(self) -> None:
        """Its hook lasts for two days, and the instance ends with it."""
        old = a_snapshot(snapshot_name(minutes_ago=6))
        due = self.alone.seeing(snapshots=(old,), manifest=manifest(old.name)).remembering(behind_since=LONG_AGO)
        task = BeginTask(TakeSnapshot(identity(A).generation, Origin.SCHEDULE))
        assert due.action == task
        assert due.seeing(lifecycle_target=TIMEOUT).action == task
        assert due.seeing(work=TaskRunning(task.task, NOW)).action == Wait(Blocker.TERMINATING)
        assert taken(due, 100).action == Wait(Blocker.TERMINATING), (
            "soon its log is saved, and nothing must be in the way"
        )

    def test_of_a_fleet_that_goes_to_zero_it_stops_before_its_log_is_saved(self) -> None:
        assert self.alone.seeing(fleet=self.nobody_wanted).action == StopEtcd(StopReason.LEAVE)

    def test_but_not_while_there_are_learners(self) -> None:
        example = self.alone.seeing(fleet=self.nobody_wanted, membership=membership(voter(A), learner(D)))
        assert example.action == Wait(Blocker.TERMINATING)

    def test_nor_where_no_group_says_how_many_are_wanted(self) -> None:
        nobody_said = replace(self.nobody_wanted, groups=())
        assert self.alone.seeing(fleet=nobody_said).action == Wait(Blocker.TERMINATING)
        assert self.alone.seeing(fleet=nobody_said).objections_to(StopEtcd(StopReason.LEAVE))

    def test_nor_on_an_old_listing(self) -> None:
        example = self.alone.seeing(fleet=TIMEOUT).remembering(fleet=self.nobody_wanted, fleet_read_at=NOW)
        assert example.decided.action == StopEtcd(StopReason.LEAVE)
        assert example.action == Wait(Blocker.SAFETY_CHECK)


SURVEY = DataInspection(CLUSTER, MEMBERS[A], (entry(A),), POSITION, 900)
MADE = manifest(rescued=Rescued(A, MEMBERS[A], POSITION))
FENCE = StampIdentity(identity(A, Stage.FENCED), ends=True)
TASK = RescueLog(identity(A).generation, Rescued(A, MEMBERS[A], POSITION))


def stopped_for_good() -> Example:
    """The last voter of a fleet that goes to zero, its etcd stopped."""
    return (
        told(a_stopped_member(A), 10)
        .seeing(membership=TIMEOUT, fleet=TestTheOnlyVoter.nobody_wanted, survey=SURVEY, leader_seen=False)
        .remembering(no_quorum_since=NOW)
    )


class TestTheLastLog:
    def test_it_is_saved(self) -> None:
        assert stopped_for_good().action == BeginTask(TASK)

    def test_that_is_waited_for(self) -> None:
        assert stopped_for_good().seeing(work=TaskRunning(TASK, NOW)).action == Wait(Blocker.RESCUE)

    def test_but_not_for_a_drill(self) -> None:
        """EC2 leaves no time for that."""
        drilling = TaskRunning(RestoreTest(snapshot_name()), NOW)
        assert stopped_for_good().seeing(work=drilling).action == BeginTask(TASK)

    def test_and_tried_again(self) -> None:
        failed = TaskEnded(TASK, A_MINUTE_AGO, NOW, Unknown(UnknownReason.TIMEOUT, "S3 did not answer"))
        waits = stopped_for_good().seeing(work=failed).remembering(failures=1)
        assert waits.action == Wait(Blocker.RESCUE)
        assert "S3 did not answer" in waits.decided.because
        assert waits.seeing(work=replace(failed, at=A_MINUTE_AGO)).action == BeginTask(TASK)

    def test_before_it_is_known_nothing_is_started_again(self) -> None:
        assert stopped_for_good().seeing(survey=NOT_ASKED).action == Wait(Blocker.RESCUE)
        assert stopped_for_good().seeing(survey=NOT_ASKED, work=NoTask()).carried_out.rule == "save-last-log"

    def test_once_it_is_saved_it_is_fenced_before_the_instance_is_let_go(self) -> None:
        """Somebody else's hook may keep the instance, and what etcd acknowledged then would be lost with it."""
        saved = stopped_for_good().seeing(manifest=MADE)
        assert saved.action == FENCE
        fenced = saved.seeing(disk=Disk(identity(A, Stage.FENCED), Data.PRESENT))
        assert isinstance(fenced.action, Quarantine)
        assert fenced.seeing(disk=Disk(None, Data.ABSENT), survey=NOT_ASKED).action == LET_GO

    def test_also_where_the_bucket_has_not_listed_it_yet(self) -> None:
        just_now = TaskEnded(TASK, A_MINUTE_AGO, NOW, manifest=MADE)
        assert stopped_for_good().seeing(work=just_now, manifest=THROTTLED).action == FENCE

    def test_not_before_its_end_is_heard_of_in_the_same_round(self) -> None:
        unheard = stopped_for_good().seeing(manifest=MADE, lifecycle_target=TIMEOUT)
        assert unheard.action == Wait(Blocker.UNKNOWN_FACT)
        assert unheard.objections_to(FENCE)

    def test_nor_while_an_operator_holds_the_cluster(self) -> None:
        """It serves on: nobody expects a hold to be an outage."""
        held = stopped_for_good().seeing(manifest=MADE, hold=Hold("anna", "we look into it"))
        assert isinstance(held.action, StartEtcd)
        running = held.seeing(process=EtcdRunning(1), hold=None)
        assert running.action == Wait(Blocker.STARTUP), "it is about to write again"
        assert running.objections_to(FENCE)

    @pytest.mark.parametrize("other", [manifest(), manifest(rescued=Rescued(B, MEMBERS[B], POSITION)), None])
    def test_a_snapshot_of_another_log_lets_nobody_go(self, other: object) -> None:
        assert stopped_for_good().seeing(manifest=other).action == BeginTask(TASK)

    def test_where_somebody_is_wanted_again_it_serves_them_first(self) -> None:
        wanted = fleet(instance(A, lifecycle="Terminating:Wait"))
        assert isinstance(stopped_for_good().seeing(fleet=wanted).action, StartEtcd)

    def test_where_there_were_others_it_starts_again(self) -> None:
        two = replace(SURVEY, members=(entry(A), entry(B)))
        assert isinstance(stopped_for_good().seeing(survey=two).action, StartEtcd)


class TestASurvivor:
    def test_it_is_kept_until_its_log_is_saved_and_let_go_then(self) -> None:
        """The rescue itself is what it does anyway: see test_recovering."""
        position = POSITION
        lost = told(a_lost_three(), 5).seeing(survey=replace(SURVEY, members=tuple(map(entry, (A, B, C)))))
        assert lost.action not in (LET_GO, Wait(Blocker.TERMINATING))
        saved = lost.seeing(manifest=manifest(rescued=Rescued(A, MEMBERS[A], position)))
        assert saved.rule == "recover", "an etcd that runs is fenced by the next generation"
        assert saved.seeing(process=EtcdStopped()).action == FENCE

    def test_it_is_let_go_if_the_last_ones_snapshot_has_all_that_it_holds_and_nobody_stays(self) -> None:
        """Its removal was committed, the last one stopped right then, and nobody is left to tell it."""
        made = manifest(raft_index=POSITION.last_index, rescued=Rescued(B, MEMBERS[B], POSITION))
        lost = told(a_lost_three(), 5)
        ended = fleet(
            instance(A, lifecycle="Terminating:Wait"),
            *(instance(each, InstanceState.TERMINATED) for each in (B, C, D, E)),
            desired=0,
        )
        survey = replace(SURVEY, members=tuple(map(entry, (A, B, C))))
        last = lost.seeing(manifest=made, fleet=ended, survey=survey)
        last = last.seeing(disk=Disk(identity(A), Data.PRESENT, seeds=frozenset({made.sha256})))
        assert last.action == LET_GO
        assert last.remembering(completed=DONE_WITH).action == Wait(Blocker.REPORTS)
        assert last.remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY}).action == LET_GO
        shorter = replace(POSITION, last_index=POSITION.last_index - 1)
        less = replace(made, rescued=Rescued(B, MEMBERS[B], shorter))
        assert last.seeing(manifest=less).action != LET_GO
        assert last.seeing(manifest=less).objections_to(LET_GO)


class TestTheHook:
    def test_an_instance_without_a_member_is_let_go(self) -> None:
        assert told(a_newcomer()).action == LET_GO

    def test_also_where_the_generation_is_lost_and_others_begin_the_next(self) -> None:
        """It would have to fetch a snapshot for that first."""
        assert told(with_nobody_left(), 5).action == LET_GO

    def test_and_does_nothing_more(self) -> None:
        assert told(a_newcomer()).remembering(completed=DONE_WITH).action == Wait(Blocker.TERMINATING)

    @pytest.mark.parametrize(("ago", "beat"), [(0.9, False), (1, True)])
    def test_soon_after_the_agent_has_heard_of_it(self, ago: float, beat: bool) -> None:
        """The one before it may have been killed just before it was due."""
        just_started = told(leaving(B), ago).remembering(heartbeat_at=None)
        assert (just_started.action == HeartbeatHook()) is beat
        of_another_time = told(leaving(B), ago).remembering(heartbeat_at=LONG_AGO)
        assert (of_another_time.action == HeartbeatHook()) is beat

    @pytest.mark.parametrize(("ago", "beat"), [(14, False), (15, True)])
    def test_while_it_takes_time_it_is_kept(self, ago: float, beat: bool) -> None:
        again = told(leaving(B), 100).remembering(heartbeat_at=NOW - timedelta(seconds=ago))
        assert (again.action == HeartbeatHook()) is beat

    @pytest.mark.parametrize(("ago", "beat"), [(4, False), (5, True)])
    def test_one_that_may_be_lost_is_followed_by_another_soon_and_not_at_once(self, ago: float, beat: bool) -> None:
        late = told(leaving(B), 100).remembering(heartbeat_at=A_MINUTE_AGO)
        again = late.remembering(heartbeat_tried_at=NOW - timedelta(seconds=ago))
        assert (again.action == HeartbeatHook()) is beat

    def test_an_entry_that_never_started_is_given_back_first(self) -> None:
        unused = told(with_an_entry(D))
        assert unused.action == RemoveMember(MEMBERS[D])
        assert unused.seeing(membership=membership(voter(A), voter(B))).action == LET_GO
        assert unused.seeing(membership=TIMEOUT).action == LET_GO

    def test_it_is_completed_again_while_the_instance_lives(self) -> None:
        """IMDS may tell of the end before the hook begins to wait: the first word then reached nobody."""
        example = told(a_newcomer())
        waits = example.remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY + SECOND})
        assert waits.action == Wait(Blocker.TERMINATING)
        assert example.remembering(completed={Transition.TERMINATING: NOW - COMPLETE_EVERY}).action == LET_GO
        assert timedelta(seconds=30) > COMPLETE_EVERY, "Auto Scaling's shortest timeout"

    def test_but_not_after_it_is_over(self) -> None:
        assert told(a_newcomer(), 100).remembering(completed=DONE_WITH).action == Wait(Blocker.TERMINATING)
        assert timedelta(seconds=30) > HEARTBEAT_EVERY, "Auto Scaling's shortest timeout"

    def test_data_that_a_cluster_still_lists_lets_nobody_go(self) -> None:
        """Whatever rule would ask for it."""
        for example in (leaving(B), told(a_stopped_member(B)), told(a_learner())):
            assert example.objections_to(LET_GO)
        fenced = Disk(identity(B, Stage.FENCED), Data.PRESENT)
        assert not leaving(B).seeing(disk=fenced, process=EtcdStopped()).objections_to(LET_GO)
        assert a_newcomer().objections_to(LET_GO), "nobody told it to leave"


class TestArriving:
    @staticmethod
    def waiting(example: Example, lifecycle: str = "Pending:Wait") -> Example:
        here = example.o.me.instance
        listed = fleet(*(instance(each) for each in (A, B, C) if each != here), instance(here, lifecycle=lifecycle))
        return example.seeing(lifecycle_target="InService").remembering(fleet=listed)

    def test_a_voter_is_let_in(self) -> None:
        assert self.waiting(a_healthy_three(seen_by=B)).action == LET_IN

    def test_once(self) -> None:
        let_in = self.waiting(a_healthy_three(seen_by=B)).remembering(completed={Transition.LAUNCHING: NOW})
        assert let_in.action == NoAction()

    def test_again_where_it_waits_still(self) -> None:
        """Who was let into a warm pool is to be let into service, too."""
        pooled_at = {Transition.LAUNCHING: NOW - COMPLETE_EVERY}
        assert self.waiting(a_healthy_three(seen_by=B)).remembering(completed=pooled_at).action == LET_IN

    def test_terminated_out_of_a_warm_pool_it_is_let_go_at_once(self) -> None:
        ends = self.waiting(a_newcomer(), "Warmed:Terminating:Wait").seeing(lifecycle_target="Warmed:Terminated")
        assert ends.action == LET_GO
        assert ends.remembering(completed=DONE_WITH).action == Wait(Blocker.TERMINATING)
        assert self.waiting(a_newcomer(), "Warmed:Terminating").action != LET_GO, "its hook does not wait yet"

    def test_on_the_way_into_a_warm_pool_it_joins_nothing_and_nobody_waits_for_it(self) -> None:
        pooled = self.waiting(a_newcomer(), "Warmed:Pending:Wait").seeing(lifecycle_target="Warmed:Stopped")
        assert pooled.action == CompleteHook(Transition.TERMINATING), "if it comes from its group"
        asked = pooled.remembering(completed={Transition.TERMINATING: NOW})
        assert asked.action == LET_IN, "and if it is new"
        both = dict.fromkeys(Transition, NOW)
        assert pooled.remembering(completed=both).action == Wait(Blocker.TERMINATING)
        assert pooled.seeing(lifecycle_target="InService").objections_to(LET_IN)
        assert pooled.seeing(disk=a_healthy_three().o.disk).objections_to(LET_IN)

    def test_back_into_a_warm_pool_its_member_steps_out_first(self) -> None:
        """It would be stopped there as a voter."""
        back = leaving(B).seeing(lifecycle_target="Warmed:Stopped")
        assert back.action == RemoveMember(MEMBERS[B])
        assert back.objections_to(LET_IN)
        slow = back.remembering(leaving_since=A_MINUTE_AGO, heartbeat_at=A_MINUTE_AGO)
        assert slow.action == HeartbeatHook(Transition.TERMINATING)

    def test_the_last_one_goes_into_it_with_a_log_that_is_in_the_bucket(self) -> None:
        """And comes back with an empty disk."""
        saved = stopped_for_good().seeing(lifecycle_target="Warmed:Stopped", manifest=MADE)
        assert saved.action == FENCE
        assert isinstance(saved.seeing(disk=Disk(FENCE.identity, Data.PRESENT)).action, Quarantine)

    def test_who_waits_for_nothing_is_left_alone(self) -> None:
        assert self.waiting(a_healthy_three(seen_by=B), "InService").action == NoAction()
        assert a_healthy_three(seen_by=B).remembering(fleet=fleet(instance(A))).action == NoAction()

    def test_a_learner_is_let_in_as_the_voter_that_it_is_to_be(self) -> None:
        """A refresh that terminates first would end the next voter before this one votes."""
        wanted = self.waiting(a_learner())
        assert wanted.action == PromoteMember(MEMBERS[D])
        unread = wanted.seeing(fleet=THROTTLED).remembering(fleet_read_at=LONG_AGO)
        assert unread.action == Wait(Blocker.UNKNOWN_FACT)

    def test_a_spare_is_let_in_once_it_is_in_sync(self) -> None:
        spare = self.waiting(a_learner()).seeing(membership=membership(*map(voter, (A, B, C)), learner(D)))
        assert isinstance(spare.o.local, type(status(D)))
        assert spare.action == LET_IN
        behind = spare.seeing(local=replace(spare.o.local, applied_index=1))
        assert behind.action != LET_IN

    @staticmethod
    def behind_a_spare() -> Example:
        """Four are wanted: three vote, D is their spare, and E is launched before one of them is terminated."""
        listed = fleet(*map(instance, (A, B, C, D)), instance(E, lifecycle="Pending:Wait"), desired=4)
        members = membership(*map(voter, (A, B, C)), learner(D))
        return (
            a_newcomer(E)
            .seeing(fleet=listed, membership=members, answers=answers(A, B, C, D))
            .remembering(fleet=listed, launching_since=NOW)
        )

    def test_who_cannot_join_beside_a_spare_is_let_in(self) -> None:
        """Or nobody would ever be terminated in exchange, and the spare keeps its place for good."""
        assert self.behind_a_spare().action == LET_IN
        assert self.behind_a_spare().seeing(disk=a_healthy_three().o.disk).objections_to(LET_IN)

    @pytest.mark.parametrize("version", ["3.4.23", "3.6.2", "3.7.5"])
    def test_but_not_with_an_etcd_that_could_not_join(self, version: str) -> None:
        """The group would terminate a member for it."""
        refused = self.behind_a_spare().seeing(etcd_version=version, data_version=None)
        assert refused.action != LET_IN
        assert version in refused.decided.because

    @pytest.mark.parametrize("why", ["a voter is silent", "the spare is behind", "a voter is wanted", "unread"])
    def test_but_not_while_the_others_need_everybody(self, why: str) -> None:
        example = self.behind_a_spare()
        said = example.o.answers.of
        waits = instance(E, lifecycle="Pending:Wait")
        behind = Answers({**said, MEMBERS[D]: replace(status(D), applied_index=899)})
        outside = {
            "a voter is silent": example.seeing(answers=answers(A, B, D, silent=(C,))),
            "the spare is behind": example.seeing(answers=behind),
            "a voter is wanted": example.seeing(fleet=fleet(*map(instance, (A, B, C, D)), waits, desired=5)),
            "unread": example.seeing(fleet=THROTTLED),
        }[why]
        assert outside.action == HeartbeatHook(Transition.LAUNCHING), "it is kept until then"

    def test_nor_several_at_once(self) -> None:
        """Each of their groups may end a voter in exchange."""
        example = self.behind_a_spare()
        old, waits = tuple(map(instance, (A, B, C, D))), instance(E, lifecycle="Pending:Wait")
        first = InstanceId("i-aa")
        for state in ("Pending:Wait", "Pending:Proceed", "InService"):
            other = replace(waits, id=first, lifecycle=state)
            assert example.seeing(fleet=fleet(*old, other, waits, desired=4)).action != LET_IN
            later = replace(other, id=InstanceId("i-f"))
            decided = example.seeing(fleet=fleet(*old, later, waits, desired=4)).action
            assert (decided == LET_IN) is (state == "Pending:Wait"), "the first of those that wait"

    @pytest.mark.parametrize("why", ["no quorum", "no leader", "not listed"])
    def test_who_does_not_serve_waits_outside(self, why: str) -> None:
        example = self.waiting(a_healthy_three(seen_by=B))
        assert isinstance(example.o.local, type(status(B)))
        outside = {
            "no quorum": example.seeing(membership=TIMEOUT),
            "no leader": example.seeing(local=replace(example.o.local, leader=None)),
            "not listed": example.seeing(membership=membership(voter(A), voter(C))),
        }[why]
        assert outside.action != LET_IN
        assert self.waiting(a_newcomer()).objections_to(LET_IN)


class TestTheLaunchingHook:
    """Whoever comes next would get no further: it is kept while this instance is on its way in."""

    KEPT = HeartbeatHook(Transition.LAUNCHING)

    @staticmethod
    def arriving(example: Example) -> Example:
        return TestArriving.waiting(example).remembering(launching_since=NOW)

    def test_while_its_member_catches_up(self) -> None:
        learning = self.arriving(a_learner())
        assert learning.action == self.KEPT
        assert learning.remembering(heartbeat_at=NOW).action != self.KEPT
        assert learning.remembering(heartbeat_at=NOW - HEARTBEAT_EVERY).action == self.KEPT

    def test_while_no_quorum_answers(self) -> None:
        unanswered = self.arriving(a_newcomer()).seeing(membership=TIMEOUT)
        assert unanswered.remembering(unsettled_since=None).action == self.KEPT
        assert unanswered.remembering(unsettled_since=NOW - LAUNCH_TIMEOUT + SECOND).action == self.KEPT
        assert unanswered.remembering(unsettled_since=NOW - LAUNCH_TIMEOUT).action != self.KEPT, (
            "it may be cut off alone"
        )

    def test_while_it_is_not_known_whether_the_cluster_is_held(self) -> None:
        assert self.arriving(a_newcomer()).remembering(hold=TIMEOUT).action == self.KEPT

    def test_not_where_it_is_about_to_be_let_in(self) -> None:
        assert self.arriving(a_healthy_three(seen_by=B)).action == LET_IN

    def test_nor_where_another_instance_may_do_better(self) -> None:
        assert self.arriving(a_newcomer()).action != self.KEPT
        assert self.arriving(a_learner()).remembering(quick_exits=1).action != self.KEPT
        hangs = self.arriving(a_learner()).remembering(launching_since=NOW - LAUNCH_TIMEOUT)
        assert hangs.action != self.KEPT, "whatever it is that it catches up with"


def test_only_who_is_leaving_moves_the_lead_or_stops_a_member_that_serves() -> None:
    leads = a_healthy_three()
    assert leads.objections_to(MoveLeader(MEMBERS[B]))
    assert leads.objections_to(StopEtcd(StopReason.LEAVE))
    assert leaving(A).objections_to(MoveLeader(MEMBERS[A])), "to itself"
    assert with_a_spare(leaving(A)).objections_to(MoveLeader(MEMBERS[D])), "to a learner"
    assert leaving(A).seeing(answers=answers(A, B)).objections_to(MoveLeader(MEMBERS[C])), "to one that is silent"
    assert leaving(A).objections_to(StopEtcd(StopReason.LEAVE)), "there are others"
    gone = fleet(instance(A, InstanceState.RUNNING), desired=0)
    assert TestTheOnlyVoter.alone.seeing(fleet=gone).objections_to(StopEtcd(StopReason.LEAVE)) == ()


def interrupted(name: InstanceId = B, left: float = 120, ago: float = 1) -> Example:
    """One of three that serve."""
    return taken(a_healthy_three(seen_by=name), left, ago).seeing(answers=answers(A, B, C))


class TestASpotNotice:
    def test_is_a_leaving_without_a_hook(self) -> None:
        assert interrupted(B).action == RemoveMember(MEMBERS[B])
        assert interrupted(A).action == MoveLeader(MEMBERS[B])
        gone = taken(a_newcomer(), left=10, ago=110)
        assert gone.action == Wait(Blocker.TERMINATING), "nothing to complete, and nothing to heartbeat"
        assert gone.objections_to(LET_GO)

    def test_where_a_hook_waits_too_it_is_completed(self) -> None:
        assert told(taken(a_newcomer())).action == LET_GO
        assert told(taken(a_newcomer(), 90, 30), 30).action == HeartbeatHook()

    def test_it_holds_while_imds_is_silent_but_nothing_is_done_on_it(self) -> None:
        unheard = interrupted(B).seeing(spot=TIMEOUT)
        assert unheard.action == Wait(Blocker.UNKNOWN_FACT)
        assert unheard.objections_to(RemoveMember(MEMBERS[B]))

    def test_taken_back_it_is_none(self) -> None:
        assert interrupted(B).seeing(spot=None).action == NoAction()

    def test_the_quorum_of_the_others_is_never_given_up(self) -> None:
        for left in (120, 5, 0.5, -5):
            assert interrupted(B, left).seeing(answers=answers(A, B, silent=(C,))).action == Wait(Blocker.TERMINATING)

    def test_a_spare_in_sync_is_given_the_vote(self) -> None:
        assert with_a_spare(interrupted(B)).action == PromoteMember(MEMBERS[D])
        assert with_a_spare(interrupted(B), applied_index=899).action == RemoveMember(MEMBERS[B])
        goes = fleet(instance(A), instance(B), instance(C), instance(D, lifecycle="Terminating:Wait"))
        assert with_a_spare(interrupted(B)).seeing(fleet=goes).action == RemoveMember(MEMBERS[B])

    @pytest.mark.parametrize("left", [PROMOTION_TIME.total_seconds(), 5, -1])
    def test_with_little_time_left_no_spare_is_waited_for(self, left: float) -> None:
        assert with_a_spare(interrupted(B, left)).action == RemoveMember(MEMBERS[B])
        assert with_a_spare(told(interrupted(B, left))).action == RemoveMember(MEMBERS[B])

    def test_a_clock_that_is_wrong_makes_it_hurry_at_the_latest_after_two_minutes(self) -> None:
        hours = 3600
        late = interrupted(B, left=hours, ago=LONGEST_NOTICE.total_seconds() - PROMOTION_TIME.total_seconds())
        assert with_a_spare(late).action == RemoveMember(MEMBERS[B])
        assert with_a_spare(interrupted(B, left=-hours)).action == RemoveMember(MEMBERS[B])
        just_restarted = with_a_spare(interrupted(B)).remembering(spot_since=None)
        assert just_restarted.action == RemoveMember(MEMBERS[B]), "for how long it has known is not known"

    def test_in_a_hurry_the_lead_goes_even_to_one_that_leaves_later(self) -> None:
        others_go = fleet(*(instance(each, lifecycle="Terminating:Wait") for each in (B, C)), instance(A))
        assert interrupted(A, 60).seeing(fleet=others_go).action == Wait(Blocker.TERMINATING)
        assert interrupted(A, 5).seeing(fleet=others_go).action == MoveLeader(MEMBERS[B])


class TestTheOnlyVoterOfASpotFleet:
    NO_SPARE = answers(A, silent=(D,))

    @staticmethod
    def alone(left: float, ago: float = 0) -> Example:
        two = membership(voter(A), learner(D))
        return interrupted(A, left, ago).seeing(membership=two, answers=answers(A, D))

    def test_it_serves_as_long_as_somebody_may_take_over(self) -> None:
        with_time = self.alone(LAST_SAVE.total_seconds() + 1)
        assert with_time.seeing(answers=self.NO_SPARE).action == Wait(Blocker.TERMINATING)
        assert self.alone(100).objections_to(StopEtcd(StopReason.LEAVE))

    @pytest.mark.parametrize(
        "left", [LAST_SAVE.total_seconds() + 1, LAST_SAVE.total_seconds(), PROMOTION_TIME.total_seconds(), 1]
    )
    def test_a_spare_in_sync_takes_its_vote_however_little_time_is_left(self, left: float) -> None:
        """Who may be a spare by its own agent's account. Nobody has to wait for another generation then."""
        assert self.alone(left).action == PromoteMember(MEMBERS[D])

    def test_in_sync_is_who_has_what_the_only_voter_has(self) -> None:
        """etcd would refuse, again and again, while the time to save the log runs out."""
        cut_off = replace(status(D), is_learner=True, applied_index=899, committed_index=899)
        said = replace(answers(A, D), of={**answers(A).of, MEMBERS[D]: cut_off})
        assert self.alone(40).seeing(answers=said).action == StopEtcd(StopReason.LEAVE)

    @pytest.mark.parametrize(("left", "ago"), [(LAST_SAVE.total_seconds(), 0), (5, 0), (3600, 80)])
    def test_else_it_stops_so_that_nothing_is_acknowledged_that_is_not_saved(self, left: float, ago: float) -> None:
        assert self.alone(left, ago).seeing(answers=self.NO_SPARE).action == StopEtcd(StopReason.LEAVE)
        with_another = self.alone(left, ago).seeing(membership=membership(voter(A), voter(B)))
        assert with_another.objections_to(StopEtcd(StopReason.LEAVE))

    def test_its_whole_log_is_saved_and_it_is_not_started_again(self) -> None:
        stopped = taken(stopped_for_good(), 40).seeing(lifecycle_target="InService", fleet=fleet(instance(A)))
        stopped = stopped.remembering(leaving_since=None)
        assert stopped.action == BeginTask(TASK)
        assert stopped.seeing(manifest=MADE).action == FENCE
        assert isinstance(taken(stopped, 100).action, StartEtcd), "stopped by somebody else: it has time to serve"


class TestStoppedByEc2:
    @pytest.mark.parametrize("action", [SpotAction.STOP, SpotAction.HIBERNATE])
    def test_it_stays_a_member_and_only_does_not_lead(self, action: SpotAction) -> None:
        example = taken(a_healthy_three(seen_by=B), action=action).seeing(answers=answers(A, B, C))
        assert example.action == NoAction()
        assert example.objections_to(RemoveMember(MEMBERS[B]))
        leads = taken(a_healthy_three(), action=action).seeing(answers=answers(A, B, C))
        assert leads.action == MoveLeader(MEMBERS[B])

    def test_the_lead_is_given_away_once(self) -> None:
        """Of two that are stopped together each would give it back to the other."""
        leads = taken(a_healthy_three(), action=SpotAction.STOP).seeing(answers=answers(A, B, C))
        assert leads.remembering(handed_over_at=NOW - LONGEST_NOTICE + SECOND).action == NoAction()
        assert leads.remembering(handed_over_at=NOW - LONGEST_NOTICE).action == MoveLeader(MEMBERS[B])

    def test_where_nobody_else_can_lead_it_leads(self) -> None:
        alone = taken(a_healthy_three(), action=SpotAction.STOP)
        assert alone.seeing(membership=membership(voter(A)), answers=answers(A)).action == NoAction()

    def test_a_rebalance_recommendation_changes_nothing(self) -> None:
        assert a_healthy_three().seeing(rebalance=NOW).action == NoAction()
