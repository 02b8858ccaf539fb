"""Limits the effect of an unexpected exception.

Code that can continue after one takes an `OnException` handler. The default, `reraise`, contains nothing, so commands,
the simulation and tests fail on every bug. Only the daemon passes another handler.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum
from typing import TypeVar

T = TypeVar("T")


class Where(StrEnum):
    """Where an exception was caught, and with what effect. A metric label, so the set is fixed."""

    READ = "read"  # that fact is unknown
    RULE = "rule"  # the round changes nothing
    SAFETY_CHECK = "safety-check"  # the action is rejected
    ACTION = "action"  # the action may have taken effect
    ROUND = "round"  # elsewhere in a round: the rest of the round is skipped
    TELEMETRY = "telemetry"  # that metric or log line is lost
    OTHER = "other"  # outside the rounds: that task, HTTP request or check of AWS settings fails


OnException = Callable[[Where, Exception], None]


def reraise(_where: Where, error: Exception) -> None:
    """Raise the exception again, so that nothing is contained."""
    raise error


def attempt(where: Where, step: Callable[[], T], on_exception: OnException) -> T | Exception:
    """Return the result of `step`. If it raises, pass the exception to `on_exception` and return it."""
    try:
        return step()
    except Exception as error:  # noqa: BLE001 - `on_exception` logs it or raises it
        on_exception(where, error)
        return error


def describe_exception(error: Exception) -> str:
    """Describe an exception for a status line. Its message may quote anything, so only the log shows that."""
    return f"an unexpected {type(error).__name__} (the agent's log has the traceback)"
