"""The raft index of a restore is above every earlier one."""

from dataclasses import replace
from datetime import timedelta

import pytest

from agent.decide.formation.first_generation import record_of
from agent.model.bucket.generation import ADOPTED, REWRITTEN, Cause, GenerationRecord, is_new_cluster
from agent.model.ids import GenerationNumber
from tests.kit.examples.cluster import NOW, A, next_record, ready_to_restore, record

HEAD = next_record()


@pytest.mark.parametrize(
    ("kind", "is_recovery"), [("quorum-lost", True), ("operator", True), ("first", False), (REWRITTEN, False)]
)
def test_only_the_agents_and_the_operator_recover(kind: str, is_recovery: bool) -> None:
    assert replace(HEAD, cause=Cause(kind, {})).is_recovery is is_recovery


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


def test_only_an_unwritten_first_generation_of_the_agents_is_new() -> None:
    first = record(A)
    assert is_new_cluster(first, 1)
    assert not is_new_cluster(first, 2)
    assert not is_new_cluster(replace(first, generation=2), 1)
    assert not is_new_cluster(replace(first, cause=Cause(ADOPTED, {})), 1)
