"""An initial member that cannot start gives up its slot, so that a proof of loss does not wait for it."""

from dataclasses import replace
from typing import Any

import pytest

from agent.model.decision.actions import StampIdentity, Wait, WriteClaim
from agent.model.decision.reasons import Blocker
from agent.model.host.disk import Data, Disk, Stage
from tests.kit.examples import cluster
from tests.kit.examples.cluster import SILENT, TIMEOUT, A, B, C, D, Example


class TestGivingUpAnInitialSlot:
    @staticmethod
    def moved(**changes: Any) -> Example:
        """An initial member that never started has another address than the record names."""
        return cluster.an_initial_member().seeing(me=replace(cluster.me(A), peer_url=cluster.peer(D)), **changes)

    def adding(self, **changes: Any) -> Example:
        stage = Disk(replace(cluster.identity(A, Stage.ADDING), peer_url=cluster.peer(D)), Data.EMPTY)
        return self.moved(disk=stage, **changes)

    def test_first_the_identity_file_is_written(self) -> None:
        for disk in (Disk(None, Data.ABSENT), Disk(cluster.identity(A, Stage.STARTING, generation=0), Data.EMPTY)):
            action = self.moved(disk=disk).action_as(StampIdentity)
        action = self.moved().action_as(StampIdentity)
        assert (action.identity.stage, action.prepare) == (Stage.ADDING, True)

    def test_a_prepared_identity_is_overwritten(self) -> None:
        action = self.moved(disk=Disk(cluster.identity(A, Stage.STARTING), Data.EMPTY)).action_as(StampIdentity)
        assert (action.identity.stage, action.identity.peer_url, action.prepare) == (
            Stage.ADDING,
            cluster.peer(D),
            False,
        )

    def test_then_the_claim_is_used_up(self) -> None:
        action = self.adding().action_as(WriteClaim)
        assert action.claim == cluster.claim(A)

    def test_the_claim_is_used_up_without_a_quorum_too(self) -> None:
        """Otherwise the slot stays open, and blocks the proof of loss forever."""
        assert isinstance(self.adding(formed=cluster.formed(B, C), membership=SILENT).action, WriteClaim)

    @pytest.mark.parametrize("known", [cluster.claim(A), TIMEOUT])
    def test_an_existing_or_unknown_claim_is_not_written(self, known: Any) -> None:
        assert self.adding(claim=known).action == Wait(Blocker.FORMATION)

    def test_other_instances_keep_their_slot(self) -> None:
        assert cluster.an_initial_member().rule == "start-as-founder"
        assert not isinstance(self.moved(head=cluster.record(B, C)).action, StampIdentity)
        assert self.moved(head=TIMEOUT).action == Wait(Blocker.UNKNOWN_FACT)
        assert (
            cluster.a_stopped_member(A).seeing(me=replace(cluster.me(A), peer_url=cluster.peer(D)), formed=None).rule
            == "tell-of-move"
        )
