"""Reads a duration or a number that an operator gives as an argument."""

import argparse
from collections.abc import Callable
from datetime import timedelta

from agent.settings.kinds import Duration, Integer, InvalidValue

TIMEOUT = Duration(timedelta(seconds=1), timedelta(days=7))
WAIT = Duration(timedelta(0), timedelta(days=7), bare_unit="s")


def timeout_argument(text: str) -> timedelta:
    return _read(TIMEOUT.read_text, TIMEOUT.expected, text)


def wait_in_seconds(text: str) -> float:
    """Read a duration that may be 0. A number without a unit counts in seconds."""
    return _read(WAIT.read_text, WAIT.expected, text).total_seconds()


def number_up_to(most: int) -> Callable[[str], int]:
    """Return an argument type for a whole number from 1 to `most`."""
    kind = Integer(1, most)
    return lambda text: _read(kind.read_text, kind.expected, text)


def _read[T](read: Callable[[str], T], expected: str, text: str) -> T:
    try:
        return read(text)
    except InvalidValue as error:
        cause = f"; {error.cause}" if error.cause else ""
        raise argparse.ArgumentTypeError(f"expected {expected}, got {text!r}{cause}") from None
