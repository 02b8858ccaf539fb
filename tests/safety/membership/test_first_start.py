"""The safety checks reject an unsafe claim or first start, whatever rule chooses it."""

from dataclasses import replace
from typing import Any

import pytest

from agent.model.bucket.generation import (
    FIRST_GENERATION,
)
from agent.model.decision import actions
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from tests.kit.examples import cluster
from tests.kit.examples.cluster import NONCE, TIMEOUT, A, B, C, D, E, Example
from tests.kit.examples.safety import NEW, is_rejected


class TestClaiming:
    def test_allowed_for_a_prepared_initial_member(self) -> None:
        assert not is_rejected(actions.WriteClaim(FIRST_GENERATION, cluster.claim(A)), cluster.ready_to_claim())

    @cluster.for_each(
        already_claimed=cluster.with_its_claim(),
        claim_unknown=cluster.ready_to_claim().seeing(claim=TIMEOUT),
        not_in_the_record=cluster.ready_to_claim().seeing(head=cluster.record(B, C)),
        record_unknown=cluster.ready_to_claim().seeing(head=TIMEOUT),
        no_data_directory=cluster.ready_to_claim().seeing(disk=Disk(cluster.identity(A, Stage.STARTING), Data.ABSENT)),
        disk_unknown=cluster.ready_to_claim().seeing(disk=TIMEOUT),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(actions.WriteClaim(FIRST_GENERATION, cluster.claim(A)), example)

    def test_the_claim_must_match_the_identity_file(self) -> None:
        assert is_rejected(actions.WriteClaim(FIRST_GENERATION, cluster.claim(A, NONCE)), cluster.ready_to_claim())
        assert is_rejected(actions.WriteClaim(FIRST_GENERATION, cluster.claim(B)), cluster.ready_to_claim())
        assert is_rejected(
            actions.WriteClaim(FIRST_GENERATION, cluster.claim(A)),
            cluster.ready_to_claim().seeing(disk=Disk(None, Data.EMPTY)),
        )


class TestStartingNew:
    def test_allowed_with_the_claim_and_an_empty_disk(self) -> None:
        assert not is_rejected(actions.StartEtcd(NEW), cluster.with_its_claim())

    @cluster.for_each(
        no_claim=cluster.ready_to_claim(),
        claim_unknown=cluster.with_its_claim().seeing(claim=TIMEOUT),
        another_nonce=cluster.with_its_claim().seeing(claim=cluster.claim(A, NONCE)),
        slot_given_up=cluster.with_its_claim().seeing(disk=Disk(cluster.identity(A, Stage.ADDING), Data.EMPTY)),
        data_present=cluster.with_its_claim().seeing(disk=Disk(cluster.identity(A, Stage.STARTING), Data.PRESENT)),
        no_data_directory=cluster.with_its_claim().seeing(disk=Disk(cluster.identity(A, Stage.STARTING), Data.ABSENT)),
        no_identity_file=cluster.with_its_claim().seeing(disk=Disk(None, Data.EMPTY)),
        disk_unknown=cluster.with_its_claim().seeing(disk=TIMEOUT),
        another_generation=cluster.with_its_claim().seeing(head=cluster.record(A, B, C, generation=2)),
        not_in_the_record=cluster.with_its_claim().seeing(head=cluster.record(B, C)),
        record_unknown=cluster.with_its_claim().seeing(head=TIMEOUT),
        running=cluster.with_its_claim().seeing(process=EtcdRunning(1)),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(actions.StartEtcd(NEW), example)


class TestRestoring:
    restored = Disk(
        cluster.identity(D, Stage.STARTING, generation=2), Data.EMPTY, restored=frozenset({cluster.OLD_NONCE})
    )
    ready = cluster.ready_to_restore().seeing(disk=restored)
    put = actions.PutInPlace(cluster.OLD_NONCE)

    def test_data_restored_for_the_claim_may_be_put_in_place(self) -> None:
        assert not is_rejected(self.put, self.ready)

    @pytest.mark.parametrize(
        "changes",
        [
            {"process": EtcdRunning(1)},
            {"process": TIMEOUT},
            {"disk": replace(restored, data=Data.PRESENT)},
            {"disk": replace(restored, data=Data.ABSENT)},
            {"disk": replace(restored, restored=frozenset())},
            {"disk": replace(restored, identity=None)},
            {"disk": replace(restored, identity=cluster.identity(D, Stage.ADDING, generation=2))},
            {"disk": replace(restored, identity=cluster.identity(D, Stage.STARTING, generation=2, nonce=NONCE))},
            {"disk": replace(restored, identity=cluster.identity(D, Stage.STARTING, generation=1))},
            {"disk": TIMEOUT},
            {"claim": None},
            {"claim": TIMEOUT},
            {"claim": cluster.claim(D, NONCE)},
            {"head": TIMEOUT},
            {"head": cluster.record(A, D, E, generation=2)},
            {"head": replace(cluster.next_record(), founders={A: cluster.peer(A)})},
        ],
        ids=str,
    )
    def test_rejected(self, changes: Any) -> None:
        assert is_rejected(self.put, self.ready.seeing(**changes))

    def test_a_generation_with_a_source_snapshot_never_starts_as_new(self) -> None:
        launch = actions.Launch(D, cluster.peer(D), "new", "token", ())
        assert is_rejected(actions.StartEtcd(launch), self.ready)
        head = replace(cluster.next_record(), seed=None)
        assert not is_rejected(actions.StartEtcd(launch), self.ready.seeing(head=head))
