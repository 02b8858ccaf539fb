"""Limits what an unexpected exception costs.

Code that can go on after one takes an `OnException`. The default, `reraise`, contains nothing, so commands, the
simulation and tests fail on every bug. Only the daemon passes another.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum
from typing import TypeVar

T = TypeVar("T")


class Where(StrEnum):
    """Where an exception was caught, and what it costs. Bounded, because it is a metric label."""

    READ = "read"  # that fact is unknown
    RULE = "rule"  # the round changes nothing
    SAFETY_CHECK = "safety-check"  # the action is rejected
    ACTION = "action"  # the effect may have landed
    ROUND = "round"  # elsewhere in a round: the rest of it
    TELEMETRY = "telemetry"  # that metric or log line
    OTHER = "other"  # outside the rounds: that task, HTTP request or check of AWS's settings


OnException = Callable[[Where, Exception], None]


def reraise(_where: Where, error: Exception) -> None:
    """Contain nothing."""
    raise error


def attempt(where: Where, step: Callable[[], T], on_exception: OnException) -> T | Exception:
    """The result of `step`, or its exception after `on_exception` has had it."""
    try:
        return step()
    except Exception as error:  # noqa: BLE001 - `on_exception` logs it or raises it
        on_exception(where, error)
        return error


def named(error: Exception) -> str:
    """The exception for a status line. Its text may quote anything, so only the log has it."""
    return f"an unexpected {type(error).__name__} (the agent's log has the traceback)"
