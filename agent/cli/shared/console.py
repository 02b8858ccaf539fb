"""The console: all that a command prints or asks goes through here. `make lint` allows no other use of the streams.

| what                              | with           | goes to                                         |
|-----------------------------------|----------------|-------------------------------------------------|
| plans and results, in sentences   | `say`          | standard output; with `--json`, standard error  |
| keys, tables, pages, certificates | `rows`, `data` | the same                                        |
| warnings, progress and errors     | `note`         | standard error                                  |
| a coloured row of a screen        | `print_in`     | standard output; not used with `--json`         |
| the JSON object                   | `result`       | standard output                                 |

Control characters are escaped, and so is a line break within a line, so that foreign text cannot forge a line. Nothing
else is changed. Each call flushes, so the two streams stay in order.
"""

import argparse
import json
import os
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from enum import IntEnum
from functools import partial
from typing import BinaryIO, TextIO

from agent.model.faults import CallError
from agent.system.terminal import escaping, one_line, unfiltered


@dataclass(frozen=True, slots=True)
class _Run:
    """The console's state for the command that is running."""

    args: argparse.Namespace = field(default_factory=argparse.Namespace)
    recorded: dict[str, object] = field(default_factory=dict)  # the fields of its JSON result so far


_run = ContextVar[_Run]("run")


@contextmanager
def running(args: argparse.Namespace) -> Iterator[None]:
    """Set up the console for one command. Its arguments say whether `--json` is on."""
    token = _run.set(_Run(args))
    try:
        with escaping():  # wraps `sys.stdout` and `sys.stderr`, so that all writes have control characters escaped
            yield
    finally:
        _run.reset(token)


def _current() -> _Run:
    """Return the running command's state, or an empty one outside `running`."""
    return _run.get(_Run())


# ---- text ------------------------------------------------------------------------------------------------------------


def say(*lines: str) -> None:
    """Print lines of a plan or a result."""
    rows(lines)


def rows(lines: Iterable[str]) -> None:
    """Print lines as the iterable yields them."""
    _write((f"{one_line(line)}\n" for line in lines), _text_stream())


def data(text: str) -> None:
    """Print text with its own line breaks, such as the content of a file."""
    _write([text], _text_stream())


def note(*lines: str) -> None:
    """Print lines on standard error. It never fails: a closed terminal must not leave a change half done."""
    with suppress(OSError):
        _write((f"{one_line(line)}\n" for line in lines), sys.stderr)


def _text_stream() -> TextIO:
    """Return the stream for text. With `--json`, standard output must have nothing but the JSON."""
    return sys.stderr if getattr(_current().args, "json", False) else sys.stdout


def _write(pieces: Iterable[str], stream: TextIO | None) -> int:
    """Write the pieces and flush. Return how many were written."""
    count = 0
    if stream is not None:  # None: it was closed before the command started
        for piece in pieces:
            stream.write(piece)
            count += 1
        stream.flush()
    return count


# ---- JSON ------------------------------------------------------------------------------------------------------------


def result(document: object, *, in_one_line: bool = False) -> None:
    """Print the command's JSON object."""
    encoded([json.dumps(document, indent=None if in_one_line else 2), "\n"])


def encoded(pieces: Iterable[str]) -> int:
    """Print JSON that is already encoded, piece by piece, so that it need not fit in memory. Return the piece count."""
    return _write(pieces, sys.stdout)


def add_recorded_json(parser: argparse.ArgumentParser) -> None:
    """Add `--json` to a command that otherwise prints only text.

    Call this after `parser.set_defaults(command=…)`, because it wraps that function. The JSON result has `ok`, and all
    the fields that the command passes to `record`.
    """
    parser.add_argument("--json", action="store_true", help="print the result as JSON, and the text on standard error")
    parser.set_defaults(command=partial(_with_recorded_result, parser.get_default("command")))


def record(**fields: object) -> None:
    """Add fields to the JSON result of `add_recorded_json`. A later value replaces an earlier one.

    This stores nothing in the bucket: `recording.py` does that for `history`.
    """
    _current().recorded.update(fields)


def _with_recorded_result(command: Callable[[argparse.Namespace], int], args: argparse.Namespace) -> int:
    """Run the command and return its exit code. With `--json`, also print the fields that it has recorded."""
    if not args.json:
        return command(args)

    try:
        code = command(args)
    except (CallError, KeyboardInterrupt) as trouble:
        # A part of the work may have been done, so a script needs the result after a failure too.
        result({"ok": False, "error": str(trouble) or "interrupted", **_current().recorded})
        raise

    result({"ok": code == 0, **_current().recorded})
    return code


# ---- the terminal ----------------------------------------------------------------------------------------------------


def can_ask() -> bool:
    return sys.stdin.isatty()


def ask(question: str) -> str:
    """Ask on standard error, which a script does not read, and return the answer."""
    _write([question], sys.stderr)
    return sys.stdin.readline().strip()


class Colour(IntEnum):
    """ANSI's codes."""

    RED = 31
    GREEN = 32
    YELLOW = 33


def print_in(colour: Colour | None, line: str) -> None:
    """Print one row, in colour if standard output is a terminal that has it and `NO_COLOR` is not set."""
    coloured = colour is not None and _is_screen() and not os.environ.get("NO_COLOR")
    # The colour codes bypass the escaping of control characters, but the line itself does not.
    unfiltered(sys.stdout).write(f"\x1b[{colour}m" if coloured else "")
    sys.stdout.write(one_line(line))
    _write(["\x1b[0m\n" if coloured else "\n"], unfiltered(sys.stdout))


def terminal_width() -> int | None:
    """Return how many columns standard output has now, or None if it is no terminal or does not know its size."""
    if not sys.stdout.isatty():
        return None
    # `COLUMNS` overrides the terminal's own size. A serial console reports 0 columns.
    return shutil.get_terminal_size(fallback=(0, 0)).columns or None


def clear_screen() -> None:
    """Clear the terminal. In a pipe, print an empty line instead."""
    _write(["\x1b[H\x1b[J" if _is_screen() else "\n"], unfiltered(sys.stdout))


def _is_screen() -> bool:
    """Return whether standard output is a terminal that understands control sequences."""
    return sys.stdout.isatty() and os.environ.get("TERM", "dumb") != "dumb"


def bar_stream() -> TextIO | None:
    """Return standard error without the escaping, for a progress bar. None if it is not a terminal."""
    return unfiltered(sys.stderr) if sys.stderr.isatty() else None


def raw_output() -> BinaryIO | None:
    """Return standard output without the escaping. None if it is a terminal, which would interpret the bytes."""
    return None if sys.stdout.isatty() else sys.stdout.buffer


def flush() -> None:
    """Flush standard output, so that a failed write raises here, and not when Python exits."""
    sys.stdout.flush()


def discard_output() -> None:
    """Send standard output to /dev/null after a failed write. Otherwise Python's flush at exit would fail again."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
