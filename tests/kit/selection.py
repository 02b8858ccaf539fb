"""Leave some of a test's parameters to the night. The others stay in the test's own tier."""

from collections.abc import Iterable
from itertools import cycle, product

import pytest


def only(cases: Iterable[object], *short: object) -> list[object]:
    """Return all cases as test parameters. Those that are not in `short` run at night."""
    every = list(cases)
    assert short, "one case at least must run before the night"
    assert all(each in every for each in short), f"{short} are not all among {every}"
    return [
        each
        if each in short
        else pytest.param(*(each if isinstance(each, tuple) else (each,)), marks=pytest.mark.tier("night"))
        for each in every
    ]


def crossed(*parameters: Iterable[object]) -> list[object]:
    """Return every combination as test parameters. The fewest in which each value occurs run by day."""
    axes = [list(each) for each in parameters]
    diagonal = [tuple(axis[nth % len(axis)] for axis in axes) for nth in range(max(map(len, axes)))]
    return only(product(*axes), *diagonal)


def crash_points(effects: Iterable[int], *deaths: Iterable[object]) -> list[object]:
    """Return each effect with the moments before and after it, and with each kind of death if there are any.

    By day, a test crashes once in every gap: before the first effect, and after each. The kinds of death take turns.
    """
    numbers, kinds = list(effects), list(product(*deaths))
    gaps = [(numbers[0], "before"), *((each, "after") for each in numbers)]
    short = [(*gap, *kind) for gap, kind in zip(gaps, cycle(kinds))]
    return only(product(numbers, ("before", "after"), *deaths), *short)
