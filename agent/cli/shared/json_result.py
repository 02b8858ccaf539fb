"""`--json` for a command that tells its steps in sentences: these go to standard error, and one object follows."""

from __future__ import annotations

import argparse
import sys
from collections.abc import Callable
from contextlib import redirect_stdout
from contextvars import ContextVar
from functools import partial

from agent.cli.shared.output import print_json
from agent.model.faults import CallError

_result = ContextVar[dict[str, object] | None]("result", default=None)


def add_json_result(parser: argparse.ArgumentParser) -> None:
    """Add `--json` to a parser whose `command` is set."""
    parser.add_argument("--json", action="store_true", help="print the result as JSON, and the text on standard error")
    parser.set_defaults(command=partial(_run, parser.get_default("command")))


def record(**fields: object) -> None:
    """Add fields to the running command's result. A later value replaces an earlier one."""
    if (result := _result.get()) is not None:
        result.update(fields)


def _run(command: Callable[[argparse.Namespace], int], args: argparse.Namespace) -> int:
    """Print the result after a failed call or Ctrl-C too, because a part of the work may have been done."""
    if not args.json:
        return command(args)
    result: dict[str, object] = {}
    token = _result.set(result)
    try:
        with redirect_stdout(sys.stderr):
            code = command(args)
    except (CallError, KeyboardInterrupt) as trouble:
        print_json(ok=False, error=str(trouble) or "interrupted", **result)
        raise
    finally:
        _result.reset(token)
    print_json(ok=code == 0, **result)
    return code
