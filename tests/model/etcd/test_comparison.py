"""Which members differ from a majority, by their answers to Status."""

from dataclasses import replace
from itertools import accumulate, combinations_with_replacement, product

import pytest

from agent.model.etcd.comparison import Reading, at_a_glance, compare, difference_in_words
from tests.kit.examples.cluster import MEMBERS, SILENT, A, B, C, D, E, learner, status, voter

THREE = tuple(map(voter, (A, B, C)))
FIVE = tuple(map(voter, (A, B, C, D, E)))


def at(name, revision, index=1000):
    return replace(status(name), revision=revision, applied_index=index, committed_index=index)


def idle(members, *revisions):
    answers = [SILENT if rev is None else at(each.name, rev) for each, rev in zip(members, revisions, strict=True)]
    return compare(members, answers, answers)


@pytest.mark.parametrize(
    ("members", "revisions", "differing"),
    [
        (THREE, (900, 900, 900), {}),
        (THREE, (900, 900, 895), {C: -5}),
        (THREE, (901, 900, 900), {A: 1}),
        (THREE, (900, None, 895), {}),
        (THREE, (890, 895, 900), {}),
        (THREE[:2], (900, 895), {}),
        (FIVE, (900, 900, 900, 895, 903), {D: -5, E: 3}),
        (FIVE, (900, 900, None, None, 895), {}),
        ((*THREE, learner(D)), (900, 900, 900, 895), {D: -5}),
        ((*THREE, learner(D)), (900, None, 895, 900), {}),
    ],
)
def test_a_member_differs_only_from_a_majority_of_voters_that_agrees(members, revisions, differing) -> None:
    assert idle(members, *revisions).differing() == {MEMBERS[name]: by for name, by in differing.items()}


def test_a_difference_shows_between_answers_at_different_indexes() -> None:
    first = [at(A, 900, 1000), at(B, 901, 1001), at(C, 893, 998)]
    second = [at(A, 902, 1002), at(B, 903, 1003), at(C, 895, 1000)]
    assert compare(THREE, first, second).differing() == {MEMBERS[C]: -3}


def test_a_revision_that_was_read_before_its_index_is_only_a_suspicion() -> None:
    raced = [at(A, 900), at(B, 900), at(C, 899)]
    assert at_a_glance(THREE, raced).differing() == {MEMBERS[C]: -1}
    assert not compare(THREE, raced, [at(A, 900), at(B, 900), at(C, 900)]).differing()
    assert not compare(THREE, [at(A, 899, 999), at(B, 899, 999), at(C, 899, 999)], raced).differing()


def test_a_member_that_installs_rafts_snapshot_does_not_differ() -> None:
    """Its revision is the snapshot's already, and its applied index is still the old one."""
    answers = [at(A, 890, 990), at(B, 890, 990), replace(at(C, 900), applied_index=10)]
    assert not compare(THREE, answers, answers).differing()


def test_readings_of_one_history_never_contradict_each_other() -> None:
    bounds = list(combinations_with_replacement(range(4), 3))
    for writes in product((0, 1), repeat=3):
        revisions = list(accumulate(writes, initial=7))
        readings = {Reading(MEMBERS[A], revisions[index], least, most) for least, index, most in bounds}
        assert not any(one.offset_from(other) for one, other in product(readings, repeat=2))


def test_only_listed_members_that_answered_twice_are_compared() -> None:
    found = compare(THREE, [at(A, 9), at(B, 9), at(D, 9)], [at(A, 9), at(C, 9), at(D, 9)])
    assert [each.member for each in found.readings] == [MEMBERS[A]]


def test_agreement_needs_a_majority_at_the_very_same_index() -> None:
    assert idle(THREE, 900, 900, 895).agreeing() == {MEMBERS[A], MEMBERS[B]}
    assert not idle(THREE, 900, None, 895).agreeing()
    answers = [at(A, 900), at(B, 900), at(C, 900, 1005)]
    assert MEMBERS[C] not in compare(THREE, answers, answers).agreeing()


def test_the_highest_revision_is_a_majoritys_and_allows_for_lag() -> None:
    assert idle(THREE, 900, 900, 895).highest_revision(1000) == 900
    assert idle(THREE, 900, 900, 905).highest_revision(1000) == 900
    assert idle(THREE, None, None, 895).highest_revision(1000) is None
    assert at_a_glance(THREE, [at(B, 890, 990), at(C, 895)]).highest_revision(1000) == 900


def test_the_words_tell_the_direction() -> None:
    assert "5 revisions below" in difference_in_words(-5)
    assert "1 revision above" in difference_in_words(1)
