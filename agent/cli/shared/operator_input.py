"""Reads what an operator types: an answer on the terminal, or a duration or number as an argument."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from datetime import timedelta
from typing import TypeVar

from agent.model.faults import try_read
from agent.model.known import known_or
from agent.settings.kinds import Duration, Integer, InvalidValue
from agent.settings.schema import Settings

T = TypeVar("T")

TIMEOUT = Duration(timedelta(seconds=1), timedelta(days=7))

NO_TERMINAL = "cannot ask for confirmation, because standard input is not a terminal: pass --yes"


def prompt(question: str) -> str:
    """Ask on standard error, which a script does not read, and return the answer."""
    sys.stdout.flush()
    print(question, end="", file=sys.stderr, flush=True)
    return sys.stdin.readline().strip()


def subject(settings: Settings) -> str:
    """Return the cluster with its account and region, which a destructive command names before it asks."""
    from agent.wiring.clients import Wiring

    wiring = Wiring(settings)
    account, region = (known_or(try_read(each), "unknown") for each in (wiring.account, lambda: wiring.aws.region))
    return f"cluster {settings.cluster.name} in account {account}, region {region}"


def name_subject(settings: Settings) -> None:
    """Say on standard error which cluster is about to change. A command calls this before it asks, also with --yes."""
    sys.stdout.flush()
    print(f"This changes {subject(settings)}.", file=sys.stderr, flush=True)


def timeout_argument(text: str) -> timedelta:
    return _read(TIMEOUT.read_text, TIMEOUT.expected, text)


def number_up_to(most: int) -> Callable[[str], int]:
    """Return an argument type for a whole number from 1 to `most`."""
    kind = Integer(1, most)
    return lambda text: _read(kind.read_text, kind.expected, text)


def _read(read: Callable[[str], T], expected: str, text: str) -> T:
    try:
        return read(text)
    except InvalidValue:
        raise argparse.ArgumentTypeError(f"expected {expected}, got {text!r}") from None
