"""The arguments with which all commands load the settings, and how their problems are printed."""

from __future__ import annotations

import argparse
import json
import os
import sys
from pathlib import Path

from agent.cli.shared.exit_codes import EXIT_USAGE
from agent.settings import loading
from agent.settings.loading import DEFAULT_PATH
from agent.settings.problems import Problem, SettingsError
from agent.settings.schema import Settings


def add_settings_arguments(parser: argparse.ArgumentParser) -> None:
    """Add `--config PATH` and `--set KEY=VALUE`."""
    parser.add_argument(
        "--config", type=Path, default=DEFAULT_PATH, metavar="PATH", help="settings file (default: %(default)s)"
    )
    parser.add_argument(
        "--set",
        action="append",
        default=[],
        metavar="KEY=VALUE",
        dest="settings",
        help="set one value, such as timing.loop_interval=2s; repeatable; overrides the environment and the file",
    )


def load_settings(args: argparse.Namespace) -> Settings:
    """Load the settings from the file, the environment and `--set`. Raise SettingsError with all problems."""
    pairs = [given.partition("=") for given in args.settings]
    malformed = tuple(
        Problem("", "flag --set", repr(key), "KEY=VALUE, such as log.level=debug")
        for key, equals, _ in pairs
        if not equals
    )
    try:
        settings = loading.load(args.config, os.environ, {key: value for key, equals, value in pairs if equals})
    except SettingsError as error:
        raise SettingsError(malformed + error.problems) from None
    if malformed:
        raise SettingsError(malformed)
    return settings


def print_problems(error: SettingsError, *, as_json: bool = False) -> int:
    """Print the problems as lines on standard error, or as JSON on standard output. Return the exit code."""
    if as_json:
        found = [{"key": p.key, "source": p.source, "got": p.got, "expected": p.expected} for p in error.problems]
        print(json.dumps({"ok": False, "problems": found}, indent=2))
    else:
        for problem in error.problems:
            print(problem, file=sys.stderr)
    return EXIT_USAGE
