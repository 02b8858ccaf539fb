"""The safety checks reject an unsafe claim or first start, whatever rule chooses it."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from agent.model.bucket.generation import (
    FIRST_GENERATION,
)
from agent.model.decision.actions import (
    Launch,
    PutInPlace,
    StartEtcd,
    WriteClaim,
)
from agent.model.host.disk import Data, Disk, EtcdRunning, Stage
from tests.kit.examples.cluster import (
    NONCE,
    OLD_NONCE,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    claim,
    for_each,
    identity,
    next_record,
    peer,
    ready_to_claim,
    ready_to_restore,
    record,
    with_its_claim,
)
from tests.kit.examples.safety import NEW, is_rejected


class TestClaiming:
    def test_allowed_for_a_prepared_initial_member(self) -> None:
        assert not is_rejected(WriteClaim(FIRST_GENERATION, claim(A)), ready_to_claim())

    @for_each(
        already_claimed=with_its_claim(),
        claim_unknown=ready_to_claim().seeing(claim=TIMEOUT),
        not_in_the_record=ready_to_claim().seeing(head=record(B, C)),
        record_unknown=ready_to_claim().seeing(head=TIMEOUT),
        no_data_directory=ready_to_claim().seeing(disk=Disk(identity(A, Stage.STARTING), Data.ABSENT)),
        disk_unknown=ready_to_claim().seeing(disk=TIMEOUT),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(WriteClaim(FIRST_GENERATION, claim(A)), example)

    def test_the_claim_must_match_the_identity_file(self) -> None:
        assert is_rejected(WriteClaim(FIRST_GENERATION, claim(A, NONCE)), ready_to_claim())
        assert is_rejected(WriteClaim(FIRST_GENERATION, claim(B)), ready_to_claim())
        assert is_rejected(WriteClaim(FIRST_GENERATION, claim(A)), ready_to_claim().seeing(disk=Disk(None, Data.EMPTY)))


class TestStartingNew:
    def test_allowed_with_the_claim_and_an_empty_disk(self) -> None:
        assert not is_rejected(StartEtcd(NEW), with_its_claim())

    @for_each(
        no_claim=ready_to_claim(),
        claim_unknown=with_its_claim().seeing(claim=TIMEOUT),
        another_nonce=with_its_claim().seeing(claim=claim(A, NONCE)),
        slot_given_up=with_its_claim().seeing(disk=Disk(identity(A, Stage.ADDING), Data.EMPTY)),
        data_present=with_its_claim().seeing(disk=Disk(identity(A, Stage.STARTING), Data.PRESENT)),
        no_data_directory=with_its_claim().seeing(disk=Disk(identity(A, Stage.STARTING), Data.ABSENT)),
        no_identity_file=with_its_claim().seeing(disk=Disk(None, Data.EMPTY)),
        disk_unknown=with_its_claim().seeing(disk=TIMEOUT),
        another_generation=with_its_claim().seeing(head=record(A, B, C, generation=2)),
        not_in_the_record=with_its_claim().seeing(head=record(B, C)),
        record_unknown=with_its_claim().seeing(head=TIMEOUT),
        running=with_its_claim().seeing(process=EtcdRunning(1)),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(StartEtcd(NEW), example)


class TestRestoring:
    restored = Disk(identity(D, Stage.STARTING, generation=2), Data.EMPTY, restored=frozenset({OLD_NONCE}))
    ready = ready_to_restore().seeing(disk=restored)
    put = PutInPlace(OLD_NONCE)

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
            {"disk": replace(restored, identity=identity(D, Stage.ADDING, generation=2))},
            {"disk": replace(restored, identity=identity(D, Stage.STARTING, generation=2, nonce=NONCE))},
            {"disk": replace(restored, identity=identity(D, Stage.STARTING, generation=1))},
            {"disk": TIMEOUT},
            {"claim": None},
            {"claim": TIMEOUT},
            {"claim": claim(D, NONCE)},
            {"head": TIMEOUT},
            {"head": record(A, D, E, generation=2)},
            {"head": replace(next_record(), founders={A: peer(A)})},
        ],
        ids=str,
    )
    def test_rejected(self, changes: Any) -> None:
        assert is_rejected(self.put, self.ready.seeing(**changes))

    def test_a_generation_with_a_source_snapshot_never_starts_as_new(self) -> None:
        launch = Launch(D, peer(D), "new", "token", ())
        assert is_rejected(StartEtcd(launch), self.ready)
        head = replace(next_record(), seed=None)
        assert not is_rejected(StartEtcd(launch), self.ready.seeing(head=head))
