"""A running etcd: recording its IDs, correcting its peer URL, clearing inherited alarms."""

from dataclasses import replace
from typing import Any

from agent.model.decision.actions import (
    AlertOperator,
    Disarm,
    NoAction,
    StampIdentity,
    UpdatePeerUrl,
    Wait,
    WriteFormed,
)
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Alarm, AlarmKind
from agent.model.host.disk import Data, Disk, EtcdRunning, EtcdStopped, Stage
from agent.model.ids import InstanceId, MemberId
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    CLUSTER,
    MEMBERS,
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
    for_each,
    formed,
    identity,
    me,
    membership,
    peer,
    record,
    status,
    voter,
)


def test_a_healthy_cluster_needs_no_action() -> None:
    for name in (A, B, C):
        assert a_healthy_three(seen_by=name).action == NoAction()


class TestRecordingTheMemberId:
    @staticmethod
    def first_answer(stage: Stage = Stage.STARTING) -> Example:
        return a_healthy_three().seeing(disk=Disk(identity(A, stage), Data.PRESENT))

    def test_an_initial_member_records_its_member_and_cluster_id(self) -> None:
        action = self.first_answer().action_as(StampIdentity)
        assert (action.identity.stage, action.identity.member_id) == (Stage.MEMBER, MEMBERS[A])
        assert action.identity.cluster_id == CLUSTER

    def test_a_joining_member_records_them_too(self) -> None:
        assert self.first_answer(Stage.JOINING).rule == "stamp-membership"

    def test_an_etcd_with_another_member_id_raises_an_alert(self) -> None:
        example = self.first_answer(Stage.JOINING).seeing(local=status(B))
        assert isinstance(example.action, AlertOperator)

    def test_an_etcd_that_does_not_answer_yet_is_waited_for(self) -> None:
        example = self.first_answer().seeing(local=TIMEOUT, membership=NOT_ASKED)
        assert example.action == Wait(Blocker.STARTUP)

    def test_a_stopped_etcd_is_restarted_first(self) -> None:
        assert self.first_answer().seeing(process=EtcdStopped()).rule == "restart-in-place"


class TestWritingFormed:
    @staticmethod
    def answered() -> Example:
        return a_healthy_three().seeing(formed=None).remembering(formed=None)

    def test_the_first_quorum_is_recorded_with_its_voters(self) -> None:
        assert self.answered().action == WriteFormed(record(A).generation, formed(A, B, C))

    def test_not_without_a_quorum(self) -> None:
        assert self.answered().seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)

    @for_each(
        document_unknown=answered().seeing(formed=THROTTLED),
        local_etcd_silent=answered().seeing(local=TIMEOUT),
        another_cluster=answered().seeing(
            membership=replace(membership(voter(A), voter(B), voter(C)), cluster_id=OTHER_CLUSTER)
        ),
        cluster_id_not_recorded=answered().seeing(disk=Disk(replace(identity(A), cluster_id=None), Data.PRESENT)),
        no_record=answered().seeing(head=NOT_ASKED).remembering(head=None),
    )
    def test_not_written(self, example: Example) -> None:
        assert example.action == NoAction()

    def test_written_from_a_volume_that_moved_to_another_instance(self) -> None:
        example = self.answered().seeing(head=record(B, C, D)).remembering(head=record(B, C, D))
        assert isinstance(example.action, WriteFormed)


class TestCorrectingTheAddress:
    """A runs at D's address, and the member list still has the old one."""

    @staticmethod
    def moved(**changes: Any) -> Example:
        """etcd had to start before the member list could be updated."""
        seen = {"me": replace(me(A), peer_url=peer(D)), "process": EtcdRunning(42, (peer(D),)), **changes}
        return a_healthy_three().seeing(**seen)

    def test_the_member_list_is_corrected_and_then_the_identity_file(self) -> None:
        assert self.moved().action == UpdatePeerUrl(MEMBERS[A], peer(D))
        there = replace(voter(A), peer_urls=(peer(D),))
        action = self.moved(membership=membership(there, voter(B), voter(C))).action_as(StampIdentity)
        assert action.identity.peer_url == peer(D)

    def test_a_new_port_applies_from_etcds_next_start(self) -> None:
        """Only the agent was restarted, so etcd does not listen there yet."""
        before_its_start = self.moved(process=EtcdRunning(42, (peer(A),)))
        assert before_its_start.action == NoAction()
        assert "etcd needs a restart" in before_its_start.decided.because
        assert before_its_start.checks_against(UpdatePeerUrl(MEMBERS[A], peer(D)))

    def test_a_premature_update_is_reverted(self) -> None:
        there = replace(voter(A), peer_urls=(peer(D),))
        updated = self.moved(process=EtcdRunning(42, (peer(A),)), membership=membership(there, voter(B), voter(C)))
        assert updated.action == UpdatePeerUrl(MEMBERS[A], peer(A))

    def test_not_for_an_unknown_peer_url_a_learner_or_an_unlisted_member(self) -> None:
        assert self.moved(process=EtcdRunning(42)).action == NoAction()
        example = a_learner().seeing(me=replace(me(D), peer_url=peer(C)))
        assert example.rule == "promote-myself"
        assert a_healthy_three().seeing(membership=membership(voter(B), voter(C))).action == NoAction()


def test_a_running_etcd_without_an_identity_file_is_left_alone() -> None:
    example = a_healthy_three().seeing(disk=Disk(None, Data.EMPTY))
    assert example.action == NoAction()
    assert example.seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)


def test_an_etcd_without_a_leader_is_never_restarted() -> None:
    """It still answers Status and Snapshot requests. A restarted one would not."""
    example = a_healthy_three(seen_by=B).seeing(local=status(B, leader=None), membership=NOT_ASKED)
    assert example.action == Wait(Blocker.QUORUM)
    assert "knows no leader" in example.checked.because


def test_nothing_is_done_while_the_disk_or_process_is_unknown() -> None:
    for field in ("disk", "process"):
        example = a_healthy_three().seeing(**{field: TIMEOUT})
        assert example.action == Wait(Blocker.UNKNOWN_FACT)
        assert example.rule == "unseen"


class TestInheritedAlarms:
    """A restored cluster inherits alarms under the IDs of its former members."""

    inherited = Alarm(MemberId(0xDEAD), AlarmKind.NOSPACE)

    def with_alarms(self, *alarms: Alarm, seen_by: InstanceId = A) -> Example:
        full = replace(status(seen_by), errors=("memberID:57005 alarm:NOSPACE",))
        return a_healthy_three(seen_by).seeing(local=full, alarms=alarms)

    def test_only_a_former_members_alarm_is_disarmed(self) -> None:
        own = Alarm(MEMBERS[B], AlarmKind.NOSPACE)
        assert self.with_alarms(own, self.inherited).action == Disarm(self.inherited)
        assert isinstance(self.with_alarms(own).action, AlertOperator)
        assert self.with_alarms().action == NoAction()

    def test_a_corrupt_alarm_is_never_disarmed(self) -> None:
        assert self.with_alarms(replace(self.inherited, kind=AlarmKind.CORRUPT)).action == NoAction()

    def test_only_by_the_leaders_agent_and_with_a_quorum(self) -> None:
        assert self.with_alarms(self.inherited, seen_by=B).action == NoAction()
        assert self.with_alarms().seeing(alarms=TIMEOUT).action == NoAction()
        assert self.with_alarms(self.inherited).seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)
