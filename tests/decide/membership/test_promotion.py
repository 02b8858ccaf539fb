"""A learner is promoted while the cluster needs more voters, and otherwise stays a standby learner."""

from __future__ import annotations

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.decision.actions import NoAction, PromoteMember, Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import Data, Disk, Stage
from agent.model.known import NOT_ASKED
from tests.kit.examples.cluster import (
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
    for_each,
    identity,
    instance,
    learner,
    membership,
    voter,
)


class TestPromoting:
    def test_a_learner_promotes_itself_while_voters_are_needed(self) -> None:
        assert a_learner().action == PromoteMember(MEMBERS[D])
        example = a_learner().seeing(fleet=fleet(*map(instance, (A, B, D)), desired=4))
        assert example.action == PromoteMember(MEMBERS[D])
        assert a_learner().seeing(fleet=NOT_ASKED).action == PromoteMember(MEMBERS[D])

    def test_with_enough_voters_it_stays_a_standby_learner(self) -> None:
        members = membership(voter(A), voter(B), voter(C), learner(D))
        example = a_learner().seeing(membership=members, fleet=fleet(*map(instance, (A, B, C, D)), desired=4))
        assert example.action == NoAction()
        assert "standby learner" in example.checked.because

    @for_each(
        already_a_voter=a_healthy_three().seeing(fleet=fleet(*map(instance, (A, B, C)), desired=5)),
        another_cluster=a_learner().seeing(
            membership=replace(membership(voter(A), voter(B), learner(D)), cluster_id=OTHER_CLUSTER)
        ),
        no_member_id=a_learner().seeing(disk=Disk(identity(D, Stage.ADDING), Data.PRESENT)),
    )
    def test_no_promotion(self, example: Example) -> None:
        assert example.action == NoAction()

    def test_without_a_desired_capacity_it_waits(self) -> None:
        example = a_learner().seeing(fleet=THROTTLED).remembering(fleet=None, fleet_read_at=None)
        assert example.action == Wait(Blocker.UNKNOWN_FACT)

    @pytest.mark.parametrize(("seconds", "standby"), [(46, True), (120, True), (121, False)])
    def test_an_old_listing_keeps_a_standby_learner_but_promotes_none(self, seconds: int, standby: bool) -> None:
        """A standby learner's agent reads the fleet once a minute."""
        read_at = NOW - timedelta(seconds=seconds)
        wanted = a_learner().seeing(fleet=NOT_ASKED).remembering(fleet_read_at=read_at)
        assert wanted.action == Wait(Blocker.UNKNOWN_FACT)
        enough = wanted.seeing(membership=membership(voter(A), voter(B), voter(C), learner(D)))
        assert enough.action == (NoAction() if standby else Wait(Blocker.UNKNOWN_FACT))

    def test_not_without_a_quorum(self) -> None:
        assert a_learner().seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)
