"""An instance with an empty disk joins one step per round: always as a learner, and never twice."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.decision.actions import AddLearner, AlertOperator, RemoveMember, StampIdentity, StartEtcd, Wait
from agent.model.decision.reasons import Blocker
from agent.model.etcd.cluster import Member
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
    MEMBERS,
    NONCE,
    NOW,
    OTHER_CLUSTER,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_new_instance,
    about_to_join,
    an_added_learner,
    answers,
    fleet,
    for_each,
    identity,
    instance,
    learner,
    me,
    membership,
    peer,
    record,
    status,
    unstarted,
    voter,
)


class TestSteps:
    def test_first_the_identity_file_is_written(self) -> None:
        action = a_new_instance().action_as(StampIdentity)
        assert (action.identity.stage, action.identity.nonce, action.prepare) == (Stage.ADDING, NONCE, True)

    def test_then_a_learner_is_added(self) -> None:
        assert about_to_join().action == AddLearner(peer(D))

    def test_then_its_member_id_is_recorded(self) -> None:
        action = (
            about_to_join().seeing(membership=membership(voter(A), voter(B), unstarted(D))).action_as(StampIdentity)
        )
        assert (action.identity.stage, action.identity.member_id) == (Stage.JOINING, MEMBERS[D])

    def test_then_etcd_starts_with_exactly_the_list_of_the_cluster(self) -> None:
        action = an_added_learner().action_as(StartEtcd)
        assert action.launch.state == "existing"
        assert dict(action.launch.initial_cluster) == {A: peer(A), B: peer(B), D: peer(D)}

    def test_unstarted_members_are_listed_by_id(self) -> None:
        members = membership(voter(A), replace(unstarted(E), is_learner=False), unstarted(D))
        action = an_added_learner().seeing(membership=members).action_as(StartEtcd)
        assert dict(action.launch.initial_cluster)[str(MEMBERS[E])] == peer(E)


class TestExistingEntries:
    def test_the_entry_of_a_lost_disk_is_removed_if_the_quorum_survives(self) -> None:
        """etcd panics forever if a known member starts on an empty disk."""
        example = a_new_instance(C).seeing(membership=membership(voter(A), voter(B), voter(C)))
        assert example.action == RemoveMember(MEMBERS[C])
        members = membership(voter(A), voter(B), voter(C))
        example = a_new_instance(C).seeing(membership=members, answers=answers(A, silent=(B, C)))
        assert example.action == Wait(Blocker.QUORUM)

    @for_each(
        no_identity_file=a_new_instance().seeing(membership=membership(voter(A), voter(B), unstarted(D))),
        started_with_another_disk=an_added_learner().seeing(membership=membership(voter(A), voter(B), learner(D))),
        started_before_the_id_was_recorded=about_to_join().seeing(
            membership=membership(voter(A), voter(B), learner(D))
        ),
    )
    def test_an_entry_at_this_address_is_removed_unless_this_disk_can_use_it(self, example: Example) -> None:
        assert example.action == RemoveMember(MEMBERS[D])

    def test_joining_restarts_if_another_instance_uses_the_entry(self) -> None:
        theirs = replace(learner(D), name=E)
        action = an_added_learner().seeing(membership=membership(voter(A), voter(B), theirs)).action_as(StampIdentity)
        assert action.identity.stage is Stage.ADDING

    def test_joining_restarts_on_another_instances_empty_disk(self) -> None:
        members = membership(voter(A), voter(B), voter(C))
        example = an_added_learner(C).seeing(me=me(E), head=record(A, B, C), membership=members)
        action = example.action_as(StampIdentity)
        assert (action.identity.instance, action.identity.stage) == (E, Stage.ADDING)

    def test_an_unstarted_voter_at_this_address_is_removed(self) -> None:
        """An operator added it, and the quorum would depend on its start."""
        pending = replace(unstarted(D), is_learner=False)
        example = about_to_join().seeing(membership=membership(voter(A), voter(B), voter(C), pending))
        assert example.seeing(answers=answers(A, B, C)).action == RemoveMember(MEMBERS[D])

    def test_joining_restarts_if_the_entry_was_removed(self) -> None:
        action = an_added_learner().seeing(membership=membership(voter(A), voter(B))).action_as(StampIdentity)
        assert (action.identity.stage, action.identity.member_id) == (Stage.ADDING, None)

    def test_an_identity_of_an_older_generation_is_fenced_first(self) -> None:
        disk = Disk(identity(D, Stage.ADDING, generation=0), Data.EMPTY)
        action = a_new_instance().seeing(disk=disk).action_as(StampIdentity)
        assert action.identity.stage is Stage.FENCED, "fenced first"


class TestAddresses:
    def test_a_member_at_this_address_is_removed_only_on_proof_of_termination(self) -> None:
        listed = fleet(instance(A), instance(B), instance(C, InstanceState.TERMINATED), instance(D))
        example = self._at_the_address_of_c().seeing(fleet=listed)
        assert example.action == RemoveMember(MEMBERS[C])
        listed = fleet(instance(A), instance(B), instance(C, InstanceState.STOPPED), instance(D))
        example = self._at_the_address_of_c().seeing(fleet=listed)
        assert example.action == Wait(Blocker.ADDRESS)
        assert self._at_the_address_of_c().seeing(fleet=TIMEOUT).action == Wait(Blocker.ADDRESS)

    @staticmethod
    def _at_the_address_of_c() -> Example:
        members = membership(voter(A), voter(B), voter(C))
        return about_to_join().seeing(
            me=replace(me(D), peer_url=peer(C)), membership=members, answers=answers(A, B, silent=(C,))
        )


def after_removal_of(entry: Member, seconds: float = 0) -> Example:
    """D is about to join, this long after it saw the entry dropped. E has no member either."""
    listed = fleet(*map(instance, (A, B, D, E)))
    example = about_to_join().seeing(fleet=listed).remembering(membership=membership(voter(A), voter(B), entry))
    return example.after_round().seeing(now=NOW + timedelta(seconds=seconds)).after_round()


def after_coming_and_going(entry: Member) -> Example:
    """D lost its learner long ago. Since then this entry was listed, and it has just been dropped."""
    example = after_removal_of(learner(D), 600)
    listed = example.seeing(membership=membership(voter(A), voter(B), entry)).after_round()
    return listed.seeing(membership=example.observed.membership).after_round()


class TestTurns:
    @for_each(
        started=after_removal_of(learner(D)),
        never_started=after_removal_of(unstarted(D)),
        for_a_pause_and_the_longest_round=after_removal_of(learner(D), 34),
        after_a_second_stalled_learner=after_coming_and_going(learner(C)),
        after_a_dead_voter_kept_all_out=after_coming_and_going(voter(C)),
        without_a_listing=after_removal_of(learner(D)).seeing(fleet=TIMEOUT).remembering(fleet=None, described=None),
    )
    def test_an_instance_whose_learner_was_removed_lets_another_go_first(self, example: Example) -> None:
        assert example.action == Wait(Blocker.LEARNER_SLOT)

    @for_each(
        the_other_had_its_turn=after_removal_of(learner(D), 35),
        it_was_the_others_learner=after_removal_of(learner(E)),
        it_was_a_voter=after_removal_of(voter(D)),
        it_has_voted_since=after_coming_and_going(voter(D)),
        no_other_waits=after_removal_of(learner(D)).seeing(fleet=fleet(*map(instance, (A, B, D)))).after_round(),
        the_other_terminates=after_removal_of(learner(D))
        .seeing(fleet=fleet(*map(instance, (A, B, D)), replace(instance(E), lifecycle="Terminating:Wait")))
        .after_round(),
    )
    def test_otherwise_it_takes_the_free_slot(self, example: Example) -> None:
        assert example.action == AddLearner(peer(D))


class TestWaiting:
    def test_one_learner_at_a_time(self) -> None:
        example = about_to_join().seeing(membership=membership(voter(A), voter(B), learner(E)))
        assert example.action == Wait(Blocker.LEARNER_SLOT)

    def test_an_instance_on_its_way_to_a_warm_pool_joins_nothing(self) -> None:
        assert a_new_instance().seeing(lifecycle_target="Warmed:Stopped").action == Wait(Blocker.TERMINATING)

    @pytest.mark.parametrize(
        ("last_state", "action"),
        [
            ("Terminating:Wait", Wait(Blocker.TERMINATING)),
            ("Warmed:Terminating:Wait", Wait(Blocker.TERMINATING)),
            ("Detaching", AddLearner(peer(D))),
        ],
    )
    def test_a_terminating_instance_does_not_join_once_its_group_has_dropped_it(self, last_state, action) -> None:
        dropped = about_to_join().seeing(lifecycle_target=None, fleet=fleet(instance(A), instance(B)))
        assert dropped.remembering(lifecycle_state=last_state).action == action

    def test_an_instance_that_ec2_shuts_down_joins_nothing(self) -> None:
        listed = fleet(instance(A), instance(B), instance(D, state=InstanceState.SHUTTING_DOWN))
        assert about_to_join().seeing(fleet=listed).remembering(fleet=listed).action == Wait(Blocker.TERMINATING)

    def test_an_unknown_lifecycle_state_does_not_block(self) -> None:
        assert about_to_join().seeing(lifecycle_target=TIMEOUT).action == AddLearner(peer(D))

    def test_a_generation_that_has_not_formed_is_waited_for(self) -> None:
        assert a_new_instance().seeing(formed=None).action == Wait(Blocker.FORMATION)

    @pytest.mark.parametrize(
        ("field", "blocker"),
        [("head", Blocker.UNKNOWN_FACT), ("formed", Blocker.UNKNOWN_FACT), ("membership", Blocker.QUORUM)],
    )
    def test_an_unreadable_fact_is_waited_for(self, field: str, blocker: Blocker) -> None:
        assert about_to_join().seeing(**{field: TIMEOUT}).action == Wait(blocker)

    def test_another_cluster_at_the_members_addresses_raises_an_alert(self) -> None:
        members = replace(membership(voter(A), voter(B)), cluster_id=OTHER_CLUSTER)
        assert isinstance(about_to_join().seeing(membership=members).action, AlertOperator)

    def test_a_running_etcd_does_not_join_again(self) -> None:
        example = an_added_learner().seeing(process=EtcdRunning(1), local=status(D), head=NOT_ASKED)
        assert example.rule == "stamp-membership"
