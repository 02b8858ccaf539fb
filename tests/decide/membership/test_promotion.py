"""A learner is promoted while the cluster needs more voters, and otherwise stays a standby learner."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.model.decision.actions import NoAction, PromoteMember, Wait
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import Data, Disk, Stage
from agent.model.known import NOT_ASKED
from tests.kit.examples import cluster
from tests.kit.examples.cluster import MEMBERS, NOW, TIMEOUT, A, B, C, D, Example


class TestPromoting:
    def test_a_learner_promotes_itself_while_voters_are_needed(self) -> None:
        assert cluster.a_learner().action == PromoteMember(MEMBERS[D])
        example = cluster.a_learner().seeing(fleet=cluster.fleet(*map(cluster.instance, (A, B, D)), desired=4))
        assert example.action == PromoteMember(MEMBERS[D])
        assert cluster.a_learner().seeing(fleet=NOT_ASKED).action == PromoteMember(MEMBERS[D])

    def test_with_enough_voters_it_stays_a_standby_learner(self) -> None:
        members = cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.learner(D))
        example = cluster.a_learner().seeing(
            membership=members, fleet=cluster.fleet(*map(cluster.instance, (A, B, C, D)), desired=4)
        )
        assert example.action == NoAction()
        assert "standby learner" in example.checked.because

    @cluster.for_each(
        already_a_voter=cluster.a_healthy_three().seeing(
            fleet=cluster.fleet(*map(cluster.instance, (A, B, C)), desired=5)
        ),
        another_cluster=cluster.a_learner().seeing(
            membership=replace(
                cluster.membership(cluster.voter(A), cluster.voter(B), cluster.learner(D)),
                cluster_id=cluster.OTHER_CLUSTER,
            )
        ),
        no_member_id=cluster.a_learner().seeing(disk=Disk(cluster.identity(D, Stage.ADDING), Data.PRESENT)),
    )
    def test_no_promotion(self, example: Example) -> None:
        assert example.action == NoAction()

    def test_without_a_desired_capacity_it_waits(self) -> None:
        example = cluster.a_learner().seeing(fleet=cluster.THROTTLED).remembering(fleet=None, fleet_read_at=None)
        assert example.action == Wait(Blocker.UNKNOWN_FACT)

    @pytest.mark.parametrize(("seconds", "standby"), [(46, True), (120, True), (121, False)])
    def test_an_old_listing_keeps_a_standby_learner_but_promotes_none(self, seconds: int, standby: bool) -> None:
        """A standby learner's agent reads the fleet once a minute."""
        read_at = NOW - timedelta(seconds=seconds)
        wanted = cluster.a_learner().seeing(fleet=NOT_ASKED).remembering(fleet_read_at=read_at)
        assert wanted.action == Wait(Blocker.UNKNOWN_FACT)
        enough = wanted.seeing(
            membership=cluster.membership(cluster.voter(A), cluster.voter(B), cluster.voter(C), cluster.learner(D))
        )
        assert enough.action == (NoAction() if standby else Wait(Blocker.UNKNOWN_FACT))

    def test_not_without_a_quorum(self) -> None:
        assert cluster.a_learner().seeing(membership=TIMEOUT).action == Wait(Blocker.QUORUM)
