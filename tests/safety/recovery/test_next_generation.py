"""The safety checks reject an unsafe replacement of a generation, whatever rule chooses it."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from agent.model.aws.bucket_rules import BucketRules
from agent.model.aws.fleet import UNKNOWN_FOR, InstanceState
from agent.model.bucket.generation import (
    Exclusion,
    InitialSlot,
    LeaderView,
    ReportedData,
)
from agent.model.decision.actions import (
    CreateGeneration,
)
from agent.model.etcd.members import MemberEntry
from agent.model.host.disk import Data, Disk
from agent.model.ids import InstanceId
from tests.kit.examples.cluster import (
    MEMBERS,
    NOW,
    POSITION,
    RECORDS_EXPIRE,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    all_terminated,
    claims_of,
    data_report,
    empty_report,
    entry,
    fleet,
    for_each,
    fresh,
    instance,
    manifest,
    peer,
    record,
    seed,
)
from tests.kit.examples.safety import is_rejected, naming_damage

missing = MemberEntry(MEMBERS[C], "i-missing", (peer(C),))


class TestReplacingAGeneration:
    ready = all_terminated().seeing(disk=Disk(None, Data.ABSENT, seeds=frozenset({manifest().sha256})))
    create = CreateGeneration(replace(record(D, E, generation=2), seed=seed(manifest())))

    def of(self, **changes: Any) -> CreateGeneration:
        return CreateGeneration(replace(self.create.record, **changes))

    def test_a_lost_generation_may_be_replaced_from_a_verified_snapshot(self) -> None:
        assert not is_rejected(self.create, self.ready)

    def test_only_with_the_next_number(self) -> None:
        for number in (1, 3):
            assert is_rejected(self.of(generation=number), self.ready)
        assert is_rejected(self.create, self.ready.seeing(head=TIMEOUT))

    @for_each(
        source_not_verified=ready.seeing(disk=Disk(None, Data.ABSENT)),
        disk_unknown=ready.seeing(disk=TIMEOUT),
        initial_member_may_start=ready.seeing(reports=fresh(empty_report(D, seat=InitialSlot.OPEN), empty_report(E))),
        majority_has_data=ready.seeing(
            reports=fresh(data_report(D, A, E, trouble="x"), data_report(E, A, D, trouble="x"))
        ),
    )
    def test_rejected(self, example: Example) -> None:
        assert is_rejected(self.create, example)

    def test_never_empty_if_there_was_data(self) -> None:
        empty, ready = self.of(seed=None), self.ready.seeing(bucket_rules=BucketRules())
        assert is_rejected(empty, ready.seeing(claims=()))
        assert is_rejected(empty, ready.seeing(formed=None, claims=(), head=replace(record(A), seed=seed(manifest()))))
        damaged = fresh(
            data_report(A, data=ReportedData.DAMAGED, members=(), position=None), empty_report(D), empty_report(E)
        )
        here = fleet(*map(instance, (A, D, E)))
        assert is_rejected(empty, ready.seeing(formed=None, fleet=here, reports=damaged, claims=()))

    def test_empty_only_if_no_quorum_has_started(self) -> None:
        empty, unformed = self.of(seed=None), self.ready.seeing(formed=None, snapshots=(), bucket_rules=BucketRules())
        assert not is_rejected(empty, unformed.seeing(claims=claims_of(A)))
        assert is_rejected(empty, unformed.seeing(claims=claims_of(A, B)))
        assert is_rejected(empty, unformed.seeing(claims=TIMEOUT))
        assert is_rejected(empty, unformed.seeing(claims=(), bucket_rules=RECORDS_EXPIRE))

    @pytest.mark.parametrize("field", ["fleet", "reports", "exclusions"])
    def test_never_while_a_needed_fact_is_unknown(self, field: str) -> None:
        assert is_rejected(self.create, self.ready.seeing(**{field: TIMEOUT}))

    @pytest.mark.parametrize("state", [each for each in InstanceState if each is not InstanceState.TERMINATED])
    def test_never_while_an_instance_that_is_not_terminated_lacks_a_fresh_report(self, state: InstanceState) -> None:
        listed = fleet(instance(A, state), *map(instance, (D, E)), ended_by_group=frozenset({B, C}))
        assert is_rejected(self.create, self.ready.seeing(fleet=listed))
        old = fresh(empty_report(D), empty_report(E)) + fresh(empty_report(A), age_seconds=61)
        assert is_rejected(self.create, self.ready.seeing(fleet=listed, reports=old))
        off = (Exclusion(A, "burned", "admin", NOW, POSITION.end),)
        assert not is_rejected(self.create, self.ready.seeing(fleet=listed, exclusions=off))

    @pytest.mark.parametrize("sight", [LeaderView.LEADER, LeaderView.LEADERLESS, LeaderView.UNKNOWN])
    def test_never_while_an_agent_may_see_a_leader(self, sight: LeaderView) -> None:
        assert is_rejected(self.create, self.ready.seeing(reports=fresh(empty_report(D, sight=sight), empty_report(E))))

    def test_without_the_location_only_if_this_account_knows_the_initial_members(self) -> None:
        """With settings that were copied to another account, EC2 knows none of them, and no instance has data."""
        unread = self.ready.seeing(location=TIMEOUT)
        assert not is_rejected(self.create, unread), "EC2 lists them as terminated"
        silent = fleet(instance(D), instance(E), unheard_of=frozenset({A, B, C}))
        assert is_rejected(self.create, unread.seeing(fleet=silent))
        assert is_rejected(self.create, unread.seeing(fleet=fleet(instance(D), instance(E)))), "EC2 was not asked"
        long_unknown = unread.seeing(fleet=silent).remembering(ended_since=dict.fromkeys((A, B, C), NOW - UNKNOWN_FOR))
        assert is_rejected(self.create, long_unknown)
        assert not is_rejected(self.create, long_unknown.seeing(location=None))
        assert not is_rejected(self.create, unread.seeing(fleet=replace(silent, ended_by_group=silent.unheard_of)))
        excluded = tuple(Exclusion(each, "burned", "admin", NOW, POSITION.end) for each in (A, B, C))
        assert not is_rejected(self.create, unread.seeing(fleet=silent, exclusions=excluded))

    def test_never_while_a_listed_member_is_unaccounted_for(self) -> None:
        alone = fresh(data_report(D, A, B, C, trouble="x", members=(*map(entry, (A, B, D)), missing)), empty_report(E))
        assert is_rejected(self.create, self.ready.seeing(reports=alone))
        gone = fleet(*(instance(each, InstanceState.TERMINATED) for each in (A, B, C)), instance(D), instance(E))
        known = replace(gone, unheard_of=frozenset({InstanceId(missing.name)}))
        unknown = self.ready.seeing(reports=alone, fleet=known)
        create = naming_damage(self.create)
        assert is_rejected(create, unknown)
        assert not is_rejected(create, unknown.remembering(ended_since={missing.name: NOW - timedelta(minutes=5)}))
