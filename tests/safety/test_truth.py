"""A condition is true, false or unknown, and an unknown one satisfies neither itself nor its negation."""

from itertools import product

import pytest

from agent.safety.truth import UNKNOWN, every, exists, failing, given, some, truth
from tests.kit.examples.cluster import TIMEOUT

VALUES = {"true": (truth(True), {True}), "false": (truth(False), {False}), "unknown": (UNKNOWN, {True, False})}
"""Each value, and what the condition may be in reality."""


def may_be(condition):
    return {True} if condition.proven else {False} if condition.disproven else {True, False}


@pytest.mark.parametrize(("left", "right"), list(product(VALUES, repeat=2)))
def test_a_result_is_known_only_if_no_unknown_part_could_change_it(left: str, right: str) -> None:
    (a, real_a), (b, real_b) = VALUES[left], VALUES[right]
    assert may_be(~a) == {not each for each in real_a}
    assert may_be(a & b) == may_be(every([a, b])) == set(map(all, product(real_a, real_b)))
    assert may_be(a | b) == may_be(some([a, b])) == set(map(any, product(real_a, real_b)))
    assert may_be(True & a) == may_be(a | False) == real_a
    assert a.is_known == (len(real_a) == 1)


def test_an_unknown_fact_satisfies_neither_a_condition_nor_its_negation() -> None:
    for unknown in (given(TIMEOUT, lambda _: True), given(TIMEOUT, lambda _: False), exists(TIMEOUT)):
        assert failing(it_holds=unknown, it_does_not=~unknown) == (
            "cannot confirm that it holds",
            "cannot confirm that it does not",
        )


def test_what_is_absent_is_known_not_to_exist() -> None:
    assert failing(it_is_absent=~exists(None), it_is_there=exists(0), it_differs=~exists(1, lambda it: it == 2)) == ()


@pytest.mark.parametrize("name", VALUES)
def test_no_condition_passes_for_a_bool(name: str) -> None:
    """Known ones raise too, so that any test that reaches a `not`, `if` or `all` finds the mistake."""
    with pytest.raises(TypeError, match="may be unknown"):
        bool(VALUES[name][0])
