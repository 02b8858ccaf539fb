"""The safety checks reject an unsafe removal, whatever rule chooses it."""

from dataclasses import replace

import pytest

from agent.model.aws.fleet import InstanceState
from agent.model.decision.actions import (
    RemoveMember,
)
from agent.model.etcd.cluster import Member
from agent.model.host.disk import Data, Disk
from agent.model.ids import InstanceId
from tests.kit.examples.cluster import (
    A_MINUTE_AGO,
    EVERY_MINUTE,
    LONG_AGO,
    MEMBERS,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    a_healthy_three,
    a_new_instance,
    answers,
    fleet,
    for_each,
    identity,
    instance,
    membership,
    unstarted,
    voter,
    with_member_down,
)
from tests.kit.examples.safety import is_rejected


class TestRemoving:
    gone = with_member_down(a_healthy_three(), C, InstanceState.TERMINATED)

    def test_a_terminated_member_is_allowed(self) -> None:
        assert not is_rejected(RemoveMember(MEMBERS[C]), self.gone)
        assert is_rejected(RemoveMember(MEMBERS[E]), self.gone), "not a member"

    @pytest.mark.parametrize("state", [None, InstanceState.STOPPED, InstanceState.STOPPING, InstanceState.PENDING])
    def test_a_silent_member_is_rejected(self, state: InstanceState | None) -> None:
        assert is_rejected(RemoveMember(MEMBERS[C]), with_member_down(a_healthy_three(), C, state))

    @for_each(
        fleet_unknown=gone.seeing(fleet=TIMEOUT),
        no_member_list=gone.seeing(membership=TIMEOUT),
        quorum_at_risk=gone.seeing(answers=answers(A, silent=(B, C))),
        it_answers=gone.seeing(answers=answers(A, B, C)),
    )
    def test_rejected_despite_termination(self, example: Example) -> None:
        assert is_rejected(RemoveMember(MEMBERS[C]), example)

    def test_a_member_that_is_shutting_down_is_allowed_while_it_answers(self) -> None:
        dying = with_member_down(a_healthy_three(), C, InstanceState.SHUTTING_DOWN).seeing(answers=answers(A, B, C))
        assert not is_rejected(RemoveMember(MEMBERS[C]), dying)

    def test_a_running_member_does_not_remove_itself(self) -> None:
        listed = fleet(instance(A, InstanceState.SHUTTING_DOWN), instance(B), instance(C))
        assert is_rejected(RemoveMember(MEMBERS[A]), a_healthy_three().seeing(fleet=listed))

    def test_an_instance_unknown_to_ec2_needs_five_minutes_of_listings_and_an_hour_of_age(self) -> None:
        listed = fleet(instance(A), instance(B), unheard_of=frozenset({C}))
        example = self.gone.seeing(fleet=listed).remembering(listed_at=EVERY_MINUTE)
        assert not is_rejected(RemoveMember(MEMBERS[C]), example.remembering(ended_since={C: LONG_AGO}))
        assert is_rejected(RemoveMember(MEMBERS[C]), example.remembering(ended_since={C: A_MINUTE_AGO}))
        assert is_rejected(RemoveMember(MEMBERS[C]), example.remembering(ended_since={C: LONG_AGO}, seen_since={}))
        elsewhere = example.seeing(fleet=fleet(unheard_of=frozenset({A, C})))
        assert is_rejected(RemoveMember(MEMBERS[C]), elsewhere.remembering(ended_since={C: LONG_AGO}))

    def test_the_local_member_is_allowed_only_with_an_empty_disk(self) -> None:
        wiped = a_new_instance(C).seeing(membership=membership(voter(A), voter(B), voter(C)))
        assert not is_rejected(RemoveMember(MEMBERS[C]), wiped)
        assert is_rejected(RemoveMember(MEMBERS[C]), wiped.seeing(disk=Disk(identity(C), Data.PRESENT)))

    def test_an_unstarted_voter_is_allowed_only_at_the_local_address(self) -> None:
        def pending(name: InstanceId) -> Member:
            return replace(unstarted(name), is_learner=False)

        ours = a_new_instance().seeing(membership=membership(voter(A), voter(B), pending(D)))
        others = a_new_instance().seeing(membership=membership(voter(A), voter(B), pending(E)))
        assert not is_rejected(RemoveMember(MEMBERS[D]), ours)
        assert is_rejected(RemoveMember(MEMBERS[E]), others)
