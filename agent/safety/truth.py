"""The value of a safety condition: true, false or unknown. An unknown fact satisfies neither it nor its negation.

For example, if the disk could not be read, neither "the disk has data" nor "the disk has no data" is proven, and a
check that requires either one objects.

Conditions combine with `&`, `|` and `~`, also with a bool. True | unknown is true, and false & unknown is false.
Python's `not`, `and`, `or`, `if` and `all` raise a TypeError, so that an unknown value cannot pass for true or false.
To get a bool, ask for `proven` or `disproven`. A check that goes on without a fact says so: `not condition.proven`.
"""

import operator
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import reduce
from typing import NoReturn

from agent.model.known import Unknown


@dataclass(frozen=True, slots=True, eq=False)
class Truth:
    """What the facts show about a condition. It is unknown if it is neither proven nor disproven."""

    proven: bool
    disproven: bool

    @property
    def is_known(self) -> bool:
        return self.proven or self.disproven

    def __invert__(self) -> Truth:
        return Truth(proven=self.disproven, disproven=self.proven)

    def __and__(self, other: Truth | bool) -> Truth:
        other = truth(other)
        return Truth(proven=self.proven and other.proven, disproven=self.disproven or other.disproven)

    def __or__(self, other: Truth | bool) -> Truth:
        other = truth(other)
        return Truth(proven=self.proven or other.proven, disproven=self.disproven and other.disproven)

    __rand__ = __and__
    __ror__ = __or__

    def __bool__(self) -> NoReturn:
        message = "a condition may be unknown: use &, | and ~, or ask whether it is proven"
        raise TypeError(message)


UNKNOWN = Truth(proven=False, disproven=False)

type Condition[T] = Callable[[T], Truth | bool]
"""A test of a fact that is known. It may return a `Truth`, because it may depend on other facts that are unknown."""


def truth(value: Truth | bool) -> Truth:
    """Return a bool as a known `Truth`, and a `Truth` unchanged."""
    return value if isinstance(value, Truth) else Truth(proven=bool(value), disproven=not value)


def given[T](fact: T | Unknown, condition: Condition[T]) -> Truth:
    """Return whether the fact meets the condition. It is unknown if the fact is."""
    return UNKNOWN if isinstance(fact, Unknown) else truth(condition(fact))


def exists[T](fact: T | Unknown | None, condition: Condition[T] = lambda _: True) -> Truth:
    """Return whether the fact is not None and meets the condition. It is unknown if the fact is."""
    return truth(False) if fact is None else given(fact, condition)


def every(conditions: Iterable[Truth | bool]) -> Truth:
    """Return the conditions combined with `&`, like `all`. It is true if there are none."""
    return reduce(operator.and_, map(truth, conditions), truth(True))


def some(conditions: Iterable[Truth | bool]) -> Truth:
    """Return the conditions combined with `|`, like `any`. It is false if there are none."""
    return reduce(operator.or_, map(truth, conditions), truth(False))


def failing(**conditions: Truth | bool) -> tuple[str, ...]:
    """Return a message for each condition that is not proven. The keyword's name is what the operator reads."""
    unproven = (name for name, met in conditions.items() if not truth(met).proven)
    return tuple("cannot confirm that " + name.replace("_", " ") for name in unproven)
