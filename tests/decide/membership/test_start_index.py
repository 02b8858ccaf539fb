"""The raft index of a restore: above every earlier one, and never beside a quorum that lacks it."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import timedelta
from itertools import product

import pytest

from agent.decide.formation.first_generation import record_of
from agent.model.aws.fleet import InstanceState
from agent.model.bucket.generation import Cause, Claim, GenerationRecord, InitialSlot
from agent.model.decision.actions import BeginTask, FileReport, PutInPlace, StampIdentity, Wait, WriteClaim
from agent.model.decision.reasons import Blocker
from agent.model.decision.tasks import RestoreSource
from agent.model.host.disk import Stage
from agent.model.ids import GenerationNumber, InstanceId
from agent.model.known import NOT_ASKED, Unknown, UnknownReason
from tests.kit.examples.cluster import (
    NONCE,
    NOW,
    OLD_NONCE,
    TIMEOUT,
    A,
    B,
    C,
    D,
    E,
    Example,
    claims_of,
    empty_report,
    fleet,
    formed,
    instance,
    manifest,
    next_record,
    peer,
    ready_to_restore,
    record,
    with_restored_data,
)

HEAD = next_record()
GRACE = timedelta(minutes=2)


def fetched(raised: tuple[InstanceId, ...], plain: tuple[InstanceId, ...] = ()) -> Example:
    """D has claimed its start beside A and E, and has the source snapshot."""
    example = ready_to_restore()
    disk = replace(example.observed.disk, seeds=frozenset({manifest().sha256}))
    return example.seeing(disk=disk, claims=(*claims_of(*raised, raised=True), *claims_of(*plain)))


def index_of(example: Example) -> int | None:
    action = example.action
    return action.task.raft_index if isinstance(action, BeginTask) and isinstance(action.task, RestoreSource) else None


def restore_at(index: int) -> BeginTask:
    action = fetched((A, D)).action
    return BeginTask(replace(action.task, raft_index=index))


# ---- the index


def test_the_index_follows_the_clock_and_fits_a_float() -> None:
    later = replace(HEAD, created_at=HEAD.created_at + timedelta(seconds=1))
    assert later.start_index - HEAD.start_index == 1_000_000
    assert 10**15 < HEAD.start_index < replace(HEAD, created_at=NOW.replace(year=2250)).start_index < 2**53


@pytest.mark.parametrize("ahead", [timedelta(0), timedelta(days=400)])
def test_a_writer_whose_clock_is_behind_still_begins_above_the_last_generation(ahead: timedelta) -> None:
    example, last = ready_to_restore(), replace(HEAD, created_at=NOW + ahead)
    for number in map(GenerationNumber, (3, 4)):
        observed = example.seeing(head=last).observed
        written = record_of(observed, example.policy, number, HEAD.founders, Cause("operator", {}), HEAD.seed)
        read = GenerationRecord.from_json(written.to_json())
        assert read.start_index >= last.start_index + 10**10
        last = read


def test_an_index_near_the_end_of_rafts_numbers_is_invalid() -> None:
    with pytest.raises(ValueError, match="least_index"):
        GenerationRecord.from_json(replace(HEAD, least_index=2**64 - 5).to_json())


# ---- the claims


def test_only_a_restore_has_raised_claims_and_older_agents_read_another_nonce_in_them() -> None:
    written = ready_to_restore().seeing(claim=None).action.claim
    assert written == Claim(D, OLD_NONCE, raised=True) == Claim.from_json(written.to_json())
    assert json.loads(written.to_json())["nonce"] != OLD_NONCE
    assert json.loads(record(A).claim_of(A, OLD_NONCE).to_json()) == {"instance": A, "nonce": OLD_NONCE}


@pytest.mark.parametrize("size", range(1, 6))
def test_no_later_claim_changes_the_answer_or_gives_plain_members_a_quorum_beside_raised_ones(size: int) -> None:
    names = (D, A, B, C, E)[:size]
    head = replace(HEAD, founders={each: peer(each) for each in names})
    found = {}
    for kinds in product(("raised", "plain", "none"), repeat=size):
        raised, plain = (tuple(n for n, k in zip(names, kinds, strict=True) if k == x) for x in ("raised", "plain"))
        found[kinds] = index_of(fetched(raised, plain).seeing(head=head).remembering(head=head))
    for kinds, index in found.items():
        if "none" not in kinds:
            assert index == (0 if 2 * kinds.count("plain") > size else head.start_index)
        for at in (at for at, kind in enumerate(kinds) if kind == "none" and index is not None):
            assert {found[(*kinds[:at], kind, *kinds[at + 1 :])] for kind in ("raised", "plain")} == {index}


def test_a_quorum_of_claims_is_enough() -> None:
    assert index_of(fetched((A, D))) == HEAD.start_index


def test_a_plain_restore_says_what_clients_need() -> None:
    assert "restart clients that use a password" in fetched((D,), (A, E)).checked.because


def test_unread_claims_decide_nothing() -> None:
    example = fetched(()).seeing(claims=TIMEOUT)
    assert example.action == Wait(Blocker.UNKNOWN_FACT)
    assert example.checks_against(restore_at(0))
    assert example.checks_against(WriteClaim(HEAD.generation, Claim(A, NONCE, raised=True)))


def test_a_formed_generation_whose_claims_were_deleted_is_joined_at_the_plain_index() -> None:
    example = fetched((D,)).seeing(formed=formed(A, D, E)).remembering(claimed_since=NOW - GRACE)
    assert index_of(example) == 0
    assert example.checks_against(WriteClaim(HEAD.generation, Claim(A, NONCE, raised=True)))


def test_the_safety_check_rejects_an_index_that_the_claims_do_not_settle() -> None:
    assert fetched((D,), (A,)).checks_against(restore_at(HEAD.start_index))
    assert fetched((D,), (A,)).checks_against(restore_at(0))
    assert fetched((A, D), (E,)).checks_against(restore_at(0))
    assert fetched((A, D)).checks_against(restore_at(HEAD.start_index + 1))


# ---- missing claims


def test_a_claim_that_a_quorum_of_both_kinds_lacks_is_awaited_and_then_spent() -> None:
    example = fetched((D,), (A,)).after_round()
    assert example.memory.recovery.claimed_since == NOW
    assert example.action == Wait(Blocker.FORMATION)
    late = example.remembering(claimed_since=NOW - GRACE)
    assert late.action == WriteClaim(HEAD.generation, Claim(E, NONCE, raised=True))
    assert late.seeing(claim=TIMEOUT).after_round().memory.recovery.claimed_since == NOW - GRACE
    assert late.seeing(claim=None).after_round().memory.recovery.claimed_since is None


def test_no_claim_is_spent_while_it_is_unknown_whether_the_generation_has_formed() -> None:
    """If it has, the missing claim was deleted, and its member may run at the plain index."""
    example = fetched((D,), (A,)).after_round().remembering(claimed_since=NOW - GRACE).seeing(formed=TIMEOUT)
    assert example.action == Wait(Blocker.UNKNOWN_FACT)
    assert example.checks_against(WriteClaim(HEAD.generation, Claim(E, NONCE, raised=True)))


def test_the_claim_of_a_stopped_instance_is_spent_at_once() -> None:
    example = fetched((D,), (A,)).seeing(fleet=fleet(instance(A), instance(D), instance(E, InstanceState.STOPPED)))
    assert example.after_round().action == WriteClaim(HEAD.generation, Claim(E, NONCE, raised=True))


@pytest.mark.parametrize(("state", "gives_up"), [(InstanceState.TERMINATED, True), (InstanceState.STOPPED, False)])
def test_a_member_gives_its_slot_up_if_no_quorum_can_come(state: InstanceState, gives_up: bool) -> None:
    listed = fleet(instance(A, InstanceState.TERMINATED), instance(D), instance(E, state))
    assert isinstance(fetched((D,)).seeing(fleet=listed).after_round().action, StampIdentity) is gives_up


def test_no_claim_is_spent_that_the_quorum_may_need() -> None:
    example = fetched((D,)).seeing(fleet=fleet(instance(A), instance(D), instance(E, InstanceState.STOPPED)))
    assert example.after_round().remembering(claimed_since=NOW - GRACE).action == Wait(Blocker.FORMATION)
    assert example.checks_against(WriteClaim(HEAD.generation, Claim(E, NONCE, raised=True)))


def test_the_safety_check_rejects_spending_a_claim_without_need_or_with_a_usable_nonce() -> None:
    assert fetched((A, D)).checks_against(WriteClaim(HEAD.generation, Claim(E, NONCE, raised=True)))
    for claim in (Claim(E, OLD_NONCE, raised=True), Claim(E, NONCE), Claim(B, NONCE, raised=True)):
        assert fetched((D,), (A,)).checks_against(WriteClaim(HEAD.generation, claim))


# ---- an older agent has run here in between


@pytest.mark.parametrize("report", [empty_report(D, seat=InitialSlot.SPENT), Unknown(UnknownReason.MALFORMED, "")])
def test_a_claim_that_an_older_agent_may_have_reported_as_spent_stays_spent(report: object) -> None:
    example = with_restored_data().seeing(own_report=report)
    action = example.remembering(no_quorum_since=NOW - GRACE).action
    assert isinstance(action, StampIdentity)
    assert action.identity.stage is Stage.ADDING
    assert example.checks_against(PutInPlace(OLD_NONCE))


@pytest.mark.parametrize("unread", [TIMEOUT, NOT_ASKED])
def test_an_unread_report_is_neither_overwritten_nor_ignored(unread: object) -> None:
    example = with_restored_data().seeing(reports=(), own_report=unread).remembering(no_quorum_since=NOW - GRACE)
    assert example.action == Wait(Blocker.UNKNOWN_FACT)
    assert example.checks_against(PutInPlace(OLD_NONCE))
    assert isinstance(example.seeing(own_report=None).action, FileReport)


@pytest.mark.parametrize("unread", [TIMEOUT, NOT_ASKED])
def test_a_report_is_not_overwritten_while_the_claim_is_unread(unread: Unknown) -> None:
    """The loop reads the old report only once it knows that the claim is raised."""
    example = with_restored_data().seeing(reports=(), claim=unread, own_report=NOT_ASKED)
    assert example.remembering(no_quorum_since=NOW - GRACE).action == Wait(Blocker.UNKNOWN_FACT)


def test_the_reports_of_other_instances_do_not_hold_a_restore_back() -> None:
    assert with_restored_data().seeing(reports=TIMEOUT).action == PutInPlace(OLD_NONCE)
