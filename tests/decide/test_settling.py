"""An etcd that runs: what it has become is written down, and a learner becomes a voter where one is wanted."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.model.actions import (
    AlertOperator,
    Disarm,
    NoAction,
    PromoteMember,
    StampIdentity,
    UpdatePeerUrl,
    Wait,
    WriteFormed,
)
from agent.model.cluster import Alarm, AlarmKind
from agent.model.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.ids import InstanceId, MemberId
from agent.model.known import NOT_ASKED
from agent.model.reasons import Blocker
from tests.decide.examples import (
    CLUSTER,
    MEMBERS,
    NOW,
    OTHER_CLUSTER,
    THROTTLED,
    TIMEOUT,
    A,
    B,
    C,
    D,
    Example,
    a_healthy_three,
    a_learner,
    fleet,
    formed,
    identity,
    instance,
    learner,
    me,
    membership,
    peer,
    record,
    status,
    voter,
)


def test_a_healthy_three_rests() -> None:
    for name in (A, B, C):
        assert a_healthy_three(seen_by=name).action == NoAction()


class TestStamping:
    @staticmethod
    def first_answer(stage: Stage = Stage.STARTING) -> Example:
        return a_healthy_three().seeing(disk=Disk(identity(A, stage), Data.PRESENT))

    def test_a_founders_disk_learns_its_member_and_cluster(self) -> None:
        action = self.first_answer().action
        assert isinstance(action, StampIdentity)
        assert (action.identity.stage, action.identity.member_id) == (Stage.MEMBER, MEMBERS[A])
        assert action.identity.cluster_id == CLUSTER

    def test_a_joiner_that_runs_under_its_entry_is_a_member(self) -> None:
        assert self.first_answer(Stage.JOINING).rule == "stamp-membership"

    def test_another_etcd_at_this_address_is_not_ours(self) -> None:
        example = self.first_answer(Stage.JOINING).seeing(local=status(B))
        assert isinstance(example.action, AlertOperator)

    def test_an_etcd_that_does_not_answer_yet_is_waited_for(self) -> None:
        example = self.first_answer().seeing(local=TIMEOUT, membership=NOT_ASKED)
        assert example.action == Wait(Blocker.STARTUP)

    def test_the_disk_of_a_stopped_etcd_learns_nothing(self) -> None:
        assert self.first_answer().seeing(process=EtcdStopped()).rule == "restart-in-place"


class TestForming:
    @staticmethod
    def answered() -> Example:
        return a_healthy_three().seeing(formed=None).remembering(formed=None)

    def test_the_first_quorum_is_written_down_with_its_voters(self) -> None:
        assert self.answered().action == WriteFormed(record(A).generation, formed(A, B, C))

    def test_not_without_a_quorum(self) -> None:
        assert self.answered().seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)

    def test_not_while_nobody_knows_whether_it_is_written(self) -> None:
        assert self.answered().seeing(formed=THROTTLED).action == NoAction()

    def test_not_before_our_own_etcd_answered(self) -> None:
        assert self.answered().seeing(local=TIMEOUT).action == NoAction()

    def test_not_for_a_list_of_another_cluster(self) -> None:
        strange = replace(membership(voter(A), voter(B), voter(C)), cluster_id=OTHER_CLUSTER)
        assert self.answered().seeing(membership=strange).action == NoAction()

    def test_a_founders_volume_may_have_moved_to_an_instance_that_is_none(self) -> None:
        example = self.answered().seeing(head=record(B, C, D)).remembering(head=record(B, C, D))
        assert isinstance(example.action, WriteFormed)

    def test_not_by_a_disk_that_does_not_know_its_cluster_yet(self) -> None:
        disk = self.answered().o.disk
        assert isinstance(disk, Disk)
        assert disk.identity is not None
        unknowing = replace(disk, identity=replace(disk.identity, cluster_id=None))
        assert self.answered().seeing(disk=unknowing).action == NoAction()

    def test_not_without_a_record(self) -> None:
        assert self.answered().seeing(head=NOT_ASKED).remembering(head=None).action == NoAction()


class TestCorrectingTheAddress:
    """Of D, where the others know A at its own."""

    def moved(self, **changes: Any) -> Example:
        """Its etcd had to start before anybody could be told."""
        seen = {"me": replace(me(A), peer_url=peer(D)), "process": EtcdRunning(42, (peer(D),)), **changes}
        return a_healthy_three().seeing(**seen)

    def test_a_list_that_has_us_elsewhere_is_corrected(self) -> None:
        assert self.moved().action == UpdatePeerUrl(MEMBERS[A], peer(D))

    def test_and_then_the_disk(self) -> None:
        there = replace(voter(A), peer_urls=(peer(D),))
        action = self.moved(membership=membership(there, voter(B), voter(C))).action
        assert isinstance(action, StampIdentity)
        assert action.identity.peer_url == peer(D)

    def test_a_new_port_counts_from_etcds_next_start(self) -> None:
        """Only the agent was restarted: nobody listens there yet."""
        before_its_start = self.moved(process=EtcdRunning(42, (peer(A),)))
        assert before_its_start.action == NoAction()
        assert "etcd needs a restart" in before_its_start.decided.because
        assert before_its_start.objections_to(UpdatePeerUrl(MEMBERS[A], peer(D)))

    def test_a_list_that_was_told_too_early_is_put_right(self) -> None:
        there = replace(voter(A), peer_urls=(peer(D),))
        told = self.moved(process=EtcdRunning(42, (peer(A),)), membership=membership(there, voter(B), voter(C)))
        assert told.action == UpdatePeerUrl(MEMBERS[A], peer(A))

    def test_not_where_nobody_can_tell_where_it_listens(self) -> None:
        assert self.moved(process=EtcdRunning(42)).action == NoAction()

    def test_not_for_a_learner(self) -> None:
        example = a_learner().seeing(me=replace(me(D), peer_url=peer(C)))
        assert example.rule == "promote-myself"

    def test_not_for_who_is_not_listed(self) -> None:
        assert a_healthy_three().seeing(membership=membership(voter(B), voter(C))).action == NoAction()


class TestPromoting:
    def test_a_learner_asks_for_its_vote_while_voters_are_wanted(self) -> None:
        assert a_learner().action == PromoteMember(MEMBERS[D])

    def test_with_enough_voters_it_is_a_hot_spare(self) -> None:
        members = membership(voter(A), voter(B), voter(C), learner(D))
        example = a_learner().seeing(membership=members, fleet=fleet(*map(instance, (A, B, C, D)), desired=4))
        assert example.action == NoAction()
        assert "standby learner" in example.carried_out.because

    def test_a_voter_has_nothing_to_ask_for_however_many_are_wanted(self) -> None:
        example = a_healthy_three().seeing(fleet=fleet(*map(instance, (A, B, C)), desired=5))
        assert example.action == NoAction()

    def test_it_takes_over_when_a_voter_left(self) -> None:
        example = a_learner().seeing(fleet=fleet(*map(instance, (A, B, D)), desired=4))
        assert example.action == PromoteMember(MEMBERS[D])

    def test_without_a_desired_capacity_it_waits(self) -> None:
        example = a_learner().seeing(fleet=THROTTLED).remembering(fleet=None, fleet_read_at=None)
        assert example.action == Wait(Blocker.UNKNOWN_FACT)

    def test_one_of_some_seconds_ago_will_do(self) -> None:
        assert a_learner().seeing(fleet=NOT_ASKED).action == PromoteMember(MEMBERS[D])

    @pytest.mark.parametrize(("seconds", "spare"), [(46, True), (120, True), (121, False)])
    def test_a_spare_stays_one_until_its_next_look(self, seconds: int, spare: bool) -> None:
        """It looks at the fleet once a minute. Nobody gets a vote by a look that is so old."""
        read_at = NOW - timedelta(seconds=seconds)
        wanted = a_learner().seeing(fleet=NOT_ASKED).remembering(fleet_read_at=read_at)
        assert wanted.action == Wait(Blocker.UNKNOWN_FACT)
        enough = wanted.seeing(membership=membership(voter(A), voter(B), voter(C), learner(D)))
        assert enough.action == (NoAction() if spare else Wait(Blocker.UNKNOWN_FACT))

    def test_not_through_a_list_of_another_cluster(self) -> None:
        strange = replace(membership(voter(A), voter(B), learner(D)), cluster_id=OTHER_CLUSTER)
        assert a_learner().seeing(membership=strange).action == NoAction()

    def test_not_without_a_quorum(self) -> None:
        assert a_learner().seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)

    def test_an_identity_that_has_no_member_yet_has_nothing_to_promote(self) -> None:
        assert a_learner().seeing(disk=Disk(identity(D, Stage.ADDING), Data.PRESENT)).action == NoAction()


def test_without_its_identity_a_running_etcd_is_watched_only() -> None:
    example = a_healthy_three().seeing(disk=Disk(None, Data.EMPTY))
    assert example.action == NoAction()
    assert example.seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)


def test_an_etcd_without_a_leader_is_never_restarted() -> None:
    """It still answers Status and Snapshot; a restarted one would not."""
    example = a_healthy_three(seen_by=B).seeing(local=status(B, leader=None), membership=NOT_ASKED)
    assert example.action == Wait(Blocker.QUORUM)
    assert "knows no leader" in example.carried_out.because


def test_an_unreadable_disk_or_process_is_no_reason_to_do_anything() -> None:
    for field in ("disk", "process"):
        example = a_healthy_three().seeing(**{field: TIMEOUT})
        assert example.action == Wait(Blocker.UNKNOWN_FACT)
        assert example.rule == "unseen"


class TestInheritedAlarms:
    """A restored cluster has the alarms of the members it was made of, under IDs that are nobody's any more."""

    ghost = Alarm(MemberId(0xDEAD), AlarmKind.NOSPACE)

    def with_alarms(self, *alarms: Alarm, seen_by: InstanceId = A) -> Example:
        full = replace(status(seen_by), errors=("memberID:57005 alarm:NOSPACE",))
        return a_healthy_three(seen_by).seeing(local=full, alarms=alarms)

    def test_beside_the_leader_a_ghosts_alarm_is_taken_back(self) -> None:
        assert self.with_alarms(self.ghost).action == Disarm(self.ghost)

    def test_one_at_a_time_and_never_a_members_own(self) -> None:
        own = Alarm(MEMBERS[B], AlarmKind.NOSPACE)
        assert self.with_alarms(own, self.ghost).action == Disarm(self.ghost)
        assert isinstance(self.with_alarms(own).action, AlertOperator)
        assert self.with_alarms().action == NoAction()

    def test_corruption_is_a_humans_whoever_raised_it(self) -> None:
        assert self.with_alarms(replace(self.ghost, kind=AlarmKind.CORRUPT)).action == NoAction()

    def test_nobody_else_does_and_nobody_without_a_list(self) -> None:
        assert self.with_alarms(self.ghost, seen_by=B).action == NoAction()
        assert self.with_alarms().seeing(alarms=TIMEOUT).action == NoAction()
        assert self.with_alarms(self.ghost).seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)
