"""Limits the effect of an unexpected exception.

Code that can continue after one takes an `OnException` handler. The daemon passes a handler that logs the exception,
so that a bug in one step does not end the agent. Commands, the simulation and tests keep the default, `reraise`, and so
fail on every bug.
"""

from collections.abc import Callable
from enum import StrEnum


class Where(StrEnum):
    """Where an exception was caught. Each note gives the effect. The values are a metric label, so they are fixed."""

    READ = "read"  # that fact is unknown
    RULE = "rule"  # the round changes nothing
    SAFETY_CHECK = "safety-check"  # the action is rejected
    ACTION = "action"  # the action may have taken effect
    ROUND = "round"  # elsewhere in a round: the rest of the round is skipped
    TELEMETRY = "telemetry"  # that metric or log line is lost
    OTHER = "other"  # outside the rounds: that task, HTTP request or check of AWS settings fails


OnException = Callable[[Where, Exception], None]


def reraise(_where: Where, error: Exception) -> None:
    """The default handler: raise the exception again."""
    raise error


def attempt[T](where: Where, step: Callable[[], T], on_exception: OnException) -> T | Exception:
    """Return the result of `step`. If it raises, pass the exception to `on_exception` and return it."""
    try:
        return step()
    except Exception as error:  # noqa: BLE001 - `on_exception` logs it or raises it
        on_exception(where, error)
        return error


def describe_exception(error: Exception) -> str:
    """Describe an exception for a status line by its type. Its message may quote anything, so it is left to the log."""
    return f"an unexpected {type(error).__name__} (the agent's log has the traceback)"
